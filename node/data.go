package node

// The data directory belongs to one node at a time.

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"edgecdn/internal/durable"
	"edgecdn/internal/listen"
)

// lockFile is held for as long as a node runs on its data directory. The kernel
// lets go of it when the process ends, however it ends.
const lockFile = "edge.lock"

// AddrFile is where a running node writes the address of its admin listener, below its
// data directory.
const AddrFile = "admin.addr"

type dataDir struct {
	dir        string
	lock       *os.File
	handedOver bool
}

// lockKey passes the lock to the next process, so that no third one can take it during a restart.
var lockKey = listen.Key{Owner: "lock"}

// claim makes the directory if need be and takes it.
func lockDataDir(dir string) (*dataDir, error) {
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
	d := &dataDir{dir: dir, lock: lock}
	d.removeRuntimeFiles() // of one that was killed
	_ = d.checkOverwrite() // allocates the byte
	return d, nil
}

// checkOverwrite fails if the disk refuses to overwrite a byte of the lock file, as a start must
// do with the head of the purge log. A full disk allows that, unless it is copy-on-write.
func (d *dataDir) checkOverwrite() error {
	info, err := d.lock.Stat()
	if err != nil {
		return dataDirError(err)
	}
	if _, err = d.lock.WriteAt([]byte{'\n'}, 0); err == nil {
		err = d.lock.Sync()
	}
	if err == nil || isFull(err) && info.Size() == 0 { // an older release left the file empty, so this was no overwrite
		return nil
	}
	return dataDirError(err)
}

// allocatePurgeHead fills the hole in the head of a new purge log, which the next start overwrites.
func (d *dataDir) allocatePurgeHead() error {
	head, err := os.OpenFile(filepath.Join(d.dir, "purge", "head"), os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return dataDirError(err)
	}
	defer head.Close()
	if info, err := head.Stat(); err == nil && isFull(unix.Fallocate(int(head.Fd()), 0, 0, info.Size())) {
		return dataDirError(fmt.Errorf("the disk is full, and %s needs one more block", head.Name()))
	}
	return nil
}

func isFull(err error) bool { return errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) }

// inheritData takes the predecessor's lock, which must be that of dir.
func inheritData(dir string, sockets *listen.Sockets) (*dataDir, error) {
	if fd, ok := sockets.Take(lockKey); ok {
		lock := os.NewFile(uintptr(fd), lockFile)
		held, _ := lock.Stat()
		if wanted, _ := os.Stat(filepath.Join(dir, lockFile)); os.SameFile(held, wanted) {
			return &dataDir{dir: dir, lock: lock}, nil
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

// publish writes where operators are answered, for the commands that ask a node.
func (d *dataDir) writeAdminAddr(admin string) error {
	if admin == "" {
		_ = os.Remove(filepath.Join(d.dir, AddrFile)) // the predecessor's, if any
		return nil
	}
	if err := durable.WriteFile(filepath.Join(d.dir, AddrFile), []byte(dialAddress(admin)+"\n"), 0o644); err != nil {
		return fmt.Errorf("data directory: %w", err)
	}
	return nil
}

// withdraw removes the files by which commands find the node, if they exist.
func (d *dataDir) removeRuntimeFiles() {
	_ = os.Remove(filepath.Join(d.dir, AddrFile))
	_ = os.Remove(filepath.Join(d.dir, restartSocketFile))
}

// handOver leaves the directory to the new process, which shares the lock.
func (d *dataDir) handOver() {
	d.handedOver = true
	_ = d.lock.Close() // nothing was written
}

// release gives the directory back.
func (d *dataDir) release() {
	if d.handedOver {
		return
	}
	d.removeRuntimeFiles()
	_ = d.lock.Close() // which unlocks it
}

// reachable turns the address of a listener on all addresses into one to dial.
func dialAddress(addr string) string {
	at, err := netip.ParseAddrPort(addr)
	if err != nil || !at.Addr().IsUnspecified() {
		return addr
	}
	_, port, _ := net.SplitHostPort(addr) // parsed above
	return net.JoinHostPort("127.0.0.1", port)
}
