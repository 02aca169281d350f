package h2

// delivery.go keeps streams and connections open while the client receives what the kernel still holds for it.
// Clients send WINDOW_UPDATE while they read, and a closed socket would respond with a TCP reset and drop the
// unsent data.

import (
	"errors"
	"io"
	"math"
	"os"
	"time"

	"edgecdn/server/gate"
)

const (
	deliveryPoll = 50 * time.Millisecond
	// shutdownFramesBytes covers two GOAWAY frames and a PING in TLS records. If no more than that is
	// unacknowledged, the client is idle and may have vanished, so it must not delay the drain.
	shutdownFramesBytes = 256
)

// delivery is the state of the connection at the last call of checkDelivery. The zero value is its start.
type delivery struct {
	ackedBytes uint64
	queued     bool
}

// beginDelivery returns the current state, for a caller whose data is waiting for the client.
func (c *conn) beginDelivery() delivery {
	return delivery{ackedBytes: c.writeMeter.AckedBytes(), queued: true}
}

// checkDelivery reports whether the client has acknowledged enough since the last check to keep limits.min_rate
// for so many streams. The caller checks once in each limits.stall_timeout. queued says whether its data is
// waiting for the client now. If that is so at neither check, the client's progress concerns other data.
func (c *conn) checkDelivery(last *delivery, queued bool, streams int) bool {
	before := *last
	*last = delivery{ackedBytes: c.writeMeter.AckedBytes(), queued: queued}
	if !before.queued && !queued {
		return false
	}
	limits := c.listener.Limits()
	// The first check has no baseline, and the counter of Multipath TCP starts anywhere.
	acked := int64(min(last.ackedBytes-before.ackedBytes, math.MaxInt64))
	perStream := acked / int64(max(streams, 1))
	return !gate.BelowMinRate(perStream, limits.StallTimeout, limits)
}

// awaitDelivery discards the client's frames until it has acknowledged every byte, has closed the connection,
// or is too slow.
func (c *conn) awaitDelivery() {
	if c.broken || gate.UnackedBytes(c.nc) <= shutdownFramesBytes {
		return
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	progress := c.beginDelivery()
	checkedAt := time.Now()
	frames := io.LimitReader(c.nc, lingerBytes)
	for gate.UnackedBytes(c.nc) > 0 {
		if time.Since(checkedAt) >= c.listener.Limits().StallTimeout {
			if !c.checkDelivery(&progress, true, 1) {
				return
			}
			checkedAt = time.Now()
		}
		_ = c.nc.SetReadDeadline(time.Now().Add(deliveryPoll)) // if this fails, so does the read
		if _, err := io.Copy(io.Discard, frames); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}
