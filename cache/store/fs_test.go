package store

import (
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
)

// faultFS wraps the real file system to inject faults: failed calls, torn writes, kills and power loss.
type faultFS struct {
	osFS
	mu             sync.Mutex
	rng            *rand.Rand
	crashed        bool
	fault          func(op, path string) error // nil for no faults
	pageCacheEmpty atomic.Bool                 // simulates an empty page cache
	tearNextWrite  bool                        // the next write is partial, and the process then dies
	badSector      atomic.Pointer[fileOffset]  // reads of this byte fail; may be nil
	locks          []io.Closer
	files          map[*faultFile]bool
	syncedLengths  map[string]int64 // synced length of each file
}

type fileOffset struct {
	path string
	off  int64
}

var errDead = errors.New("the process is dead")

func newFaultFS(rng *rand.Rand) *faultFS {
	return &faultFS{rng: rng, files: map[*faultFile]bool{}, syncedLengths: map[string]int64{}}
}

func (f *faultFS) inject(fault func(op, path string) error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fault = fault
}

// failOps returns a fault that fails the named operations on paths that contain suffix.
func failOps(err error, suffix string, ops ...string) func(op, path string) error {
	return func(op, path string) error {
		for _, o := range ops {
			if o == op && strings.Contains(path, suffix) {
				return &os.PathError{Op: op, Path: path, Err: err}
			}
		}
		return nil
	}
}

func (f *faultFS) check(op, path string) error {
	f.mu.Lock()
	dead, fault := f.crashed, f.fault
	f.mu.Unlock()
	if dead {
		return errDead
	}
	if fault != nil {
		return fault(op, path)
	}
	return nil
}

// kill simulates the death of the process: it closes all files and locks, and fails all later calls.
func (f *faultFS) kill() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.crashed = true
	for _, l := range f.locks {
		_ = l.Close()
	}
	for file := range f.files {
		_ = file.file.Close()
	}
	f.locks, f.files = nil, nil
}

// tearWrite makes the process die partway through the next write.
func (f *faultFS) tearWrite() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.tearNextWrite = true
}

func (f *faultFS) isDead() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.crashed
}

// losePower calls kill, and then damages the unsynced part of each file by truncating it or zeroing a
// range.
func (f *faultFS) losePower() error {
	f.kill()
	f.mu.Lock()
	known := maps.Clone(f.syncedLengths)
	f.mu.Unlock()
	for path, synced := range known {
		info, err := os.Stat(path)
		if err != nil || info.Size() <= synced {
			continue
		}
		at := synced + f.rng.Int64N(info.Size()-synced)
		if f.rng.IntN(2) == 0 {
			if err := os.Truncate(path, at); err != nil {
				return err
			}
			continue
		}
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		_, err = file.WriteAt(make([]byte, min(4096, info.Size()-at)), at)
		if err := errors.Join(err, file.Close()); err != nil {
			return err
		}
	}
	return nil
}

func (f *faultFS) mkdir(path string) error {
	if err := f.check("mkdir", path); err != nil {
		return err
	}
	return f.osFS.mkdir(path)
}

func (f *faultFS) list(dir string) ([]string, error) {
	if err := f.check("list", dir); err != nil {
		return nil, err
	}
	return f.osFS.list(dir)
}

func (f *faultFS) create(path string) (file, error) {
	return f.file("create", path, f.osFS.create)
}

func (f *faultFS) open(path string) (file, error) {
	return f.file("open", path, f.osFS.open)
}

func (f *faultFS) file(op, path string, open func(string) (file, error)) (file, error) {
	if err := f.check(op, path); err != nil {
		return nil, err
	}
	real, err := open(path)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	opened := &faultFile{file: real, fs: f, path: path}
	if f.crashed {
		_ = real.Close()
		return nil, errDead
	}
	f.files[opened] = true
	if _, ok := f.syncedLengths[path]; !ok {
		f.syncedLengths[path], _ = real.size()
	}
	return opened, nil
}

func (f *faultFS) remove(path string) error {
	if err := f.check("remove", path); err != nil {
		return err
	}
	return f.osFS.remove(path)
}

func (f *faultFS) readFile(path string) ([]byte, error) {
	if err := f.check("read", path); err != nil {
		return nil, err
	}
	return f.osFS.readFile(path)
}

func (f *faultFS) replaceFile(path string, data []byte) error {
	if err := f.check("write", path); err != nil {
		return err
	}
	return f.osFS.replaceFile(path, data)
}

func (f *faultFS) lock(path string) (io.Closer, error) {
	if err := f.check("lock", path); err != nil {
		return nil, err
	}
	l, err := f.osFS.lock(path)
	if err != nil {
		return nil, err
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.crashed { // killed meanwhile: a dead process holds no lock
		_ = l.Close()
		return nil, errDead
	}
	f.locks = append(f.locks, l)
	return l, nil
}

type faultFile struct {
	file
	fs   *faultFS
	path string
}

func (f *faultFile) ReadAt(p []byte, off int64) (int, error) {
	if err := f.fs.check("read", f.path); err != nil {
		return 0, err
	}
	bad := f.fs.badSector.Load()
	if bad != nil && bad.path == f.path && off <= bad.off && bad.off < off+int64(len(p)) {
		return 0, &os.PathError{Op: "read", Path: f.path, Err: syscall.EIO}
	}
	return f.file.ReadAt(p, off)
}

func (f *faultFile) readNow(p []byte, off int64) (int, error) {
	if err := f.fs.check("read", f.path); err != nil {
		return 0, err
	}
	return f.file.readNow(p, off)
}

func (f *faultFile) cached(off, n int64) bool {
	return !f.fs.pageCacheEmpty.Load() && f.file.cached(off, n)
}

func (f *faultFile) WriteAt(p []byte, off int64) (int, error) {
	if err := f.fs.check("write", f.path); err != nil {
		return 0, err
	}
	f.fs.mu.Lock()
	torn := f.fs.tearNextWrite
	if torn {
		p = p[:f.fs.rng.IntN(len(p))]
		f.fs.crashed = true
	}
	f.fs.mu.Unlock()
	n, err := f.file.WriteAt(p, off)
	if torn {
		return n, errDead
	}
	return n, err
}

// writeDirect fails while faults are injected, so that the caller falls back to WriteAt, which applies
// them.
func (f *faultFile) writeDirect(p []byte, off int64) error {
	f.fs.mu.Lock()
	faulty := f.fs.crashed || f.fs.tearNextWrite || f.fs.fault != nil
	f.fs.mu.Unlock()
	if faulty {
		return errors.ErrUnsupported
	}
	return f.file.writeDirect(p, off)
}

func (f *faultFile) Truncate(size int64) error {
	if err := f.fs.check("write", f.path); err != nil {
		return err
	}
	return f.file.Truncate(size)
}

func (f *faultFile) allocate(size int64) error {
	if err := f.fs.check("write", f.path); err != nil {
		return err
	}
	return f.file.allocate(size)
}

func (f *faultFile) Sync() error {
	if err := f.fs.check("sync", f.path); err != nil {
		return err
	}
	size, err := f.size()
	if err != nil {
		return err
	}
	if err := f.file.Sync(); err != nil {
		return err
	}
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	f.fs.syncedLengths[f.path] = size
	return nil
}

func (f *faultFile) Close() error {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if !f.fs.files[f] {
		return nil // closed by kill
	}
	delete(f.fs.files, f)
	return f.file.Close()
}

// SyscallConn returns the real connection, so sendfile bypasses the injected faults.
func (f *faultFile) SyscallConn() (syscall.RawConn, error) { return f.file.SyscallConn() }
