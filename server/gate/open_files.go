package gate

import (
	"net"

	"edgecdn/internal/machine"
)

// AdmitSocket is Admit for a TCP connection. It also returns false if the connection has taken a reserved file descriptor.
func (r *Connections) AdmitSocket(c net.Conn) (*Admission, bool) {
	freeFiles := machine.FreeFilesAfter(c)
	if freeFiles <= 0 {
		return nil, r.countRefusal(TooManyFiles)
	}
	a, ok := r.Admit()
	if ok {
		a.freeFiles = freeFiles
	}
	return a, ok
}
