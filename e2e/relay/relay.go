// Package relay simulates a faulty network between programs under test: delay, jitter, loss and silent
// partitions. A relay listens on one address, for both TCP and UDP, and forwards to one target.
//
//	r, err := relay.Listen("127.0.0.1:0", target, relay.Conditions{Seed: 1, Delay: 20 * time.Millisecond, Loss: 0.01})
//	go r.Run(ctx)
//	r.Partition(); r.Heal(); r.Reset()
//
// The seed determines all random choices. TCP loses no data: a lost packet adds one round trip of
// delay, like a retransmission. All buffers are limited.
package relay

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Conditions describes the simulated network. The zero value has no delay and no loss.
type Conditions struct {
	Seed   uint64
	Delay  time.Duration // one way
	Jitter time.Duration // maximum random extra delay; may reorder UDP packets
	Loss   float64       // probability of losing a packet, 0 to 1
	Rate   int           // bytes per second of all UDP packets together; 0 means no limit
}

const (
	sessionsMax    = 1024 // concurrent TCP connections, and concurrent UDP clients
	queueMax       = 4096 // delayed UDP packets; each TCP direction queues queueMax/64 chunks
	chunkMax       = 16 << 10
	packetMax      = 64 << 10
	udpIdleTimeout = 2 * time.Minute
	rateWaitMax    = 100 * time.Millisecond // a packet that Rate would delay longer is lost
)

// Relay forwards TCP connections and UDP packets to a target under simulated network conditions.
type Relay struct {
	target string
	tcp    *net.TCPListener
	udp    *net.UDPConn

	mu             sync.Mutex
	conditions     Conditions
	rng            *rand.Rand
	isPartitioned  func(from netip.Addr) bool // nil if there is no partition
	partitionEnded chan struct{}              // closed by Heal
	conns          map[net.Conn]struct{}
	clients        map[netip.AddrPort]*net.UDPConn
	lostPackets    int
	busyUntil      time.Time // when the packets so far have been sent at Conditions.Rate
}

// Listen returns a relay to target that listens on address, with TCP and UDP on the same port. It
// forwards nothing until Run is called.
func Listen(address, target string, conditions Conditions) (*Relay, error) {
	r := &Relay{
		target:         target,
		conditions:     conditions,
		rng:            rand.New(rand.NewPCG(conditions.Seed, 0)),
		conns:          make(map[net.Conn]struct{}),
		clients:        make(map[netip.AddrPort]*net.UDPConn),
		partitionEnded: make(chan struct{}),
	}
	var err error
	for range 20 { // a port that is free for TCP may be in use for UDP
		var l net.Listener
		if l, err = net.Listen("tcp", address); err != nil {
			continue
		}
		var p net.PacketConn
		if p, err = net.ListenPacket("udp", l.Addr().String()); err != nil {
			l.Close()
			continue
		}
		r.tcp, r.udp = l.(*net.TCPListener), p.(*net.UDPConn)
		return r, nil
	}
	return nil, fmt.Errorf("relay: %w", err)
}

// Address returns the relay's listening address.
func (r *Relay) Address() string { return r.tcp.Addr().String() }

// Partition silently blocks traffic in both directions. TCP connections stay open and new ones are
// accepted, but no data is forwarded. UDP packets are dropped. If addresses are given, only clients
// with those addresses are blocked.
func (r *Relay) Partition(from ...netip.Addr) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isPartitioned = func(client netip.Addr) bool {
		return len(from) == 0 || slices.Contains(from, client)
	}
}

// Heal ends a partition. TCP data that was held back is delivered.
func (r *Relay) Heal() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isPartitioned = nil
	close(r.partitionEnded)
	r.partitionEnded = make(chan struct{})
}

// Reset aborts all TCP connections with a reset to both ends.
func (r *Relay) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for c := range r.conns {
		if t, ok := c.(*net.TCPConn); ok {
			t.SetLinger(0)
		}
		c.Close()
	}
}

