package listen

// simulated.go lets a test replace the kernel's network, so that whole nodes can run in simulated time.

import (
	"context"
	"net"
)

// DialFunc has the signature of net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, address string) (net.Conn, error)

// Network is a network in memory.
type Network interface {
	// Open returns a net.Listener or a net.PacketConn.
	Open(Key) (any, error)
	// Dialer returns a function that connects within the timeout of d.
	Dialer(d *net.Dialer) DialFunc
}

// IsSimulated reports whether a Network replaces the kernel's.
func (s *Sockets) IsSimulated() bool { return s != nil && s.Simulated != nil }

// Dialer returns d.DialContext, or its equivalent on the simulated network.
func (s *Sockets) Dialer(d *net.Dialer) DialFunc {
	if s.IsSimulated() {
		return s.Simulated.Dialer(d)
	}
	return d.DialContext
}
