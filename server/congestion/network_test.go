package congestion

// network_test.go runs real quic-go connections over a simulated bottleneck, in simulated time.

import (
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"log/slog"
	"math/big"
	"math/rand/v2"
	"net"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/testutils/simnet"

	"edgecdn/internal/testlevel"
)

const ms = time.Millisecond

// A simulation passes each packet from goroutine to goroutine, so additional processors would only
// spin.
func TestMain(m *testing.M) {
	if !testlevel.Race {
		runtime.GOMAXPROCS(1)
	}
	debug.SetGCPercent(400) // the heap is a few megabytes
	m.Run()
}

// path describes the direction from the server to the client. The reverse direction has the same rate,
// delay and loss.
type path struct {
	rtt, queue       time.Duration
	mbits            float64
	loss             float64
	lossBurst        float64       // the mean number of packets that are lost in a row
	policerMbits     float64       // rate of a 100 kB token bucket that drops excess packets
	jitter           time.Duration // packets are held, in order, for up to this long, as on a radio link
	reorder          float64       // the fraction of packets that are delayed by reorderBy
	reorderBy        time.Duration
	ecnMarkThreshold time.Duration // packets that queue longer get ECN's congestion mark
	varyRate         bool          // the rate changes between 25 and 100 % every 2 s
	mtu              int           // larger IP packets vanish; 0 for no limit
}

// These are the values of quic-go's private ECN type.
const ecnCapable, ecnCongested = 3, 4

type delivery struct {
	at     time.Time
	packet simnet.Packet
	to     simnet.PacketReceiver
}

// linkStats counts packets.
type linkStats struct {
	offered, dropped, marked int // dropped excludes random loss
	totalQueueDelay          time.Duration
}

func (s linkStats) droppedShare() float64    { return float64(s.dropped) / float64(s.offered) }
func (s linkStats) meanQueue() time.Duration { return s.totalQueueDelay / time.Duration(s.offered) }

// link is one direction of a path, shared by all connections.
type link struct {
	mu sync.Mutex
	path
	linkStats
	random                                                      *rand.Rand
	start, busyUntil, jitterHoldUntil, lastRefill, lossBurstEnd time.Time
	tokens                                                      float64
	inLossBurst                                                 bool
	inFlight                                                    []delivery // sorted by arrival time
	timer                                                       *time.Timer
}

func newLink(p path, seed, stream uint64) *link {
	return &link{path: p, random: rand.New(rand.NewPCG(seed, stream)), start: time.Now(), timer: time.NewTimer(time.Hour)}
}

func (l *link) stats() linkStats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.linkStats
}

func (l *link) change(edit func(*path)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	edit(&l.path)
}

// enqueue passes a packet through the policer and the queue, and returns when it leaves them.
func (l *link) enqueue(p *simnet.Packet) (leaves time.Time, ok bool) {
	now, size, mbits := time.Now(), float64(len(p.Data)+28), l.mbits
	if l.policerMbits > 0 {
		l.tokens, l.lastRefill = min(l.tokens+now.Sub(l.lastRefill).Seconds()*l.policerMbits*125e3, 100e3), now
		if l.tokens < size {
			return now, false
		}
		l.tokens -= size
	}
	wait := max(l.busyUntil.Sub(now), 0)
	if wait > l.queue {
		return now, false
	}
	if l.ecnMarkThreshold > 0 && wait > l.ecnMarkThreshold && p.ECN == ecnCapable {
		p.ECN = ecnCongested
		l.marked++
	}
	if l.varyRate {
		mbits *= []float64{1, 0.25, 1, 0.5}[now.Add(wait).Sub(l.start)/(2*time.Second)%4]
	}
	l.totalQueueDelay += wait
	l.busyUntil = now.Add(wait + time.Duration(size*8/mbits*1e3))
	return l.busyUntil, true
}