// Lost returns the number of dropped UDP packets, including those dropped by a partition.
func (r *Relay) Lost() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.lostPackets
}

// Run forwards traffic until ctx is done. It then closes all sockets and waits for its goroutines to
// exit.
func (r *Relay) Run(ctx context.Context) error {
	var running sync.WaitGroup
	stop := context.AfterFunc(ctx, func() {
		r.tcp.Close()
		r.udp.Close()
		r.mu.Lock()
		defer r.mu.Unlock()
		for c := range r.conns {
			c.Close()
		}
		for _, c := range r.clients {
			c.Close()
		}
	})
	defer stop()
	running.Go(func() { r.serveUDP(ctx, &running) })
	for {
		c, err := r.tcp.AcceptTCP()
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
				continue
			}
			break
		}
		running.Go(func() { r.serveConn(ctx, c) })
	}
	running.Wait()
	return nil
}

// sampleConditions returns the delay, loss and partition state for one packet or chunk to or from
// client. healed is closed by the next call of Heal.
func (r *Relay) sampleConditions(client netip.Addr) (wait time.Duration, lost, blocked bool, healed <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait = r.conditions.Delay
	if r.conditions.Jitter > 0 {
		wait += time.Duration(r.rng.Int64N(int64(r.conditions.Jitter)))
	}
	lost = r.conditions.Loss > 0 && r.rng.Float64() < r.conditions.Loss
	blocked = r.isPartitioned != nil && r.isPartitioned(client)
	return wait, lost, blocked, r.partitionEnded
}

func (r *Relay) track(c net.Conn) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.conns) >= 2*sessionsMax {
		return false
	}
	r.conns[c] = struct{}{}
	return true
}

func (r *Relay) closeAndUntrack(c net.Conn) {
	c.Close()
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.conns, c)
}

// serveConn forwards one TCP connection in both directions.
func (r *Relay) serveConn(ctx context.Context, client *net.TCPConn) {
	if !r.track(client) {
		client.Close()
		return
	}
	defer r.closeAndUntrack(client)
	from := client.RemoteAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	if !r.waitForHeal(ctx, from) {
		return
	}
	up, err := new(net.Dialer).DialContext(ctx, "tcp", r.target)
	if err != nil || !r.track(up) {
		client.SetLinger(0)
		return
	}
	defer r.closeAndUntrack(up)
	var both sync.WaitGroup
	both.Go(func() { r.pipe(ctx, from, client, up.(*net.TCPConn)) })
	both.Go(func() { r.pipe(ctx, from, up.(*net.TCPConn), client) })
	both.Wait()
}

// waitForHeal blocks while the client is partitioned. It returns false if ctx is done.
func (r *Relay) waitForHeal(ctx context.Context, from netip.Addr) bool {
	for {
		_, _, blocked, healed := r.sampleConditions(from)
		if !blocked {
			return ctx.Err() == nil
		}
		select {
		case <-healed:
		case <-ctx.Done():
			return false
		}
	}
}

// chunk is TCP data that waits to be written at its due time.
type chunk struct {
	data []byte
	due  time.Time
}

// pipe copies one direction of a TCP connection, with the simulated delay.
func (r *Relay) pipe(ctx context.Context, client netip.Addr, from, to *net.TCPConn) {
	chunks := make(chan chunk, queueMax/64)
	var writer sync.WaitGroup
	broken := make(chan struct{})
	writer.Go(func() {
		defer close(broken)
		for p := range chunks {
			if !sleepUntil(ctx, p.due) || !r.waitForHeal(ctx, client) {
				break
			}
			if _, err := to.Write(p.data); err != nil {
				from.SetLinger(0)
				from.Close()
				return
			}
		}
		to.CloseWrite()
	})
	for {
		buf := make([]byte, chunkMax)
		n, err := from.Read(buf)
		if n > 0 {
			wait, lost, _, _ := r.sampleConditions(client)
			if lost {
				wait *= 3 // a retransmission adds one round trip
			}
			select {
			case chunks <- chunk{buf[:n], time.Now().Add(wait)}:
			case <-broken:
				err = io.ErrClosedPipe
			case <-ctx.Done():
				err = ctx.Err()
			}
		}
		if err != nil {
			if _, ok := errors.AsType[*net.OpError](err); ok {
				to.SetLinger(0)
				to.Close()
			}
			break
		}
	}
	close(chunks)
	writer.Wait()
}

