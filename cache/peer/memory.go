package peer

// memory.go counts the connections between caches toward the shares of memory. Their socket buffers fill on both nodes
// while a client reads a response that is not stored. Each node counts them toward the origin of the latest request.

import (
	"context"
	"net"

	"edgecdn/cluster"
	"edgecdn/internal/share"
)

// servedRequestBytes is what a request from another node counts for, like a client's request that waits.
const servedRequestBytes = 80 << 10

// countingNetwork counts the buffers of its TCP connections.
type countingNetwork struct {
	network cluster.Network
	sockets share.Sockets
}

// Dial implements cluster.Dialer.
func (n countingNetwork) Dial(ctx context.Context, node, alpn string) (net.Conn, error) {
	conn, err := n.network.Dial(ctx, node, alpn)
	return countBuffers(conn, n.sockets), err
}

// Listen implements cluster.Network.
func (n countingNetwork) Listen(alpn string) net.Listener {
	return countingListener{n.network.Listen(alpn), n.sockets}
}

type countingListener struct {
	net.Listener
	sockets share.Sockets
}

func (l countingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return countBuffers(conn, l.sockets), err
}

// countingConn is a connection to another node whose buffers count.
type countingConn struct {
	net.Conn
	tcp     *net.TCPConn
	buffers share.Socket
}

// countBuffers returns conn itself if it has no socket.
func countBuffers(conn net.Conn, sockets share.Sockets) net.Conn {
	member, ok := conn.(interface{ TCP() *net.TCPConn })
	if !ok || member.TCP() == nil {
		return conn
	}
	c := &countingConn{Conn: conn, tcp: member.TCP()}
	socket, _ := c.tcp.SyscallConn() // fails only for a nil connection
	c.buffers = sockets.NewSocket(socket, c)
	return c
}

// beginTransfer makes conn's buffers count toward an origin, and returns the function that ends the transfer.
func beginTransfer(conn net.Conn, origin string) (end func()) {
	c, ok := conn.(*countingConn)
	if !ok {
		return func() {}
	}
	c.buffers.Begin(share.Holder[string]{Group: origin})
	return c.buffers.End
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.buffers.Move(n)
	return n, err
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.buffers.Move(n)
	return n, err
}

func (c *countingConn) Close() error { return c.buffers.CloseConn(c.Conn) }

// Abort implements share.Aborter.
func (c *countingConn) Abort() {
	_ = c.tcp.SetLinger(0) // fails only if the socket is closed
	_ = c.tcp.Close()      // the transfer reports the error
}
