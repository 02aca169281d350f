// Package h1 is the engine for HTTP/1.1 and 1.0: connections, framing and their limits, with
// one goroutine per connection. Handling common to all protocols is in server/gate.
//
//	ServeConn: wait -> head -> served inline --------------> wait ... close
//	                        -> handler over a stream --------^
//
// An idle connection holds no buffer. A request header is parsed in place, and the request's
// strings point into the read buffer until it is served or detached. A hit is served in the
// connection's goroutine with one write and no allocation. Responses to pipelined requests
// are written together, in order.
package h1

import (
	"crypto/tls"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/message"
	"edgecdn/server/gate"
)

// Engine serves the connections of one listener. Its methods may be called from
// any goroutine.
type Engine struct {
	listener   *gate.Listener
	stats      *Stats
	inBuffers  sync.Pool // of *inBuffer
	outBuffers sync.Pool // of *outBuffer
	streams    sync.Pool // of *stream, of requests without a body
	date       atomic.Pointer[date]
}

const (
	// inBytes is the buffer that a request's head usually needs; longer ones get
	// more until they are answered.
	inBufferBytes = 4 << 10
	// outBytes is held back at most before it is written. What does not fit in
	// goes out beside it, in the same write.
	outBufferBytes = 16 << 10
	// drainGrace is how long a connection that has asked nothing yet may still
	// begin to when the node stops.
	drainGrace = time.Second
)

type inBuffer [inBufferBytes]byte

type outBuffer struct {
	bytes  [outBufferBytes]byte
	fields [32]message.Field // scratch
}

// date is the value of Date for one second.
type date struct {
	second int64
	text   string
}

// New returns an engine for a listener. It starts nothing.
func New(listener *gate.Listener, stats *Stats) *Engine {
	e := &Engine{listener: listener, stats: stats}
	e.inBuffers.New = func() any { return new(inBuffer) }
	e.streams.New = func() any { return new(stream) }
	e.outBuffers.New = func() any { return new(outBuffer) }
	e.date.Store(&date{})
	return e
}

// ServeConn serves a connection until its end and closes it. c is a
// *net.TCPConn, with state nil, or a *tls.Conn after its handshake, or wraps one of
// the two: then a method NetConn() net.Conn gives what is below, and a method
// Ahead() []byte what has been read of it already.
func (e *Engine) ServeConn(c net.Conn, state *tls.ConnectionState) {
	k := newConn(e, c, state)
	if _, ok := e.listener.Connections.Add(message.HTTP1, k); !ok {
		_ = c.Close() // nothing was read or sent
		return
	}
	defer e.listener.Connections.Remove(k)
	defer func() {
		if p := recover(); p != nil { // a mistake of ours must not end the node
			e.listener.Stats().Panics.Add(1)
			e.listener.Log().Error("connection panicked", "panic", p, "client", k.client, "stack", string(debug.Stack()))
			k.broken = true
			if x := k.exchange; x != nil {
				x.Aborted = true
				k.endExchange(x)
			}
		}
		k.close()
	}()
	for k.serveNext() {
	}
}

func (e *Engine) draining() bool { return e.listener.Connections.Draining() }

// now returns the value of Date.
func (e *Engine) currentDate() string {
	t := time.Now()
	d := e.date.Load()
	if second := t.Unix(); second != d.second {
		d = &date{second, t.UTC().Format("Mon, 02 Jan 2006 15:04:05 GMT")}
		e.date.Store(d)
	}
	return d.text
}