// sleepUntil waits until due. It returns false if ctx is done.
func sleepUntil(ctx context.Context, due time.Time) bool {
	wait := time.Until(due)
	if wait <= 0 {
		return ctx.Err() == nil
	}
	timer := time.NewTimer(wait)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// serveUDP forwards the clients' UDP packets to the target.
func (r *Relay) serveUDP(ctx context.Context, running *sync.WaitGroup) {
	queue := startDelayQueue(ctx, running)
	buf := make([]byte, packetMax)
	for {
		n, from, err := r.udp.ReadFromUDPAddrPort(buf)
		if err != nil {
			if ctx.Err() == nil && !errors.Is(err, net.ErrClosed) {
				continue
			}
			return
		}
		from = netip.AddrPortFrom(from.Addr().Unmap(), from.Port())
		up := r.upstreamSocket(ctx, from, queue, running)
		if up == nil {
			continue
		}
		r.forwardPacket(queue, from.Addr(), buf[:n], func(b []byte) { up.Write(b) })
	}
}

// upstreamSocket returns a client's socket to the target. On first use, it opens the socket and starts
// forwarding the replies. It returns nil if the packet must be dropped.
func (r *Relay) upstreamSocket(ctx context.Context, from netip.AddrPort, queue *delayQueue, running *sync.WaitGroup) *net.UDPConn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if up := r.clients[from]; up != nil {
		return up
	}
	if len(r.clients) >= sessionsMax || ctx.Err() != nil {
		r.lostPackets++
		return nil
	}
	c, err := net.Dial("udp", r.target)
	if err != nil {
		r.lostPackets++
		return nil
	}
	up := c.(*net.UDPConn)
	r.clients[from] = up
	running.Go(func() {
		defer func() {
			up.Close()
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.clients, from)
		}()
		buf := make([]byte, packetMax)
		for {
			up.SetReadDeadline(time.Now().Add(udpIdleTimeout))
			n, err := up.Read(buf)
			var timeout net.Error
			if errors.As(err, &timeout) && timeout.Timeout() || errors.Is(err, net.ErrClosed) {
				return
			}
			if err != nil { // the target's port is closed for now
				if ctx.Err() != nil {
					return
				}
				continue
			}
			r.forwardPacket(queue, from.Addr(), buf[:n], func(b []byte) { r.udp.WriteToUDPAddrPort(b, from) })
		}
	})
	return up
}

// forwardPacket delivers a UDP packet after the simulated delay, or drops it.
func (r *Relay) forwardPacket(queue *delayQueue, client netip.Addr, packet []byte, deliver func([]byte)) {
	wait, lost, blocked, _ := r.sampleConditions(client)
	queued, fits := r.reserveRate(len(packet))
	if fits && !lost && !blocked && queue.send(queued+wait, append([]byte(nil), packet...), deliver) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lostPackets++
}

// reserveRate returns how long Conditions.Rate delays a packet of this size, or false if it must be dropped.
func (r *Relay) reserveRate(size int) (wait time.Duration, fits bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.conditions.Rate == 0 {
		return 0, true
	}
	now := time.Now()
	wait = max(r.busyUntil.Sub(now), 0)
	if wait > rateWaitMax {
		return 0, false
	}
	wait += time.Duration(size) * time.Second / time.Duration(r.conditions.Rate)
	r.busyUntil = now.Add(wait)
	return wait, true
}
