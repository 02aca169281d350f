package h2

// idle.go closes a connection that has had no stream for its idle timeout.

import (
	"io"
	"time"

	"edgecdn/server/gate"
)

// promptCloseBytesMax is the most that a connection may have carried to be closed without waiting for its
// client. Clients read that much without sending WINDOW_UPDATE.
const promptCloseBytesMax = 16 << 10

func (c *conn) isIdle() bool { return len(c.streams) == 0 }

// beginIdle starts the idle timeout. It must not shrink later: only the client's next frames would wake the
// loop, which would then drop the request that they carry.
func (c *conn) beginIdle(now time.Time) {
	c.idleSince = now
	c.idleDelivery = delivery{}
	c.idleTimeout = c.listener.Connections.IdleTimeout(c.requestCount > 0)
}

func (c *conn) idleDeadline() time.Time { return c.idleSince.Add(c.idleTimeout.Duration) }

// extendIdleTimeout starts a shortened timeout again, because the client is still receiving or reading its
// last response. limits.idle_timeout remains the limit.
func (c *conn) extendIdleTimeout() {
	if !c.idleTimeout.Shortened {
		return
	}
	ordinary := c.listener.Limits().IdleTimeout
	extended := max(c.lastReadTime.Sub(c.idleSince)+gate.CrowdedIdleTimeout, c.idleTimeout.Duration)
	c.idleTimeout = gate.IdleTimeout{Duration: min(extended, ordinary), Shortened: extended < ordinary}
}

// handleIdleTimeout terminates the connection, or extends its timeout.
func (c *conn) handleIdleTimeout() {
	switch {
	case !c.idleTimeout.Shortened:
		if c.checkDelivery(&c.idleDelivery, gate.UnackedBytes(c.nc) > shutdownFramesBytes, 1) {
			c.idleTimeout.Duration = c.lastReadTime.Sub(c.idleSince) + c.listener.Limits().StallTimeout
			return
		}
		c.engine.stats.Idle.Add(1)
	case c.writing || c.pendingBytes() > 0 || gate.UnackedBytes(c.nc) > 0:
		if !c.idleDelivery.queued { // from now on, only progress extends limits.idle_timeout
			c.idleDelivery = c.beginDelivery()
		}
		c.extendIdleTimeout()
		return
	default:
		c.engine.stats.IdleCrowded.Add(1)
		c.awaitsClientClose = c.sentBodyBytes > promptCloseBytesMax
	}
	c.terminate(codeNoError, "")
}

// awaitClientClose sends GOAWAY, closes the write side, and discards the client's frames until it closes too,
// limits.idle_timeout has passed, or a drain begins. A paused client may have acknowledged bytes that it has not
// read. It sends WINDOW_UPDATE when it resumes, and gives up the response if that fails.
func (c *conn) awaitClientClose() {
	c.flushAll()
	if c.broken || c.drainStage != drainNone {
		return
	}
	_ = c.nc.SetReadDeadline(c.idleSince.Add(c.listener.Limits().IdleTimeout)) // if this fails, so does the read
	c.mu.Unlock()
	defer c.mu.Lock()
	if half, ok := c.nc.(halfCloser); ok {
		_ = half.CloseWrite() // likewise
	}
	_, _ = io.CopyN(io.Discard, c.nc, lingerBytes) // the connection is closed regardless
}
