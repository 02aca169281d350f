package stream

// syscalls.go wraps the most frequent system calls. None of them blocks, so they are raw calls that
// bypass Go's scheduler, which would otherwise wake other threads.

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// mmsghdr is the kernel's struct of that name.
type mmsghdr struct {
	unix.Msghdr
	bytes uint32
}

// retryOnEINTR repeats a call that a signal interrupted. After an error the count is 0.
func retryOnEINTR(call func() (n, _ uintptr, errno unix.Errno)) (int, error) {
	for {
		switch n, _, errno := call(); errno {
		case 0:
			return int(n), nil
		case unix.EINTR:
		default:
			return 0, errno
		}
	}
}

// socketIO calls recvfrom or sendto on a connected socket.
func socketIO(number, fd uintptr, b []byte) (int, error) {
	return retryOnEINTR(func() (uintptr, uintptr, unix.Errno) {
		return unix.RawSyscall6(number, fd, uintptr(unsafe.Pointer(&b[0])), uintptr(len(b)), unix.MSG_NOSIGNAL, 0, 0)
	})
}

func connectUDP(fd int, to *sockaddr) error {
	_, err := retryOnEINTR(func() (uintptr, uintptr, unix.Errno) {
		return unix.RawSyscall(unix.SYS_CONNECT, uintptr(fd), uintptr(unsafe.Pointer(to)), uintptr(len(to)))
	})
	return err
}

// closeFD closes fd. It ignores errors, because the descriptor is released in any case.
func closeFD(fd int) { _, _, _ = unix.RawSyscall(unix.SYS_CLOSE, uintptr(fd), 0, 0) }

func splice(from, to, bytes int) (int, error) {
	return retryOnEINTR(func() (uintptr, uintptr, unix.Errno) {
		return unix.RawSyscall6(unix.SYS_SPLICE, uintptr(from), 0, uintptr(to), 0, uintptr(bytes), unix.SPLICE_F_NONBLOCK)
	})
}

// mmsg calls recvmmsg or sendmmsg.
func mmsg(number uintptr, fd int, messages []mmsghdr) (int, error) {
	return retryOnEINTR(func() (uintptr, uintptr, unix.Errno) {
		return unix.RawSyscall6(number, uintptr(fd), uintptr(unsafe.Pointer(&messages[0])), uintptr(len(messages)), unix.MSG_DONTWAIT, 0, 0)
	})
}

// pollEvents returns the pending events of an epoll instance without blocking.
func pollEvents(epoll int, buf []unix.EpollEvent) []unix.EpollEvent {
	n, _ := retryOnEINTR(func() (uintptr, uintptr, unix.Errno) { // fails only for wrong arguments
		return unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(epoll), uintptr(unsafe.Pointer(&buf[0])), uintptr(len(buf)), 0, 0, 0)
	})
	return buf[:n]
}
