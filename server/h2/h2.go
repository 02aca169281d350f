// Package h2 is the engine for HTTP/2 (RFC 9113): one loop a connection that
// reads frames and answers hits inline, from header blocks made beforehand.
//
//	frame.go static.go decode.go encode.go   bytes: frames and HPACK, nothing allocated
//	priority.go flood.go                     who goes first, and what is too much
//	conn.go                                  the loop, its timers and its end
//	dispatch.go control.go                   what each frame does
//	request.go                               from a header block to a decision of the gate
//	output.go                                what waits to be written, and who writes it
//	stream.go body.go                        gate.Stream: responses and request bodies of handlers
//
// Who runs: the loop of a connection; one goroutine for each request that goes to
// the handler; and, while more is pending than one write should take, a writer.
// conn.mu guards all of a connection's state. The loop holds it except where it
// reads from or writes to the network; whoever writes has taken the pending bytes
// out first. No lock of others is taken under it but those of the gate's log.
package h2

import (
	"crypto/tls"
	"net"
	"sync"

	"edgecdn/message"
	"edgecdn/server/gate"
)

// Engine serves HTTP/2 on the connections of one listener. Its methods may be
// called from any goroutine.
type Engine struct {
	listener *gate.Listener
	stats    *Stats
	inputs   sync.Pool // of *[inputBytesMax]byte
	chunks   sync.Pool // of *chunk
}

// New returns an engine. listener may still change until the first connection comes.
func New(listener *gate.Listener, stats *Stats) *Engine {
	e := &Engine{listener: listener, stats: stats}
	e.inputs.New = func() any { return new([inputBytesMax]byte) }
	e.chunks.New = func() any { return new(chunk) }
	return e
}

// ServeConn serves a connection from the client's preface until it ends, and
// closes it. nc is a *tls.Conn after its handshake, with its state, or a
// connection in the clear with nil. Handlers whose requests the end of the
// connection cut may still run when it returns; gate.Wait waits for them.
func (e *Engine) ServeConn(nc net.Conn, state *tls.ConnectionState) {
	c := newConn(e, nc, state)
	draining, ok := e.listener.Connections.Add(message.HTTP2, c)
	if !ok {
		_ = nc.Close() // nobody was promised anything
		return
	}
	defer e.listener.Connections.Remove(c)
	c.run(draining)
}
