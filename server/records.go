package server

// records.go writes small TLS records for devices that ask for them with max_fragment_length (RFC 6066 4).
// crypto/tls neither confirms that extension nor reveals its value. The handshake keeps its long records,
// because some of these clients cannot join a message that is split.

import (
	"cmp"
	"crypto/tls"
	"net"
	"slices"
)

const (
	extensionMaxFragmentLength = 1
	// smallRecordBytes is the smallest length that the extension can ask for.
	smallRecordBytes = 512
)

// noteRecordLimit remembers whether the client asks for small records.
func noteRecordLimit(hello *tls.ClientHelloInfo) {
	if c, ok := hello.Conn.(*conn); ok {
		c.smallRecords = slices.Contains(hello.Extensions, extensionMaxFragmentLength)
	}
}

// limitRecords returns the connection that an engine serves. secure is the TLS layer above c.
func (c *conn) limitRecords(secure *tls.Conn) net.Conn {
	if !c.smallRecords {
		return secure
	}
	return smallRecordConn{Conn: secure, below: c}
}

// smallRecordConn is a TLS connection whose records hold at most smallRecordBytes.
type smallRecordConn struct {
	*tls.Conn
	below *conn
}

// Write implements net.Conn. Only one goroutine may call it at a time.
func (c smallRecordConn) Write(p []byte) (written int, err error) {
	c.below.Cork(len(p) + len(p)/32) // these records have twice the overhead that Cork expects
	for record := range slices.Chunk(p, smallRecordBytes) {
		var n int
		n, err = c.Conn.Write(record)
		written += n
		if err != nil {
			break
		}
	}
	flushErr := c.below.Uncork()
	return written, cmp.Or(err, flushErr)
}
