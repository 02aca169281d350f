package cluster

// The node's one port. UDP is memberlist's. A TCP connection says with its first
// byte what it is: 22 begins a TLS handshake and is a peer's stream, all else is
// memberlist's. Connections that have not shown who they are are few and on time.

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
	unidentifiedMax   = 128              // connections of which we do not know yet whose they are
	gossipStreamBytes = 1 << 20          // that memberlist reads from one of its own
	firstByteTimeout  = 5 * time.Second  // for the first byte
	packetBytesMax    = 64 << 10         // UDP
	packetsQueued     = 256              // read and not yet taken by memberlist
	tlsHandshakeByte  = 22               // RFC 8446 5.1
	gossipConnTimeout = 30 * time.Second // of one of memberlist's connections, whatever it sets itself
)

// network is what the cluster asks of the machine; tests have one in memory.
type network interface {
	listen(address string) (net.Listener, net.PacketConn, error)
	dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error)
	lookup(ctx context.Context, host string) ([]netip.Addr, error)
}

// sockets is the machine's network.
type sockets struct{ registry *listen.Sockets }

func (s sockets) listen(address string) (l net.Listener, p net.PacketConn, err error) {
	bindTCP := func() (net.Listener, error) { return net.Listen("tcp", address) }
	bindUDP := func() (net.PacketConn, error) { return net.ListenPacket("udp", withBoundPort(address, l.Addr())) }
	for range 10 { // port 0: one that is free for TCP need not be for UDP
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

// listenAgain is the address with the port that was given for 0.
func withBoundPort(address string, got net.Addr) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address
	}
	return net.JoinHostPort(host, strconv.Itoa(int(addressOf(got).Port())))
}

func (sockets) dial(ctx context.Context, from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	d := net.Dialer{}
	// From the address that we listen on, where there is one, so that firewalls know
	// us; one of the other family would fail.
	if from.IsValid() && !from.IsUnspecified() && from.Is4() == to.Addr().Is4() {
		d.LocalAddr = &net.TCPAddr{IP: from.AsSlice()}
	}
	return d.DialContext(ctx, "tcp", to.String())
}

func (sockets) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// addressOf reads an address of the net package.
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

// transport is memberlist's Transport, and accepts the streams of peers.
type transport struct {
	network   network
	listener  net.Listener
	packet    net.PacketConn
	local     netip.Addr // that we listen on; unspecified for all
	advertise netip.AddrPort
	stats     *Stats
	acceptTLS func(*transportConn) // takes a connection that begins with a TLS handshake

	packets      chan *memberlist.Packet
	streams      chan net.Conn
	unidentified atomic.Int64
	handedOver   atomic.Bool
	ctx          context.Context // ended by Shutdown
	cancel       context.CancelFunc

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
		ctx: ctx, cancel: end, network: n, listener: l, packet: p, local: addressOf(l.Addr()).Addr(), stats: stats,
		packets: make(chan *memberlist.Packet, packetsQueued),
		streams: make(chan net.Conn),
		conns:   make(map[*transportConn]struct{}),
	}, nil
}

// FinalAdvertiseAddr is of memberlist.Transport.
func (d *transport) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return d.advertise.Addr().AsSlice(), int(d.advertise.Port()), nil
}

// PacketCh is of memberlist.Transport.
func (d *transport) PacketCh() <-chan *memberlist.Packet { return d.packets }

// StreamCh is of memberlist.Transport.
func (d *transport) StreamCh() <-chan net.Conn { return d.streams }

// WriteTo is of memberlist.Transport.
func (d *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return d.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress is of memberlist.NodeAwareTransport.
func (d *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, err
	}
	d.stats.PacketsSent.Add(1)
	_, err = d.packet.WriteTo(b, net.UDPAddrFromAddrPort(to))
	return time.Now(), err
}

// DialTimeout is of memberlist.Transport.
func (d *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return d.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout is of memberlist.NodeAwareTransport.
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

// Shutdown is of memberlist.Transport: it ends all accepted connections, too.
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
	err := errors.Join(d.listener.Close(), d.packet.Close())
	for _, c := range open { // without the lock, which their Close takes
		if !d.handedOver.Load() || !c.forCalls.Load() {
			c.Close()
		}
	}
	return err
}

// begin says who takes peers' streams, before run.
func (d *transport) setTLSHandler(accept func(*transportConn)) { d.acceptTLS = accept }

// run lets in until Shutdown.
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
		if d.unidentified.Add(1) > unidentifiedMax {
			d.unidentified.Add(-1)
			d.stats.ConnectionsRefused.Add(1)
			c.Close()
			continue
		}
		running.Go(func() { d.dispatch(c) })
	}
	running.Wait()
}

// over waits a moment after an error that may pass, such as too many open files.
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
		n, from, err := d.packet.ReadFrom(buf)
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

// sort looks at the first byte of a connection and gives it to whom it is for.
func (d *transport) dispatch(c net.Conn) {
	identified := sync.OnceFunc(func() { d.unidentified.Add(-1) })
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
	tracked.limit = gossipStreamBytes
	tracked.SetDeadline(time.Now().Add(gossipConnTimeout))
	select {
	case d.streams <- tracked:
	case <-d.ctx.Done():
		tracked.Close()
	}
}

// keep makes sure that Shutdown closes a connection.
func (d *transport) track(c net.Conn, first []byte, identified func()) (*transportConn, error) {
	k := &transportConn{Conn: c, transport: d, first: first, markIdentified: identified}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.closed {
		c.Close()
		return nil, net.ErrClosed
	}
	d.conns[k] = struct{}{}
	return k, nil
}

// transportConn is a connection whose first byte has been looked at.
type transportConn struct {
	net.Conn
	transport      *transport
	first          []byte
	limit          int64 // bytes that may be read; 0: any number
	read           int64
	forCalls       atomic.Bool // it belongs to a Conn
	markIdentified func()      // when it has shown who it is, or closed
}

// Read gives the first byte back.
func (c *transportConn) Read(b []byte) (int, error) {
	if len(c.first) > 0 && len(b) > 0 {
		n := copy(b, c.first)
		c.first = c.first[n:]
		return n, nil
	}
	if c.limit > 0 && c.read > c.limit {
		return 0, fmt.Errorf("cluster: a gossip connection exceeded %d bytes", c.limit)
	}
	n, err := c.Conn.Read(b)
	c.read += int64(n)
	return n, err
}

// Close closes it, once or more.
func (c *transportConn) Close() error {
	c.markIdentified()
	c.transport.mu.Lock()
	delete(c.transport.conns, c)
	c.transport.mu.Unlock()
	return c.Conn.Close()
}
