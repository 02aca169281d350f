package cluster

// transport.go multiplexes the node's cluster port. UDP belongs to memberlist. A TCP connection is
// routed by its first byte: 22 starts a TLS handshake from a peer, and anything else goes to
// memberlist. Unauthenticated connections are limited in number and duration.

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"

	"edgecdn/internal/listen"
)

const (
	unauthenticatedConnsMax = 128     // concurrent inbound connections that are not authenticated
	gossipStreamBytes       = 1 << 20 // read limit for an inbound memberlist connection
	firstByteTimeout        = 5 * time.Second
	packetBytesMax          = 64 << 10         // UDP
	packetQueueSize         = 256              // packets waiting for memberlist
	tlsHandshakeByte        = 22               // RFC 8446 5.1
	gossipConnTimeout       = 30 * time.Second // initial deadline of an inbound memberlist connection
)

// network abstracts sockets and DNS, so that tests can run in memory.
type network interface {
	listen(address string) (net.Listener, net.PacketConn, error)
	dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error)
	lookup(ctx context.Context, host string) ([]netip.Addr, error)
}

// sockets implements network with real sockets.
type sockets struct{ registry *listen.Sockets }

func (s sockets) listen(address string) (l net.Listener, p net.PacketConn, err error) {
	bindTCP := func() (net.Listener, error) { return net.Listen("tcp", address) }
	bindUDP := func() (net.PacketConn, error) { return net.ListenPacket("udp", withBoundPort(address, l.Addr())) }
	for range 10 { // with port 0, the port chosen for TCP may be taken for UDP
		if l, err = s.registry.Listen(listen.TCP(socketOwner, address), bindTCP); err != nil {
			return nil, nil, err
		}
		if p, err = s.registry.ListenPacket(listen.UDP(socketOwner, address), bindUDP); err == nil {
			return l, p, nil
		}
		l.Close()
	}
	return nil, nil, err
}

// withBoundPort returns address with its port replaced by the port of got.
func withBoundPort(address string, got net.Addr) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return net.JoinHostPort(host, strconv.Itoa(int(addressOf(got).Port())))
}

func (s sockets) dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{}
	// Dial from the listen address, if there is one, so that firewalls recognise this node. An address
	// of the other IP family would fail.
	if from.IsValid() && !from.IsUnspecified() && from.Is4() == to.Addr().Is4() {
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
	}
	return s.registry.Dialer(&d)(ctx, "tcp", to.String())
}

func (sockets) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// addressOf converts a net.Addr to a netip.AddrPort.
func addressOf(a net.Addr) netip.AddrPort {
	var ap netip.AddrPort
	switch a := a.(type) {
	case *net.TCPAddr:
		ap = a.AddrPort()
	case *net.UDPAddr:
		ap = a.AddrPort()
	default:
		ap, _ = netip.ParseAddrPort(a.String())
	}
	return netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
}

// transport implements memberlist.Transport, and accepts TLS connections from peers.
type transport struct {
	network        network
	listener       net.Listener
	packetConn     net.PacketConn
	local          netip.Addr // the listen IP; unspecified for all interfaces
	advertisedAddr netip.AddrPort
	stats          *Stats
	acceptTLS      func(*transportConn) // handles a connection that begins with a TLS handshake

	packets              chan *memberlist.Packet
	streams              chan net.Conn
	unauthenticatedConns atomic.Int64
	handedOver           atomic.Bool
	ctx                  context.Context // cancelled by Shutdown
	cancel               context.CancelFunc

	mu     sync.Mutex
	closed bool
	conns  map[*transportConn]struct{}
}

func newTransport(n network, listen string, stats *Stats) (*transport, error) {
	l, p, err := n.listen(listen)
	if err != nil {
		return nil, fmt.Errorf("cluster: listen: %w", err)
	}
	ctx, end := context.WithCancel(context.Background())
	return &transport{
		ctx: ctx, cancel: end, network: n, listener: l, packetConn: p, local: addressOf(l.Addr()).Addr(), stats: stats,
		packets: make(chan *memberlist.Packet, packetQueueSize),
		streams: make(chan net.Conn),
		conns:   make(map[*transportConn]struct{}),
	}, nil
}

// FinalAdvertiseAddr implements memberlist.Transport.
func (d *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return d.advertisedAddr.Addr().AsSlice(), int(d.advertisedAddr.Port()), nil
}

// PacketCh implements memberlist.Transport.
func (d *transport) PacketCh() <-chan *memberlist.Packet { return d.packets }

// StreamCh implements memberlist.Transport.
func (d *transport) StreamCh() <-chan net.Conn { return d.streams }

