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

// temporary is what the name of a file is followed by until its content is whole.
// It is always the same, so that what a crash leaves behind is used up by the
// next write.
const tempSuffix = ".new"

// WriteFile makes path a file of exactly this mode that holds content. When it
// returns without error the content outlives a power cut; with an error the file
// is as it was. A symbolic link stays, and the file that it leads to is replaced.
// Writers of one path wait for each other, in other processes too. The directory
// has to exist.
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
	// Closing ends the lock, so it comes after the rename.
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// create returns the file name, empty, locked, and readable by its owner alone.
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

// lock waits for the lock of f and reports whether f still has its name: another
// writer may have renamed or removed it meanwhile.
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

// SyncDir makes the names in a directory durable: files that were created,
// renamed or removed there.
func SyncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	err = dir.Sync()
	if errors.Is(err, syscall.EINVAL) { // a file system that has no such thing, as some that are mounted over a network
		err = nil
	}
	return errors.Join(err, dir.Close())
}