func (l *link) transmit(p simnet.Packet, to simnet.PacketReceiver) {
	l.mu.Lock()
	defer l.mu.Unlock()
	// Every packet draws the same three random numbers, so that all controllers see the same losses.
	lose, hold, overtake := l.random.Float64(), l.random.Float64(), l.random.Float64()
	l.offered++
	if l.mtu > 0 && len(p.Data)+28 > l.mtu {
		return
	}
	at, ok := l.enqueue(&p)
	if !ok {
		l.dropped++
		return
	}
	if run := max(l.lossBurst, 1); l.inLossBurst && run > 1 && at.Before(l.lossBurstEnd) {
		l.inLossBurst = lose >= 1/run
	} else {
		// A loss burst also has a time limit. Otherwise it would drop every retransmission until the
		// idle timeout.
		l.inLossBurst, l.lossBurstEnd = lose < l.loss/run, at.Add(200*ms)
	}
	if l.inLossBurst && l.offered > 4 { // spare the handshake, whose loss costs every controller the same
		return
	}
	if l.jitterHoldUntil.Before(at) {
		l.jitterHoldUntil = at.Add(scale(l.jitter, hold))
	}
	at = l.jitterHoldUntil.Add(l.rtt / 2)
	if overtake < l.reorder {
		at = at.Add(l.reorderBy)
	}
	i := len(l.inFlight)
	for i > 0 && l.inFlight[i-1].at.After(at) {
		i--
	}
	if l.inFlight = slices.Insert(l.inFlight, i, delivery{at, p, to}); i == 0 {
		l.timer.Reset(time.Until(at))
	}
}

func (l *link) deliver(done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		case <-l.timer.C:
		}
		for d, ok := l.popArrivedPacket(); ok; d, ok = l.popArrivedPacket() {
			d.to.RecvPacket(d.packet)
		}
	}
}

func (l *link) popArrivedPacket() (d delivery, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.inFlight) == 0 {
		return d, false
	}
	if wait := time.Until(l.inFlight[0].at); wait > 0 {
		l.timer.Reset(wait)
		return d, false
	}
	d, l.inFlight = l.inFlight[0], l.inFlight[1:]
	return d, true
}

// network is one bottleneck shared by any number of servers and their clients.
type network struct {
	t        *testing.T
	down, up *link
	closers  []io.Closer
}

func simulate(t *testing.T, p path, seed uint64, run func(*network)) {
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now.Round(0))) // a synctest bubble starts in 2000, when quic-go's timestamps are negative
		back := path{rtt: p.rtt, queue: max(p.queue, 50*ms), mbits: p.mbits, loss: p.loss, lossBurst: p.lossBurst}
		n, done := &network{t: t, down: newLink(p, seed, 0), up: newLink(back, seed, 1)}, make(chan struct{})
		go n.down.deliver(done)
		go n.up.deliver(done)
		defer func() {
			for _, c := range n.closers {
				_ = c.Close()
			}
			close(done)
			time.Sleep(time.Minute) // let quic-go's timers expire
		}()
		run(n)
	})
}

var serverAddress = &net.UDPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 443}

// session is a server and its one client, which is behind a NAT.
type session struct {
	*network
	server, client simnet.PacketReceiver
	natPort        atomic.Int32
	conn           *quic.Conn
	received       atomic.Int64
}

func (s *session) AddNode(address net.Addr, r simnet.PacketReceiver) {
	if address == serverAddress {
		s.server = r
	} else {
		s.client = r
	}
}

func (s *session) SendPacket(p simnet.Packet) error {
	port := 1024 + int(s.natPort.Load())
	if p.From != serverAddress {
		p.From = &net.UDPAddr{IP: net.IPv4(192, 0, 2, 2), Port: port}
		s.up.transmit(p, s.server)
	} else if p.To.(*net.UDPAddr).Port == port {
		s.down.transmit(p, s.client)
	}
	return nil
}

var serverTLS = sync.OnceValue(func() *tls.Config {
	public, key, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, _ := x509.CreateCertificate(nil, template, template, public, key)
	return &tls.Config{NextProtos: []string{"test"}, Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}}
})

// controllerFactory creates a server's controller. nil selects quic-go's Reno.
type controllerFactory func(*testing.T, *quic.Conn) controller

var withReno controllerFactory

func withBBR(t *testing.T, c *quic.Conn) controller { return &spinCheck{controller: newBBR(c), t: t} }

