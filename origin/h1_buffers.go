package origin

// h1_buffers.go counts the kernel's buffers of an HTTP/1.1 connection toward the shares of memory. They fill while a
// client reads more slowly than the origin sends, or the origin more slowly than the client.

import (
	"net"

	"edgecdn/internal/share"
)

// countBuffers makes c's buffers count toward the transaction's client and origin.
func (x *h1Transaction) countBuffers(c *h1Conn) {
	if c.buffers == nil {
		shares := x.client.memoryShares
		counting, ok := c.tcp.(*countingConn)
		if shares == nil || shares.Load() == nil || !ok || c.rawConn == nil {
			return
		}
		c.buffers = (*shares.Load()).NewSocket(c.rawConn, shareAborter{c})
		counting.buffers = c.buffers
	}
	c.buffers.Begin(share.Holder[string]{Client: x.request.user.Client, Group: x.request.Origin})
}

// shareAborter ends a connection whose buffers have outgrown a share.
type shareAborter struct{ conn *h1Conn }

// Abort implements share.Aborter. It closes the socket itself, because the response's reader may be waiting for a client.
func (a shareAborter) Abort() {
	c := a.conn
	c.outgrewShare.Store(true)
	c.abort()
	c.discardUnsent()
	_ = c.tcp.Close() // the transaction reports outgrewShare
}

// discardUnsent is called for an upload that has not been sent completely.
func (x *h1Transaction) discardUnsent() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.conn != nil {
		x.conn.discardUnsent()
	}
}

// discardUnsent makes Close drop what the origin has not accepted. The kernel would otherwise keep it for minutes,
// where it counts toward no share.
func (c *h1Conn) discardUnsent() {
	counting, ok := c.tcp.(*countingConn)
	if !ok || tcpInfo(c.tcp).Notsent_bytes == 0 {
		return
	}
	if tcp, ok := counting.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails only if the socket is closed
	}
}
