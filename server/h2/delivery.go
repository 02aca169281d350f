package h2

// delivery.go keeps a drained connection open until the client has received the last response. Clients
// send WINDOW_UPDATE while they read, and a closed socket would respond with a TCP reset and drop the
// unsent data.

import (
	"errors"
	"io"
	"os"
	"time"

	"golang.org/x/sys/unix"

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
	if c.broken || c.unackedBytes() <= shutdownFramesBytes {
		return
	}
	c.mu.Unlock()
	defer c.mu.Lock()
	end := time.Now().Add(c.listener.Limits().StallTimeout)
	frames := io.LimitReader(c.nc, lingerBytes)
	for c.unackedBytes() > 0 && time.Now().Before(end) {
		_ = c.nc.SetReadDeadline(time.Now().Add(deliveryPoll)) // if this fails, so does the read
		if _, err := io.Copy(io.Discard, frames); !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

// unackedBytes returns how many bytes TCP still holds for the client.
func (c *conn) unackedBytes() int {
	tcp, bytes := gate.UnderlyingTCP(c.nc), 0
	if tcp == nil {
		return 0
	}
	if socket, err := tcp.SyscallConn(); err == nil {
		_ = socket.Control(func(fd uintptr) { bytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) }) // 0 after an error
	}
	return bytes
}
