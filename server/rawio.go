package server

// rawio.go reads and writes a socket without entering the scheduler's system call state. These calls
// never block, but the runtime would wake its monitor thread for them, and hand the processor to
// another thread during a large write.

import (
	"cmp"
	"io"
	"net"
	"os"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	wire "edgecdn/internal/h1"
)

// rawTCPConn returns the socket of a TCP connection, or nil.
func rawTCPConn(c net.Conn) syscall.RawConn {
	tcp, ok := c.(*net.TCPConn)
	if !ok {
		return nil
	}
	raw, _ := tcp.SyscallConn() // nil after an error
	return raw
}

// rawReader reads like net.Conn, with the same deadlines. The zero value is ready.
type rawReader struct {
	mu       sync.Mutex
	socket   syscall.RawConn       // nil unless the connection is TCP
	readFunc func(fd uintptr) bool // created once, so that a read does not allocate
	reader   wire.FairReader
	buffer   []byte
	n        int
	err      error
}

// read reads from c, which must be the same in every call.
func (r *rawReader) read(c net.Conn, p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.readFunc == nil {
		r.socket, r.readFunc = rawTCPConn(c), r.readAvailable
	}
	if r.socket == nil || len(p) == 0 {
		return c.Read(p)
	}
	r.buffer = p
	err := r.socket.Read(r.readFunc)
	n, readErr := r.n, r.err
	r.buffer, r.n, r.err = nil, 0, nil
	if readErr != nil && readErr != io.EOF {
		readErr = &net.OpError{Op: "read", Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: readErr}
	}
	return n, cmp.Or(err, readErr)
}

// readAvailable reads into r.buffer. It returns false if it must be called again once the socket is
// readable.
func (r *rawReader) readAvailable(fd uintptr) bool {
	for {
		switch n, err := r.reader.Read(int(fd), r.buffer); {
		case err == unix.EINTR:
			continue
		case err == unix.EAGAIN:
			return false
		case err != nil:
			r.err = os.NewSyscallError("read", err)
		case n == 0:
			r.err = io.EOF
		default:
			r.n = n
		}
		return true
	}
}

// rawWriter writes like net.Conn, with the same deadlines. It is not safe for concurrent use.
type rawWriter struct {
	socket    syscall.RawConn
	writeFunc func(fd uintptr) bool // created once, so that a write does not allocate
	unwritten []byte
	err       error
}

// newRawWriter returns a rawWriter for a TCP connection, and otherwise c itself.
func newRawWriter(c net.Conn) io.Writer {
	raw := rawTCPConn(c)
	if raw == nil {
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
