package h1

// syscall.go has the socket calls of the HTTP/1.1 server and origin client. The sockets are
// non-blocking, so the calls bypass the Go scheduler. Otherwise it would take the processor away from a
// call that copies for 20 µs, and wake another thread to use it.

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// ReadNonblocking reads from a non-blocking socket. It uses recvfrom(2) to skip the file layer of
// read(2).
func ReadNonblocking(fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0, 0, 0)
	return syscallResult(n, errno)
}

// FairReader reads one non-blocking socket whose client may never pause. The zero value is ready.
//
// The runtime's monitor thread preempts busy goroutines and polls the network for the others. It
// sleeps once the process has been idle, and only a timer or an ordinary system call wakes it. So
// without such calls, one busy client could delay all others on its processor.
type FairReader struct{ readsSinceWait uint8 }

// ordinaryReadInterval is how often a read goes through the scheduler while data keeps arriving.
const ordinaryReadInterval = 8

// Read is like ReadNonblocking. After EAGAIN, the caller must wait for the socket.
func (r *FairReader) Read(fd int, b []byte) (int, error) {
	n, err := r.poll(fd, b)
	if err == unix.EAGAIN {
		r.readsSinceWait = 0
	}
	return n, err
}

// poll is like Read, for a caller that stays busy after EAGAIN.
func (r *FairReader) poll(fd int, b []byte) (int, error) {
	r.readsSinceWait++
	if r.readsSinceWait%ordinaryReadInterval == 0 {
		return unix.Read(fd, b)
	}
	return ReadNonblocking(fd, b)
}

// SendNonblocking writes to a non-blocking socket.
func SendNonblocking(fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), unix.MSG_NOSIGNAL, 0, 0)
	return syscallResult(n, errno)
}

// WritevNonblocking writes two buffers to a non-blocking socket in one call.
func WritevNonblocking(fd int, vectors *[2]unix.Iovec) (int, error) {
	n, _, errno := unix.RawSyscall(unix.SYS_WRITEV, uintptr(fd), uintptr(unsafe.Pointer(vectors)), 2)
	return syscallResult(n, errno)
}

// PeekNonblocking reads from a non-blocking socket without consuming the data.
func PeekNonblocking(fd int, b []byte) (int, error) {
	n, _, errno := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), unix.MSG_PEEK|unix.MSG_DONTWAIT, 0, 0)
	return syscallResult(n, errno)
}

func syscallResult(n uintptr, errno syscall.Errno) (int, error) {
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}
