// Package wiretest supports engine tests that depend on timing. It has in-memory connections for
// testing/synctest, and RetryIfPaused for tests that need real sockets.
package wiretest

// pair.go implements an in-memory net.Conn.

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// bufferSize is how many unread bytes each direction holds, like a socket's buffer.
const bufferSize = 64 << 10

// Conn is one end of a connection.
type Conn struct {
	in, out       *pipeBuffer
	local, remote *net.TCPAddr
}

// Pair returns both ends of a new in-memory connection, without TLS.
func Pair() (client, server *Conn) {
	up, down := newPipeBuffer(), newPipeBuffer()
	c, s := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 1024}, &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 80}
	return &Conn{in: down, out: up, local: c, remote: s}, &Conn{in: up, out: down, local: s, remote: c}
}

// pipeBuffer buffers the data in transit from one end to the other.
type pipeBuffer struct {
	mu            sync.Mutex // guards the fields below
	changed       sync.Cond
	bytes         []byte
	writeClosed   bool
	readClosed    bool
	readDeadline  deadline
	writeDeadline deadline
}

func newPipeBuffer() *pipeBuffer {
	d := new(pipeBuffer)
	d.changed.L = &d.mu
	return d
}

// deadline wakes blocked readers or writers when it passes.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// set changes the deadline. The caller must hold direction.mu.
func (d *deadline) set(at time.Time, wake func()) {
	d.at = at
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	if !at.IsZero() {
		d.timer = time.AfterFunc(time.Until(at), wake)
	}
}

func (d *pipeBuffer) wake() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changed.Broadcast()
}

// Read implements net.Conn.
func (c *Conn) Read(p []byte) (int, error) {
	d := c.in
	d.mu.Lock()
	defer d.mu.Unlock()
	for {
		switch {
		case d.readClosed:
			return 0, net.ErrClosed
		case d.readDeadline.passed(): // even if data is available, as with sockets
			return 0, os.ErrDeadlineExceeded
		case len(d.bytes) > 0:
			n := copy(p, d.bytes)
			d.bytes = d.bytes[n:]
			d.changed.Broadcast()
			return n, nil
		case d.writeClosed:
			return 0, io.EOF
		}
		d.changed.Wait()
	}
}

// Write implements net.Conn.
func (c *Conn) Write(p []byte) (n int, err error) {
	d := c.out
	d.mu.Lock()
	defer d.mu.Unlock()
	for n < len(p) {
		switch {
		case d.writeClosed:
			return n, net.ErrClosed
		case d.readClosed:
			return n, syscall.EPIPE
		case d.writeDeadline.passed():
			return n, os.ErrDeadlineExceeded
		case len(d.bytes) < bufferSize:
			m := min(len(p)-n, bufferSize-len(d.bytes))
			d.bytes = append(d.bytes, p[n:n+m]...)
			n += m
			d.changed.Broadcast()
			continue
		}
		d.changed.Wait()
	}
	return n, nil
}

// CloseWrite closes the write side. The other end reads io.EOF after the buffered data.
func (c *Conn) CloseWrite() error {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.writeClosed = true
	c.out.changed.Broadcast()
	return nil
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	_ = c.CloseWrite() // always returns nil
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.readClosed = true
	c.in.changed.Broadcast()
	return nil
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t) // always returns nil
	return c.SetWriteDeadline(t)
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.mu.Lock()
	defer c.in.mu.Unlock()
	c.in.readDeadline.set(t, c.in.wake)
	c.in.changed.Broadcast()
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.out.mu.Lock()
	defer c.out.mu.Unlock()
	c.out.writeDeadline.set(t, c.out.wake)
	c.out.changed.Broadcast()
	return nil
}
