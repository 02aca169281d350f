package machine

import (
	"net"
	"syscall"
)

// FilesReserveShare is the fraction of the open file limit that clients cannot take. It is left for
// origin connections, the cache's files, the cluster and the admin API.
const FilesReserveShare = 16

// FileIsReserved reports whether a new file descriptor is in the reserve. The kernel assigns the lowest
// free number, so all below it are in use.
func FileIsReserved(fd uintptr) bool {
	var limit syscall.Rlimit
	return syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) == nil && uint64(fd) >= limit.Cur-limit.Cur/FilesReserveShare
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