// WriteTo implements memberlist.Transport.
func (d *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return d.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress implements memberlist.NodeAwareTransport.
func (d *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, err
	}
	d.stats.PacketsSent.Add(1)
	_, err = d.packetConn.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

// DialTimeout implements memberlist.Transport.
func (d *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return d.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (d *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(d.ctx, timeout)
	defer cancel()
	c, err := d.network.dial(ctx, d.local, to)
	if err != nil {
		return nil, err
	}
	return d.track(c, nil, func() {})
}

// Shutdown implements memberlist.Transport. It also closes all tracked connections, except those used
// for calls after a handover.
func (d *transport) Shutdown() error {
	d.mu.Lock()
	closed := d.closed
	d.closed = true
	open := slices.Collect(maps.Keys(d.conns))
	d.mu.Unlock()
	if closed {
		return nil
	}
	d.cancel()
	err := errors.Join(d.listener.Close(), d.packetConn.Close())
	for _, c := range open { // outside the lock, because Close takes it
		if !d.handedOver.Load() || !c.usedForCalls.Load() {
			c.Close()
		}
	}
	return err
}

// setTLSHandler sets the handler for inbound TLS connections. It must be called before run.
func (d *transport) setTLSHandler(accept func(*transportConn)) { d.acceptTLS = accept }

// run accepts connections and reads packets until Shutdown.
func (d *transport) run() {
	var running sync.WaitGroup
	running.Go(d.readPackets)
	for {
		c, err := d.listener.Accept()
		if err != nil {
			if d.shouldStop(err) {
				break
			}
			continue
		}
		if d.unauthenticatedConns.Add(1) > unauthenticatedConnsMax {
			d.unauthenticatedConns.Add(-1)
			d.stats.ConnectionsRefused.Add(1)
			c.Close()
			continue
		}
		running.Go(func() { d.dispatch(c) })
	}
	running.Wait()
}

// shouldStop reports whether a socket error means that the transport has shut down. For other errors,
// such as too many open files, it pauses briefly before the retry.
func (d *transport) shouldStop(err error) bool {
	if errors.Is(err, net.ErrClosed) {
		return true
	}
	timer := time.NewTimer(50 * time.Millisecond)
	defer timer.Stop()
	select {
	case <-d.ctx.Done():
		return true
	case <-timer.C:
		return false
	}
}

func (d *transport) readPackets() {
	buf := make([]byte, packetBytesMax)
	for {
		n, from, err := d.packetConn.ReadFrom(buf)
		if err != nil {
			if d.shouldStop(err) {
				return
			}
			continue
		}
		d.stats.PacketsReceived.Add(1)
		if n == 0 {
			continue
		}
		p := &memberlist.Packet{Buf: append([]byte(nil), buf[:n]...), From: from, Timestamp: time.Now()}
		select {
		case d.packets <- p:
		case <-d.ctx.Done():
			return
		}
	}
}

// dispatch reads the first byte of a connection, and passes the connection to acceptTLS or to
// memberlist.
func (d *transport) dispatch(c net.Conn) {
	identified := sync.OnceFunc(func() { d.unauthenticatedConns.Add(-1) })
	first := make([]byte, 1)
	c.SetReadDeadline(time.Now().Add(firstByteTimeout))
	tracked, err := d.track(c, first, identified)
	if err != nil {
		identified()
		return
	}
	if _, err := c.Read(first); err != nil {
		tracked.Close()
		return
	}
	c.SetReadDeadline(time.Time{})
	if first[0] == tlsHandshakeByte {
		d.acceptTLS(tracked)
		return
	}
	tracked.readLimit = gossipStreamBytes
	tracked.SetDeadline(time.Now().Add(gossipConnTimeout))
	select {
	case d.streams <- tracked:
	case <-d.ctx.Done():
		tracked.Close()
	}
}

// track registers a connection, so that Shutdown closes it.
func (d *transport) track(c net.Conn, first []byte, identified func()) (*transportConn, error) {
	k := &transportConn{Conn: c, transport: d, peekedByte: first, releaseUnauthenticatedSlot: identified}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		c.Close()
		return nil, net.ErrClosed
	}
	d.conns[k] = struct{}{}
	return k, nil
}

// transportConn is a tracked connection. It replays the first byte if dispatch has read it.
type transportConn struct {
	net.Conn
	transport                  *transport
	peekedByte                 []byte
	readLimit                  int64 // maximum bytes to read; 0 for no limit
	bytesRead                  int64
	usedForCalls               atomic.Bool // it belongs to a Conn
	releaseUnauthenticatedSlot func()      // called on authentication or Close
}

// Read returns the replayed first byte, and then reads from the connection, up to the limit.
func (c *transportConn) Read(b []byte) (int, error) {
	if len(c.peekedByte) > 0 && len(b) > 0 {
		n := copy(b, c.peekedByte)
		c.peekedByte = c.peekedByte[n:]
		return n, nil
	}
	if c.readLimit > 0 && c.bytesRead > c.readLimit {
		return 0, fmt.Errorf("cluster: a gossip connection exceeded %d bytes", c.readLimit)
	}
	n, err := c.Conn.Read(b)
	c.bytesRead += int64(n)
	return n, err
}

// Close closes the connection. It may be called more than once.
func (c *transportConn) Close() error {
	c.releaseUnauthenticatedSlot()
	c.transport.mu.Lock()
	delete(c.transport.conns, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}
