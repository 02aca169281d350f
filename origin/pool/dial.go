package pool

// dial.go connects to one of several addresses, as net.Dialer does for those that it has looked up itself.

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"slices"
	"time"
)

const (
	// otherFamilyDelay is the head start of the first address's family (RFC 6555).
	otherFamilyDelay = 300 * time.Millisecond
	// dialShareMin is the least time that an address gets, if that much is left.
	dialShareMin = 2 * time.Second
)

type addressDialer func(context.Context, netip.Addr) (net.Conn, error)

// race tries IPv6 and IPv4 side by side, and returns the first connection or the first address's error.
// ctx must have a deadline, and addresses must not be empty.
func (dial addressDialer) race(ctx context.Context, addresses []netip.Addr) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	try := func(is4 bool) (net.Conn, error) {
		conn, err := dial.inTurn(ctx, slices.DeleteFunc(slices.Clone(addresses), func(a netip.Addr) bool { return a.Is4() != is4 }))
		if conn != nil {
			cancel()
		}
		return conn, err
	}
	firstEnded, second := make(chan struct{}), make(chan net.Conn)
	go func() {
		select {
		case <-firstEnded:
		case <-time.After(otherFamilyDelay):
		}
		conn, _ := try(!addresses[0].Is4())
		second <- conn
	}()
	conn, err := try(addresses[0].Is4())
	close(firstEnded)
	if other := <-second; other != nil && conn == nil {
		return other, nil
	} else if other != nil {
		_ = other.Close() // never used
	}
	return conn, err
}

// inTurn divides the time until the deadline among the addresses.
func (dial addressDialer) inTurn(ctx context.Context, addresses []netip.Addr) (_ net.Conn, first error) {
	deadline, _ := ctx.Deadline()
	for i, addr := range addresses {
		if ctx.Err() != nil || time.Until(deadline) <= 0 {
			return nil, cmp.Or(first, ctx.Err(), context.DeadlineExceeded)
		}
		share, cancel := context.WithTimeout(ctx, max(time.Until(deadline)/time.Duration(len(addresses)-i), dialShareMin))
		conn, err := dial(share, addr)
		cancel()
		if err == nil {
			return conn, nil
		}
		first = cmp.Or(first, err)
	}
	return nil, first
}
