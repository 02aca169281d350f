package h2

// delivery.go keeps a drained connection open until the client has received the last response. Clients
// send WINDOW_UPDATE while they read, and a closed socket would respond with a TCP reset and drop the
// unsent data.

import (
	"errors"
	"io"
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

// awaitDelivery discards the client's frames until it has acknowledged every byte or has closed the
// connection, for at most limits.stall_timeout.
func (c *conn) awaitDelivery() {
	if c.broken || gate.UnackedBytes(c.nc) <= shutdownFramesBytes {
		return
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	end := time.Now().Add(c.listener.Limits().StallTimeout)
	frames := io.LimitReader(c.nc, lingerBytes)
	for gate.UnackedBytes(c.nc) > 0 && time.Now().Before(end) {
		_ = c.nc.SetReadDeadline(time.Now().Add(deliveryPoll)) // if this fails, so does the read
		if _, err := io.Copy(io.Discard, frames); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}
