// Package h3 is the engine for HTTP/3 (RFC 9114), built on quic-go. One goroutine per
// connection accepts and reads requests and serves hits. A request that could block on the
// client or on a handler gets its own goroutine.
//
//	conn.go      a connection: requests, GOAWAY, idle timeout, abuse limits
//	unistream.go the peer's control and QPACK streams
//	request.go   reads a request and dispatches it
//	header.go    decodes the request header for gate.Header
//	answer.go    hits and short replies
//	stream.go    gate.Stream: bodies, trailers, deadlines
//	qpack.go     QPACK encoding and decoding
package h3

import (
	"sync"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/message"
	"edgecdn/server/gate"
)

const (
	// linger is how long a connection without requests stays open for the last
	// bytes to arrive, when its client does not close it.
	lingerTime = 2 * time.Second
	// goawayGrace is how long requests that crossed the first GOAWAY are taken.
	goawayGrace = 200 * time.Millisecond
	// newcomerGrace is how long a connection that comes during a drain may take to
	// make a first request, which is answered with GOAWAY beside it. Told before, some
	// clients fail that request instead of going elsewhere with it.
	firstRequestGrace = 5 * time.Second
)

// Engine serves the HTTP/3 connections of one listener. Its methods may be called
// from any goroutine.
type Engine struct {
	listener *gate.Listener
	stats    *Stats
	// altSvc is the field of that name, encoded.
	altSvc []byte
	pool   sync.Pool // of *request
}

// New returns an engine for a listener. It starts nothing.
func New(listener *gate.Listener, stats *Stats) *Engine {
	e := &Engine{listener: listener, stats: stats}
	if listener.AltSvc != "" {
		e.altSvc = appendField(nil, "alt-svc", listener.AltSvc)
	}
	e.pool.New = func() any { return &request{input: input{buf: make([]byte, bufferBytes)}} }
	return e
}

// ServeConn serves a connection, whose handshake may still be under way, until it
// ends and everything that was started for it is gone.
func (e *Engine) ServeConn(q *quic.Conn) {
	c := newConn(e, q)
	draining, ok := e.listener.Connections.Add(message.HTTP3, c)
	if !ok {
		c.close(codeNoError, "")
		return
	}
	defer e.listener.Connections.Remove(c)
	c.serve(draining)
}
