package h3

// early.go makes requests in early data (0-RTT) wait for the handshake, unless they are hits.

import (
	"context"
	"errors"

	"github.com/quic-go/quic-go"
)

// earlyRequestsMax is how many requests of a connection are read before its handshake is complete. It limits the
// memory and the work that a replay, or a client with a forged address, can cause.
const earlyRequestsMax = 16

// mayReadRequest waits for the handshake if the connection may start no further request without it. Until then,
// requests stay in quic-go's buffers, within the connection's flow control window. It returns false if the connection
// has ended.
func (c *conn) mayReadRequest(s *quic.Stream) bool {
	if c.handshakeIsComplete() {
		return true
	}
	earlier := s.StreamID() / 4
	if earlier < earlyRequestsMax && !c.engine.listener.Memory.IsLow() {
		return true
	}
	c.engine.stats.EarlyLimited.Add(1)
	return c.awaitHandshake(c.quic.Context()) == nil
}

func (c *conn) handshakeIsComplete() bool {
	select {
	case <-c.quic.HandshakeComplete():
		return true
	default:
		return false
	}
}

// awaitHandshake returns when the handshake is complete or ctx has ended. quic-go limits the wait, because it closes a
// connection whose handshake takes too long.
func (c *conn) awaitHandshake(ctx context.Context) error {
	select {
	case <-c.quic.HandshakeComplete():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// resumeAfterHandshake is the stage of a request in early data that is no hit.
func (r *request) resumeAfterHandshake(wait bool) error {
	if !wait {
		return errWouldBlock
	}
	stats := r.conn.engine.stats
	stats.EarlyWaits.Add(1)
	if err := r.conn.awaitHandshake(r.stream.Context()); err != nil {
		if _, cancelled := errors.AsType[*quic.StreamError](err); !cancelled {
			stats.EarlyAbandoned.Add(1)
		}
		return err
	}
	r.refreshTLSState()
	r.follow(r.x.ResumeAfterHandshake())
	return nil
}

// refreshTLSState notes if the handshake has been completed since the request's header was read.
func (r *request) refreshTLSState() {
	if r.x.Request.EarlyData {
		r.x.TLS, r.x.Request.EarlyData = r.conn.tlsState()
	}
}
