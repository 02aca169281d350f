package machine

import (
	"net"
	"os"
	"sync/atomic"
	"syscall"
)

// FilesReserveDivisor sets the reserve of file descriptors that clients cannot use:
// 1/FilesReserveDivisor of the open file limit. Origins may use half of the reserve. The rest is left
// for the data directory, the cluster and the admin API.
const FilesReserveDivisor = 16

// FileIsReserved reports whether a new file descriptor is in the reserve.
func FileIsReserved(fd uintptr) bool { return isNearLimit(FilesReserveDivisor, fd) }

// AdmitOriginFile fails with EMFILE, and increments refused, if a file that was just opened to serve a
// response is in the part of the reserve that origins may not use.
func AdmitOriginFile(file *os.File, refused *atomic.Uint64) error {
	raw, err := file.SyscallConn()
	if err != nil {
		return err
	}
	return AdmitOriginSocket(raw, refused)
}

// AdmitOriginSocket is AdmitOriginFile for a socket that is about to connect.
func AdmitOriginSocket(raw syscall.RawConn, refused *atomic.Uint64) (err error) {
	_ = raw.Control(func(fd uintptr) { // a closed file fails later
		if isNearLimit(2*FilesReserveDivisor, fd) {
			refused.Add(1)
			err = syscall.EMFILE
		}
	})
	return err
}

// isNearLimit reports whether a new file descriptor is in the last 1/share of the open file limit. The
// kernel assigns the lowest free number, so all lower descriptors are in use.
func isNearLimit(share uint64, fd uintptr) bool {
	var limit syscall.Rlimit
	return syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil && uint64(fd) >= limit.Cur-limit.Cur/share
}

// SocketIsReserved is FileIsReserved for a new connection.
func SocketIsReserved(c net.Conn) (reserved bool) {
	if socket, ok := c.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			_ = raw.Control(func(fd uintptr) { reserved = FileIsReserved(fd) }) // a closed socket fails later
		}
	}
	return reserved
}
