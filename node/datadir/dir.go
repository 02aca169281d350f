// Package datadir locks the data directory, so that only one node uses it at a time, and keeps the node's own
// small files there.
package datadir

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/durable"
	"edgecdn/internal/listen"
)

// lockFile is locked while a node uses the data directory. The kernel releases the lock when the
// process exits, even after a crash.
const lockFile = "edge.lock"

// AddrFile is the file in the data directory to which a running node writes the address of its admin
// listener.
const AddrFile = "admin.addr"

// RestartSocketFile is the socket on which a running node accepts a restart.
const RestartSocketFile = "restart.sock"

// Dir is a locked data directory.
type Dir struct {
	Path     string
	LockFile *os.File
	Shared   bool // another process of a restart has the lock too, and uses the directory

	CrashNoticedAt time.Time // zero if the last process was told to stop
}

// LockHandoverKey is the key under which a restart passes the lock to the new process, so that no other
// process can take it in between.
var LockHandoverKey = listen.Key{Owner: "lock"}

// Lock creates the directory if necessary and locks it.
func Lock(dir string) (*Dir, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, dataDirError(err)
	}
	lock, err := os.OpenFile(filepath.Join(dir, lockFile), os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, dataDirError(err)
	}
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = lock.Close() // nothing was written
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("data directory %s: another edge process is using it: stop that process, or choose another directory with the data key or --data", dir)
		}
		return nil, fmt.Errorf("data directory %s: lock: %w", dir, err)
	}
	d := &Dir{Path: dir, LockFile: lock}
	if _, err := os.Lstat(filepath.Join(dir, RestartSocketFile)); err == nil {
		d.CrashNoticedAt = time.Now()
	}
	d.removeRuntimeFiles() // left by a killed process
	_ = d.CheckOverwrite() // allocates the byte that later checks overwrite
	return d, nil
}

// CheckOverwrite fails if the disk refuses to overwrite a byte of the lock file, as a start must
// do with the head of the purge log. A full disk allows that, unless it is copy-on-write.
func (d *Dir) CheckOverwrite() error {
	info, err := d.LockFile.Stat()
	if err != nil {
		return dataDirError(err)
	}
	if _, err = d.LockFile.WriteAt([]byte{'\n'}, 0); err == nil {
		err = d.LockFile.Sync()
	}
	if err == nil || isDiskFull(err) && info.Size() == 0 { // an older release left the file empty, so this was no overwrite
		return nil
	}
	return dataDirError(err)
}

// AllocatePurgeHead fills the hole in the head of a new purge log, which the next start overwrites.
func (d *Dir) AllocatePurgeHead() error {
	head, err := os.OpenFile(filepath.Join(d.Path, "purge", "head"), os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return dataDirError(err)
	}
	defer head.Close()
	if info, err := head.Stat(); err == nil && isDiskFull(unix.Fallocate(int(head.Fd()), 0, 0, info.Size())) {
		return dataDirError(fmt.Errorf("the disk is full, and %s needs one more block", head.Name()))
	}
	return nil
}

func isDiskFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// Inherit takes over the predecessor's lock. It fails if that lock belongs to a directory other
// than dir.
func Inherit(dir string, sockets *listen.Sockets) (*Dir, error) {
	if fd, ok := sockets.Take(LockHandoverKey); ok {
		lock := os.NewFile(uintptr(fd), lockFile)
		held, _ := lock.Stat()
		if wanted, _ := os.Stat(filepath.Join(dir, lockFile)); os.SameFile(held, wanted) {
			return &Dir{Path: dir, LockFile: lock, Shared: true}, nil
		}
	}
	return nil, fmt.Errorf("data: %s is not the directory of the running node: stop and start it to make this change", dir)
}

func dataDirError(err error) error {
	if errors.Is(err, fs.ErrPermission) {
		return fmt.Errorf("data directory: %w: give this user write access, or choose another directory with the data key or --data", err)
	}
	return fmt.Errorf("data directory: %w", err)
}

// WriteAdminAddr writes the admin listener's address to AddrFile, where CLI commands find it.
func (d *Dir) WriteAdminAddr(admin string) error {
	if admin == "" {
		_ = os.Remove(filepath.Join(d.Path, AddrFile)) // the predecessor may have written it
		return nil
	}
	if err := durable.WriteFile(filepath.Join(d.Path, AddrFile), []byte(DialAddress(admin)+"\n"), 0o644); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// removeRuntimeFiles removes AddrFile and the restart socket, if they exist.
func (d *Dir) removeRuntimeFiles() {
	_ = os.Remove(filepath.Join(d.Path, AddrFile))
	d.RecordStop()
}

// RecordStop removes the restart socket, which the next start would take for the trace of a crash.
func (d *Dir) RecordStop() { _ = os.Remove(filepath.Join(d.Path, RestartSocketFile)) }

// HandOver leaves the directory to the new process, which shares the lock.
func (d *Dir) HandOver() {
	d.Shared = true
	_ = d.LockFile.Close() // nothing was written
}

// Release removes the runtime files and unlocks the directory, unless another process uses it.
func (d *Dir) Release() {
	if d.Shared {
		return
	}
	d.removeRuntimeFiles()
	_ = d.LockFile.Close() // releases the lock
}

// DialAddress returns an address for connecting to a listener: it replaces an unspecified IP with
// 127.0.0.1.
func DialAddress(addr string) string {
	at, err := netip.ParseAddrPort(addr)
	if err != nil || !at.Addr().IsUnspecified() {
		return addr
	}
	_, port, _ := net.SplitHostPort(addr) // parsed above
	return net.JoinHostPort("127.0.0.1", port)
}
