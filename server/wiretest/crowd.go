package wiretest

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"edgecdn/server/gate"
)

// Crowd takes all connections that g's limits allow, until the test ends.
func Crowd(t testing.TB, g *gate.Gate) {
	for range g.Limits().Connections {
		admission, ok := g.Connections.Admit()
		if ok {
			t.Cleanup(admission.Release)
		}
	}
}

// Undelivered is an in-memory connection that appears to run over a TCP socket with unacknowledged bytes.
// It lets a synctest bubble imitate a client that has stopped reading.
type Undelivered struct {
	net.Conn
	socket net.Conn
}

// NewUndelivered wraps the server's end of a Pair.
func NewUndelivered(t testing.TB, server net.Conn) *Undelivered {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	socket, err := net.DialTCP("tcp", nil, ln.Addr().(*net.TCPAddr)) // never accepted, and so never read
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	raw, err := socket.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	filler := make([]byte, 64<<10)
	_ = raw.Control(func(fd uintptr) { // fails only if the socket is closed
		for err == nil {
			_, err = unix.Write(int(fd), filler)
		}
	})
	return &Undelivered{Conn: server, socket: socket}
}

// NetConn returns the socket.
func (c *Undelivered) NetConn() net.Conn { return c.socket }

// Deliver makes the socket report no more unacknowledged bytes.
func (c *Undelivered) Deliver() { _ = c.socket.Close() }
