package server

// rawwrite.go writes to a socket without entering the scheduler's system call state. A large write
// takes long enough for the runtime to hand the processor to another thread, although it never blocks.

import (
	"cmp"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	wire "edgecdn/internal/h1"
)

// rawWriter writes like net.Conn, with the same deadlines. It is not safe for concurrent use.
type rawWriter struct {
	socket    syscall.RawConn
	writeFunc func(fd uintptr) bool // created once, so that a write does not allocate
	unwritten []byte
	err       error
}

// newRawWriter returns a rawWriter for a TCP connection, and otherwise c itself.
func newRawWriter(c net.Conn) io.Writer {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return c
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return c
	}
	w := &rawWriter{socket: raw}
	w.writeFunc = w.writeRemaining
	return w
}

func (w *rawWriter) Write(p []byte) (int, error) {
	w.unwritten = p
	err := cmp.Or(w.socket.Write(w.writeFunc), w.err)
	n := len(p) - len(w.unwritten)
	w.unwritten, w.err = nil, nil
	return n, err
}

// writeRemaining writes w.unwritten. It returns false if it must be called again once the socket is
// writable.
func (w *rawWriter) writeRemaining(fd uintptr) bool {
	for len(w.unwritten) > 0 {
		switch n, err := wire.SendNonblocking(int(fd), w.unwritten); err {
		case nil:
			w.unwritten = w.unwritten[n:]
		case unix.EINTR:
		case unix.EAGAIN:
			return false
		default:
			w.err = os.NewSyscallError("write", err)
			return true
		}
	}
	return true
}
