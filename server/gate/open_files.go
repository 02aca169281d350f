package gate

import (
	"net"

	"edgecdn/internal/machine"
)

// AdmitSocket reports false if a new connection has taken a reserved file descriptor.
func (r *Connections) AdmitSocket(c net.Conn) bool {
	return !machine.SocketIsReserved(c) || r.countRefusal(TooManyFiles)
}
