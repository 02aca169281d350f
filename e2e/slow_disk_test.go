package e2e

// slow_disk_test.go emulates a hard disk with a FUSE file that adds seek times and backs a loop device.
// Throttling a cgroup would not work, because it saves up idle time for bursts.

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	seekTime     = 5 * time.Millisecond
	transferTime = 10 * time.Nanosecond // for each byte: 100 MB/s
)

// slowFile serves one request at a time. It has no delays until slow is set.
type slowFile struct {
	path     string
	slow     atomic.Bool
	content  *os.File
	position int64
}

func newSlowFile(t *testing.T, image string) *slowFile {
	f := &slowFile{path: filepath.Join(t.TempDir(), "slow"), content: must(os.OpenFile(image, os.O_RDWR, 0))}
	writeFile(t, f.path, "")
	fuse, err := unix.Open("/dev/fuse", unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err == nil {
		err = unix.Mount("slow", f.path, "fuse", 0, fmt.Sprintf("fd=%d,rootmode=100000,user_id=0,group_id=0", fuse))
	}
	if err != nil {
		t.Skipf("SKIPPED: cannot mount a FUSE file (it takes root): %v", err)
	}
	t.Cleanup(func() { _ = unix.Unmount(f.path, unix.MNT_DETACH) })
	go func() {
		defer f.content.Close()
		defer unix.Close(fuse)
		for request := make([]byte, 2<<20); ; {
			n, err := unix.Read(fuse, request)
			if err == unix.EINTR {
				continue
			} else if err != nil {
				return // unmounted
			}
			reply, errno := f.handle(binary.NativeEndian.Uint32(request[4:]), request[40:n])
			header := binary.NativeEndian.AppendUint32(nil, uint32(16+len(reply)))
			header = binary.NativeEndian.AppendUint32(header, uint32(-int32(errno)))
			_, _ = unix.Writev(fuse, [][]byte{header, request[8:16], reply}) // fails for requests that take no reply
		}
	}()
	return f
}

// handle serves one FUSE request. The offsets follow the structs in linux/fuse.h.
func (f *slowFile) handle(opcode uint32, in []byte) (out []byte, errno unix.Errno) {
	const getattr, open, read, write, release, fsync, initialize = 3, 14, 15, 16, 18, 20, 26
	order := binary.NativeEndian
	switch opcode {
	case initialize:
		out = make([]byte, 64)
		order.PutUint32(out, 7) // protocol 7.28
		order.PutUint32(out[4:], 28)
		order.PutUint32(out[12:], 1<<22) // FUSE_MAX_PAGES
		order.PutUint32(out[20:], 1<<20) // max_write
		order.PutUint16(out[28:], 256)   // max_pages
	case getattr:
		out = make([]byte, 104)
		order.PutUint64(out[24:], uint64(must(f.content.Stat()).Size()))
		order.PutUint32(out[76:], unix.S_IFREG|0o600)
	case open:
		out = make([]byte, 16)
		order.PutUint32(out[8:], 1) // FOPEN_DIRECT_IO
	case read:
		out = make([]byte, order.Uint32(in[16:]))
		must(f.content.ReadAt(out, f.simulateDelay(int64(order.Uint64(in[8:])), len(out))))
	case write:
		out = make([]byte, 8)
		order.PutUint32(out, uint32(must(f.content.WriteAt(in[40:], f.simulateDelay(int64(order.Uint64(in[8:])), len(in)-40)))))
	case release, fsync:
	default:
		errno = unix.ENOSYS
	}
	return out, errno
}

// simulateDelay sleeps for the seek and transfer time of n bytes at offset if slow is set, and returns
// offset.
func (f *slowFile) simulateDelay(offset int64, n int) int64 {
	delay := time.Duration(n) * transferTime
	if offset != f.position {
		delay += seekTime
	}
	if f.position = offset + int64(n); f.slow.Load() {
		_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(delay))), nil) // Go's timers are too coarse
	}
	return offset
}
