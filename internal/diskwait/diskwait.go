// Package diskwait limits the threads that wait for one disk, and notices writes that hang.
//
// A system call that waits for a disk cannot be interrupted, and takes a thread until it returns. Without
// a limit, a stalled disk would take one for each request, and the runtime ends the process at 10,000.
package diskwait

import (
	"errors"
	"io"
	"io/fs"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// ThreadsMax is the number of calls that may wait for one disk.
	ThreadsMax = 64
	// StartTimeout limits the wait for a slot before a response has begun.
	StartTimeout = 10 * time.Second
	// Timeout limits the wait for a slot within a response, and in background work.
	Timeout = time.Minute
)

// ErrTimeout means that no slot became free in time.
var ErrTimeout = errors.New("the disk does not respond: too many reads are waiting for it")

// Slots is a semaphore for the calls that may wait for one disk.
type Slots struct {
	semaphore    chan struct{}
	createdAt    time.Time
	lastProgress atomic.Int64 // when a slot was last released or the first was taken, since createdAt
}

// New returns ThreadsMax free slots.
func New() *Slots { return &Slots{semaphore: make(chan struct{}, ThreadsMax), createdAt: time.Now()} }

// Take reports whether it got a slot in time. The caller must then call Release.
func (s *Slots) Take(timeout time.Duration) bool {
	if len(s.semaphore) == 0 {
		s.lastProgress.Store(int64(time.Since(s.createdAt)))
	}
	select {
	case s.semaphore <- struct{}{}:
		return true
	default:
	}
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case s.semaphore <- struct{}{}:
		return true
	case <-timer.C:
		return false
	}
}

// Release frees a slot.
func (s *Slots) Release() {
	s.lastProgress.Store(int64(time.Since(s.createdAt)))
	<-s.semaphore
}

// StalledFor reports whether calls are in progress and none has finished for d.
func (s *Slots) StalledFor(d time.Duration) bool {
	return len(s.semaphore) > 0 && time.Since(s.createdAt)-time.Duration(s.lastProgress.Load()) >= d
}

// Do calls f in a slot, or returns ErrTimeout.
func Do[T any](s *Slots, timeout time.Duration, f func() (T, error)) (result T, err error) {
	if !s.Take(timeout) {
		return result, ErrTimeout
	}
	defer s.Release()
	return f()
}

// Close closes a file that was only read. On FUSE that waits for the file system, so it takes a slot. If none is
// free, the file is closed later.
func (s *Slots) Close(file io.Closer) {
	closeInSlot := func() {
		defer s.Release()
		_ = file.Close() // nothing was written
	}
	if s.Take(0) {
		closeInSlot()
		return
	}
	go func() {
		s.semaphore <- struct{}{}
		closeInSlot()
	}()
}

// A Reader makes each read of a file in a slot.
type Reader struct {
	Slots *Slots
	File  io.ReaderAt
}

// ReadAt implements io.ReaderAt.
func (r Reader) ReadAt(p []byte, off int64) (int, error) {
	return Do(r.Slots, Timeout, func() (int, error) { return r.File.ReadAt(p, off) })
}

// Devices holds the Slots of each file system, so that directories on one disk share them. The zero
// value is ready to use.
type Devices struct{ slots sync.Map }

// For returns the Slots of the file system that holds a file.
func (d *Devices) For(info fs.FileInfo) *Slots {
	var device uint64
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		device = uint64(stat.Dev)
	}
	slots, _ := d.slots.LoadOrStore(device, New())
	return slots.(*Slots)
}

// Unknown returns the Slots that all files share whose file system is not known, because they do not exist yet.
func (d *Devices) Unknown() *Slots {
	slots, _ := d.slots.LoadOrStore(nil, New())
	return slots.(*Slots)
}
