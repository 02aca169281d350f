package h1

// conn.go is a connection's input: its buffer, which it holds only while there is
// something in it, and the waits for more.

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/poison"
	"edgecdn/server/gate"

	wire "edgecdn/internal/h1"
)

// The states of a connection, as Drain sees them.
const (
	stateNew     int32 = iota // waits for its first request
	stateIdle                 // waits for another
	stateActive               // has begun one
	stateClosing              // is to be closed
)

type conn struct {
	engine *Engine
	nc     net.Conn
	tcp    *net.TCPConn    // below nc, nil if there is none
	socket syscall.RawConn // of tcp
	raw    syscall.RawConn // the same where nc is in the clear, else nil
	tls    *tls.ConnectionState
	cork   gate.Corker // below TLS, nil if there is none
	client netip.AddrPort
	local  netip.AddrPort
	state  atomic.Int32

	inBuffer     *inBuffer // what in is, unless it had to grow
	in           []byte    // nil while nothing has been read
	r, w         int       // in[r:w] waits to be used
	firstByte    [1]byte   // to wait with where nc is not bare
	readN        int       // of readRaw
	readErr      error
	readFunc     func(fd uintptr) bool // readRaw
	readUntil    time.Time             // our read deadline, zero for none
	readDeadline gate.Deadline
	readMeter    gate.Meter

	outBuffer     *outBuffer
	out           []byte // waits to be written, of outBuffer's bytes
	vector        [2][]byte
	iovecs        [2]unix.Iovec // of vector, for the kernel
	writeN        int           // of writeRaw
	writeErr      error
	writeFunc     func(fd uintptr) bool // writeRaw
	writeDeadline gate.Deadline
	writeMeter    gate.WriteMeter
	tlsBytes      gate.TLSWritten

	request       wire.Request
	exchange      *gate.Exchange // under way, nil for none
	requests      int
	closing       bool // after what is under way
	lastWrite     bool // the next write completes the last response
	broken        bool // what is written does not arrive, or must not
	resetOnClose  bool // close so that the client cannot take it for an end
	lingerOnClose bool // the client may still be sending
	clientGone    bool // the client has said that it sends no more
	hijacked      bool // by a handler

	requestsCtx    *requestsContext // of requests without a body; nil before the first
	cancelRequests context.CancelFunc
	watchTimer     *time.Timer // of watch; nil before the first
	watchMu        sync.Mutex  // guards watched, and its state
	pendingWatch   *watch
}

func newConn(e *Engine, nc net.Conn, state *tls.ConnectionState) *conn {
	c := &conn{engine: e, nc: nc, tcp: gate.TCPBelow(nc), tls: state, client: gate.AddrPort(nc.RemoteAddr()), local: gate.AddrPort(nc.LocalAddr())}
	if tlsConn, ok := nc.(*tls.Conn); ok {
		c.cork, _ = tlsConn.NetConn().(gate.Corker)
	}
	c.readDeadline.Set, c.writeDeadline.Set = nc.SetReadDeadline, nc.SetWriteDeadline
	if c.tcp != nil {
		c.socket, _ = c.tcp.SyscallConn() // fails where it is closed, which reading shows
	}
	c.writeMeter.Init(e.listener, nc, func() {
		e.stats.TooSlow.Add(1)
		c.writeDeadline.SetOurs(time.Unix(1, 0)) // wakes a write under way
	})
	if a, ok := nc.(interface{ Ahead() []byte }); ok {
		if ahead := a.Ahead(); len(ahead) > 0 { // always less than fits
			c.acquireIn()
			c.w = copy(c.in, ahead)
			c.state.Store(stateActive)
		}
	}
	if state == nil && c.socket != nil {
		c.raw, c.readFunc, c.writeFunc = c.socket, c.readRaw, c.writeRaw
	}
	return c
}

// end ends the exchange.
func (c *conn) endExchange(x *gate.Exchange) {
	c.exchange = nil
	x.End()
}

// requestContext returns a context that ends with the connection, for requests that
// nobody can read from any more when their handler has returned: one for all of them.
func (c *conn) requestContext() (context.Context, context.CancelFunc) {
	if c.requestsCtx == nil || c.requestsCtx.Err() != nil { // a half-closed one may have asked for more before
		c.requestsCtx, c.cancelRequests = newRequestsContext(c.engine.listener.Requests())
	}
	return c.requestsCtx, c.cancelRequests
}

// Drain implements gate.Served.
func (c *conn) Drain() {
	if c.state.CompareAndSwap(stateIdle, stateClosing) {
		_ = c.nc.SetReadDeadline(time.Unix(1, 0)) // wakes it; already closed is as good
	} else if c.state.Load() == stateNew {
		_ = c.nc.SetReadDeadline(time.Now().Add(drainGrace))
	}
}

// Cut implements gate.Served, also for connections that handlers have taken over.
func (c *conn) Cut() {
	c.state.Store(stateClosing)
	if c.tcp != nil {
		_ = c.tcp.SetLinger(0) // what has not been taken by now is not to be
		_ = c.tcp.Close()      // not nc: TLS would wait to say goodbye
		return
	}
	_ = c.nc.Close()
}

