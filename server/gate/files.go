package gate

import (
	"net"
	"syscall"
)

// FilesReserveShare is the fraction of the open file limit that clients cannot take. It is left for
// origin connections, the cache's files, the cluster and the admin API.
const FilesReserveShare = 16

// AdmitSocket reports false if a new connection has taken a reserved file descriptor. The kernel assigns
// the lowest free number, so all below it are in use.
func (r *Connections) AdmitSocket(c net.Conn) bool {
	var limit syscall.Rlimit
	socket, ok := c.(syscall.Conn)
	if !ok || syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return true
	}
	var number uint64
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { number = uint64(fd) }) // a closed socket fails later
	}
	return number < limit.Cur-limit.Cur/FilesReserveShare || r.refuse(TooManyFiles)
}
