package gate

import (
	"net"

	"edgecdn/internal/machine"
)

// AdmitSocket is Admit for a TCP connection. It also returns false if the connection has taken a reserved file descriptor.
func (r *Connections) AdmitSocket(c net.Conn) (*Admission, bool) {
	files := machine.FilesAtSocket(c)
	if files.Free <= 0 {
		return nil, r.countRefusal(TooManyFiles)
	}
	a, ok := r.Admit()
	if ok {
		a.files = files
	}
	return a, ok
}