var (
	errIdle    = errors.New("h1: idle for too long, or draining")
	errTooLong = errors.New("h1: header too long")
)

// await waits for the first byte of a request.
func (c *conn) awaitRequest() error {
	if c.r < c.w {
		if c.requests > 0 && c.engine.listener.Connections.Outdated() {
			return errIdle // the client repeats its pipelined requests on a new connection (RFC 9112 9.3.2)
		}
		return nil
	}
	if err := c.flush(); err != nil {
		return err
	}
	c.releaseIn()
	if c.clientGone {
		return io.EOF
	}
	if c.requests > 0 {
		c.state.Store(stateIdle)
	}
	if c.engine.listener.Connections.ClosesIdle() && c.requests > 0 {
		c.lingerOnClose = true // an unread request would make the kernel discard the end of the last response
		return errIdle
	}
	limits := c.engine.listener.Limits()
	timeout := limits.IdleTimeout
	if c.requests == 0 { // who connects has something to say
		timeout = min(timeout, limits.HeaderTimeout)
	}
	c.setIdleTimeout(timeout)
	if c.state.Load() == stateClosing { // before the deadline was set, which would have hidden it
		return errIdle
	}
	c.engine.stats.Idle.Add(1)
	err := c.read()
	c.engine.stats.Idle.Add(-1)
	if c.requests == 0 {
		c.state.CompareAndSwap(stateNew, stateActive)
	} else if !c.state.CompareAndSwap(stateIdle, stateActive) && err == nil {
		return errIdle // drained at this moment; the client asks again elsewhere
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		if !c.engine.draining() {
			c.engine.stats.IdleTimeouts.Add(1)
		}
		return errIdle
	}
	return err
}

// idleUntil lets the next read wait for d, or up to an eighth less: a deadline is
// set seldom this way.
func (c *conn) setIdleTimeout(d time.Duration) {
	now := time.Now()
	if left := c.readUntil.Sub(now); left > d || left < d-d/8 {
		c.setReadDeadline(now.Add(d))
	}
	if c.requests == 0 && c.engine.draining() {
		c.setReadDeadline(now.Add(drainGrace))
	}
}

func (c *conn) setReadDeadline(t time.Time) {
	c.readUntil = t
	c.readDeadline.SetOurs(t)
}

// read reads once into the buffer, behind what is there. It is for one goroutine
// at a time.
func (c *conn) read() error {
	if c.raw != nil {
		c.readN, c.readErr = 0, nil
		if err := c.raw.Read(c.readFunc); err != nil {
			return err
		}
		return c.finishRead(c.readN, c.readErr)
	}
	if c.in == nil {
		n, err := c.nc.Read(c.firstByte[:])
		if n == 0 {
			return c.finishRead(0, err)
		}
		c.acquireIn()
		c.in[0], c.w = c.firstByte[0], 1
		return nil
	}
	n, err := c.nc.Read(c.in[c.w:])
	return c.finishRead(n, err)
}

func (c *conn) finishRead(n int, err error) error {
	c.w += n
	switch {
	case n > 0:
		return nil
	case err == nil:
		return io.EOF
	}
	return err
}

// readRaw reads without waiting; false asks to be called again when there is
// something. Nothing is held meanwhile.
func (c *conn) readRaw(fd uintptr) bool {
	c.acquireIn()
	for {
		n, err := wire.ReadNow(int(fd), c.in[c.w:])
		switch {
		case err == unix.EINTR:
			continue
		case err == unix.EAGAIN:
			if c.w == 0 {
				c.releaseIn()
			}
			return false
		case err != nil:
			c.readErr = os.NewSyscallError("read", err)
		}
		c.readN = max(n, 0)
		return true
	}
}

// hold takes a buffer if there is none.
func (c *conn) acquireIn() {
	if c.in == nil {
		c.inBuffer = c.engine.inBuffers.Get().(*inBuffer)
		c.in, c.r, c.w = c.inBuffer[:], 0, 0
	}
}

// release gives an empty buffer back.
func (c *conn) releaseIn() {
	if c.inBuffer != nil {
		poison.Put(&c.engine.inBuffers, c.inBuffer, c.inBuffer[:])
	}
	c.inBuffer, c.in, c.r, c.w = nil, nil, 0, 0
}

// makeSpace makes some behind what is in the buffer, which may have up to most
// bytes. Nothing may point into it.
func (c *conn) makeSpace(limit int) error {
	switch {
	case c.r == c.w:
		c.r, c.w = 0, 0
	case c.w < len(c.in):
	case c.r > 0:
		c.w = copy(c.in, c.in[c.r:c.w])
		c.r = 0
	case len(c.in) >= limit:
		return errTooLong
	default:
		larger := make([]byte, min(2*len(c.in), limit))
		copy(larger, c.in[:c.w])
		w := c.w
		c.releaseIn()
		c.in, c.w = larger, w
	}
	return nil
}

// more reads once for whoever has begun a head, or trailers, and must have its
// end by then.
func (c *conn) readMore(limit int, deadline time.Time) error {
	if err := c.flush(); err != nil {
		return err
	}
	if err := c.makeSpace(limit); err != nil {
		return err
	}
	if c.readUntil != deadline {
		c.setReadDeadline(deadline)
	}
	return c.read()
}