func (n *network) connect(with controllerFactory) *session {
	selector := &Selector{UseBBR: func() bool { return with != nil }, Stats: new(Stats), Log: slog.Default()}
	s := n.connectTo(func(t *quic.Transport) (*quic.EarlyListener, error) {
		return selector.listen(t, serverTLS(), &quic.Config{InitialPacketSize: InitialPacketSize}, hook{quicGoFields, adapt, func(c *quic.Conn) controller { return with(n.t, c) }})
	})
	if selector.Stats.Fallback.Load() > 0 {
		n.t.Fatal("the controller was not attached")
	}
	return s
}

func (n *network) connectTo(listen func(*quic.Transport) (*quic.EarlyListener, error)) *session {
	s, listener, dial := n.listen(listen)
	go serve(listener)
	var err error
	if s.conn, err = dial(); err != nil {
		n.t.Fatal(err)
	}
	return s
}

// listen starts a server, and returns a function that connects to it.
func (n *network) listen(listen func(*quic.Transport) (*quic.EarlyListener, error)) (*session, *quic.EarlyListener, func() (*quic.Conn, error)) {
	s := &session{network: n}
	server := &quic.Transport{
		Conn:        simnet.NewBlockingSimConn(serverAddress, s),
		ConnContext: func(ctx context.Context, _ *quic.ClientInfo) (context.Context, error) { return ctx, nil },
	}
	client := &quic.Transport{Conn: simnet.NewBlockingSimConn(&net.UDPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 1}, s)}
	n.closers = append(n.closers, client, server, client.Conn, server.Conn)
	listener, err := listen(server)
	if err != nil {
		n.t.Fatal(err)
	}
	return s, listener, func() (*quic.Conn, error) {
		return client.Dial(context.Background(), serverAddress,
			&tls.Config{InsecureSkipVerify: true, NextProtos: []string{"test"}, CurvePreferences: []tls.CurveID{tls.X25519}},
			&quic.Config{InitialStreamReceiveWindow: 6 << 20, InitialConnectionReceiveWindow: 15 << 20, KeepAlivePeriod: 10 * time.Second}) // Chromium's windows
	}
}

var zeros [64 << 10]byte

// serve responds to each stream with the number of bytes that the client requests.
func serve(listener *quic.EarlyListener) {
	conn, err := listener.Accept(context.Background())
	for err == nil {
		var stream *quic.Stream
		if stream, err = conn.AcceptStream(context.Background()); err != nil {
			return
		}
		go func() {
			defer stream.Close()
			var size int64
			for err := binary.Read(stream, binary.BigEndian, &size); size > 0 && err == nil; size -= int64(len(zeros)) {
				_, err = stream.Write(zeros[:min(size, int64(len(zeros)))])
			}
		}()
	}
}

func (s *session) Write(b []byte) (int, error) {
	s.received.Add(int64(len(b)))
	return len(b), nil
}

func (s *session) request(size int64) (int64, error) {
	stream, err := s.conn.OpenStream()
	if err != nil {
		return 0, err
	}
	if err := binary.Write(stream, binary.BigEndian, size); err != nil {
		return 0, err
	}
	_ = stream.Close()
	_ = stream.SetReadDeadline(time.Now().Add(10 * time.Minute))
	return io.Copy(s, stream)
}

// download returns how long a response takes.
func (s *session) download(size int64) time.Duration {
	began := time.Now()
	if n, err := s.request(size); n != size || err != nil {
		s.t.Errorf("the transfer stalled after %d of %d bytes: %v", n, size, err)
	}
	return time.Since(began)
}

// spinCheck fails a test if the pacer wakes its connection again and again without letting it send.
type spinCheck struct {
	controller
	t                  *testing.T
	now                time.Duration
	shortDeadlineCount int // consecutive deadlines of less than 10 µs
}

func (s *spinCheck) sent(now time.Duration, number, size int64) {
	s.shortDeadlineCount = 0
	s.controller.sent(now, number, size)
}

func (s *spinCheck) pacingAllows(now time.Duration) bool {
	s.now = now
	return s.controller.pacingAllows(now)
}

func (s *spinCheck) nextSendTime() time.Duration {
	next := s.controller.nextSendTime()
	if next-s.now < 10*time.Microsecond {
		s.shortDeadlineCount++
	}
	if next <= s.now || s.shortDeadlineCount > 100 {
		s.t.Errorf("the connection spins: its next deadline is in %v", next-s.now)
		return s.now + time.Second
	}
	return next
}
