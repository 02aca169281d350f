// Package inplace detects files that are being overwritten in place, as scp and shell
// redirection do, so that a running node does not load the first half of one.
//
// A file is incomplete from a write until the writer closes it. Only inotify reveals that to
// a process that does not own the file, and inotify instances are scarce, so the whole
// process shares one. Writes on other clients of a network file system are not seen.
package inplace

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// ErrWriting means that a program has changed a file and not closed it yet.
var ErrWriting = errors.New("is still being written; it is loaded when the writer closes it")

const (
	// closeWaitMax ends the wait for a close that never comes, as after truncate(2).
	closeWaitMax = 5 * time.Minute
	// filesMax limits the watched files. Further files are read unchecked.
	filesMax    = 4096
	inotifyMask = unix.IN_CREATE | unix.IN_MODIFY | unix.IN_CLOSE_WRITE | unix.IN_MOVE | unix.IN_DELETE | unix.IN_EXCL_UNLINK
)

// entry is a name in a watched directory or, without a name, a watched file.
type entry struct {
	watch int
	name  string
}

// change is a create or modify event that has not yet been followed by a close.
type change struct {
	at      time.Time
	written bool // false if only created; a new link is never closed
}

type tracker struct {
	mu      sync.Mutex
	inotify int // -1 before Start
	paths   map[string]bool
	changes map[entry]change
}

var defaultTracker = &tracker{inotify: -1, paths: map[string]bool{}, changes: map[entry]change{}}

// Start watches the files that were read so far and all that are read later, for the life
// of the process. Without it every file counts as complete.
func Start() error {
	defaultTracker.mu.Lock()
	defer defaultTracker.mu.Unlock()
	if defaultTracker.inotify >= 0 {
		return nil
	}
	fd, err := unix.InotifyInit1(unix.IN_NONBLOCK | unix.IN_CLOEXEC)
	if err != nil {
		return fmt.Errorf("inotify: %w", err)
	}
	defaultTracker.inotify = fd
	for path := range defaultTracker.paths {
		defaultTracker.isBeingWritten(path) // adds the watches
	}
	return nil
}

// Check returns ErrWriting if one of the files is incomplete.
func Check(paths ...string) error {
	defaultTracker.mu.Lock()
	defer defaultTracker.mu.Unlock()
	for _, path := range paths {
		if len(defaultTracker.paths) < filesMax {
			defaultTracker.paths[path] = true
		}
		if defaultTracker.inotify >= 0 && defaultTracker.paths[path] && defaultTracker.isBeingWritten(path) {
			return fmt.Errorf("%s %w", path, ErrWriting)
		}
	}
	return nil
}

// CheckAll is Check for all files that were read so far.
func CheckAll() error {
	defaultTracker.mu.Lock()
	paths := slices.Collect(maps.Keys(defaultTracker.paths))
	defaultTracker.mu.Unlock()
	return Check(paths...)
}

// isBeingWritten reports whether path is being written. It watches the directory, for new files, and
// the file itself, for writes through a bind mount or another link.
func (t *tracker) isBeingWritten(path string) bool {
	real, _ := filepath.EvalSymlinks(path) // if it fails, so does Stat
	info, err := os.Stat(real)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	dir, _ := unix.InotifyAddWatch(t.inotify, filepath.Dir(real), inotifyMask) // on error, -1 matches no changes
	file, _ := unix.InotifyAddWatch(t.inotify, real, inotifyMask)
	t.readEvents()
	named, changed := t.changes[entry{dir, filepath.Base(real)}]
	return t.changes[entry{watch: file}].written || named.written || changed && info.Size() == 0
}

func (t *tracker) readEvents() {
	now := time.Now()
	maps.DeleteFunc(t.changes, func(_ entry, c change) bool { return now.Sub(c.at) > closeWaitMax })
	var buffer [16 << 10]byte
	for n := len(buffer); n > len(buffer)/2; { // a short read has emptied the queue
		n, _ = unix.Read(t.inotify, buffer[:]) // -1 if there are no events
		for rest := buffer[:max(n, 0)]; len(rest) > 0; {
			field := func(offset int) uint32 { return binary.NativeEndian.Uint32(rest[offset:]) }
			mask, end := field(4), unix.SizeofInotifyEvent+field(12)
			e := entry{int(field(0)), string(bytes.TrimRight(rest[unix.SizeofInotifyEvent:end], "\x00"))}
			switch rest = rest[end:]; {
			case mask&unix.IN_Q_OVERFLOW != 0: // a close may be lost
				clear(t.changes)
			case mask&(unix.IN_CREATE|unix.IN_MODIFY) == 0:
				delete(t.changes, e)
			case len(t.changes) < 2*filesMax:
				t.changes[e] = change{now, mask&unix.IN_MODIFY != 0}
			}
		}
	}
}

// Reader reads f, and ends with ErrWriting instead of io.EOF if the content may be incomplete.
func Reader(f *os.File) io.Reader {
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return f
	}
	return reader{f, info}
}

type reader struct {
	file        *os.File
	initialInfo os.FileInfo
}

func (r reader) Read(p []byte) (int, error) {
	n, err := r.file.Read(p)
	if err != io.EOF {
		return n, err
	}
	if err := Check(r.file.Name()); err != nil {
		return n, err
	}
	if now, err := r.file.Stat(); err == nil && (now.Size() != r.initialInfo.Size() || !now.ModTime().Equal(r.initialInfo.ModTime())) {
		return n, fmt.Errorf("%s %w", r.file.Name(), ErrWriting)
	}
	return n, io.EOF
}

// Stat lets callers size their buffer.
func (r reader) Stat() (os.FileInfo, error) { return r.initialInfo, nil }
