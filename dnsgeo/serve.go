package dnsgeo

// serve.go opens the sockets and runs the responder's goroutines.

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/internal/listen"
)

// sockets holds the open listeners.
type sockets struct {
	udp []*batchConn
	tcp []*net.TCPListener
}

// refreshInterval is how often the nodes are polled. A crashed node must be removed from answers within
// 3 s, and its peers need most of that time to detect the failure.
const refreshInterval = 200 * time.Millisecond

const socketOwner = "dns"

// shutdownGracePeriod lets a TCP query in flight finish when the responder stops.
const shutdownGracePeriod = 500 * time.Millisecond

// Listen opens the sockets.
func (r *Responder) Listen() error {
	for _, address := range r.cfg.Listen {
		if err := r.listen(address); err != nil {
			r.Close()
			return fmt.Errorf("dns: listen on %s: %w", address, err)
		}
	}
	return nil
}

// listenAttemptsMax limits the attempts to listen on port 0. A port that is free for TCP may be in use
// for UDP.
const listenAttemptsMax = 10

// listen opens the UDP and TCP sockets for an address. They share one port, even if the address has
// port 0.
func (r *Responder) listen(address string) error {
	n := r.cfg.Limits.Sockets
	if n == 0 {
		n = min(runtime.GOMAXPROCS(0), 4)
	}
	for try := 1; ; try++ {
		opened, err := openSockets(r.cfg.Sockets, address, n)
		if err == nil {
			r.sockets.tcp, r.sockets.udp = append(r.sockets.tcp, opened.tcp...), append(r.sockets.udp, opened.udp...)
			return nil
		}
		opened.close()
		if _, port, _ := net.SplitHostPort(address); port != "0" || opened.tcp == nil || try == listenAttemptsMax {
			return err
		}
	}
}

// openSockets opens one TCP listener and n UDP sockets, among which the kernel distributes the clients.
// On error, it also returns the sockets opened so far.
func openSockets(registry *listen.Sockets, address string, n int) (s sockets, err error) {
	udpKey := listen.UDP(socketOwner, address)
	t, err := registry.Listen(listen.TCP(socketOwner, address), func() (net.Listener, error) { return net.Listen("tcp", address) })
	if err != nil {
		return s, err
	}
	s.tcp = append(s.tcp, t.(*net.TCPListener))
	if host, port, err := net.SplitHostPort(address); err == nil && port == "0" {
		_, port, _ = net.SplitHostPort(t.Addr().String())
		address = net.JoinHostPort(host, port)
	}
	for range n {
		u, err := listenBatchConn(registry, udpKey, address)
		if err != nil {
			return s, err
		}
		s.udp = append(s.udp, u)
	}
	return s, nil
}

// Addresses returns the local addresses of the UDP sockets. The TCP listeners use the same ones.
func (r *Responder) Addresses() []string {
	var all []string
	for _, u := range r.sockets.udp {
		all = append(all, u.conn.LocalAddr().String())
	}
	return slices.Compact(all)
}

// Close closes the sockets of a responder that is not running.
func (r *Responder) Close() {
	r.sockets.close()
	r.sockets = sockets{}
}

func (s *sockets) close() {
	for _, u := range s.udp {
		u.conn.Close()
	}
	for _, t := range s.tcp {
		t.Close()
	}
}

// Run serves until ctx is done, and waits for its goroutines to exit.
func (r *Responder) Run(ctx context.Context) error {
	group, ctx := errgroup.WithContext(ctx)
	// Complete one round of health checks before answering any query.
	r.mu.Lock()
	p := r.prober
	r.mu.Unlock()
	p.probeAll(ctx)
	r.refreshFleet(time.Now())
	r.answering.Store(true)
	group.Go(func() error { return r.watchNodes(ctx) })
	group.Go(func() error { return r.runProbes(ctx) })
	group.Go(func() error { return r.runQueryLog(ctx) })
	group.Go(func() error { return r.watchFiles(ctx) })
	for _, u := range r.sockets.udp {
		group.Go(func() error { return r.serveUDP(ctx, u) })
	}
	for _, t := range r.sockets.tcp {
		group.Go(func() error { return r.serveTCP(ctx, t) })
	}
	return group.Wait()
}

// watchNodes refreshes the fleet periodically until ctx is done.
func (r *Responder) watchNodes(ctx context.Context) error {
	tick := time.NewTicker(refreshInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case now := <-tick.C:
			r.refreshFleet(now)
		}
	}
}

func isClosed(err error) bool {
	return errors.Is(err, net.ErrClosed) || strings.Contains(err.Error(), "use of closed")
}
