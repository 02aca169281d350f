// Package durable replaces files atomically: after a crash of the program or the machine,
// a file has either its complete old content or its complete new content.
package durable

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// tempSuffix is appended to a file's name while it is being written. It is fixed, so that the next
// write reuses a temporary file left by a crash.
const tempSuffix = ".new"

// WriteFile atomically replaces path with a file that has this content and exactly this mode. On
// success the content survives a power failure. An error before the rename leaves the old file
// unchanged. If path is a symbolic link, its target is replaced. Writers of the same path are
// serialised, even across processes. The directory must exist.
func WriteFile(path string, content []byte, mode fs.FileMode) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	f, err := createLocked(path + tempSuffix)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	if err = errors.Join(err, f.Chmod(mode), f.Sync()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		err = errors.Join(err, os.Remove(f.Name()))
	}
	// Close releases the lock, so it must follow the rename.
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// createLocked opens the named file, locks it, truncates it and restricts it to its owner.
func createLocked(name string) (*os.File, error) {
	for {
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|syscall.O_NOFOLLOW, 0o600)
		if err != nil {
			return nil, err
		}
		current, err := lock(f)
		if err == nil && current {
			err = errors.Join(f.Chmod(0o600), f.Truncate(0))
		}
		if err == nil && current {
			return f, nil
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
	}
}

// lock waits for an exclusive lock on f and reports whether its name still refers to f. Another writer
// may have renamed or removed it in the meantime.
func lock(f *os.File) (current bool, err error) {
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
	}
	if err != nil {
		return false, &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
	}
	held, err := f.Stat()
	if err != nil {
		return false, err
	}
	named, err := os.Lstat(f.Name())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil && os.SameFile(held, named), err
}

// SyncDir syncs a directory, so that file creations, renames and removals in it are durable.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) { // unsupported, as on some network file systems
		err = nil
	}
	return errors.Join(err, dir.Close())
}
