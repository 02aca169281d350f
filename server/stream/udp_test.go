package stream

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
)

// peer is a UDP socket that a test drives, as a client or as an endpoint.
type peer struct {
	*net.UDPConn
	t       *testing.T
	address string
}

func newPeer(t *testing.T) *peer { return peerAt(t, anyPort[0]) }

func peerAt(t *testing.T, address string) *peer {
	c := must(net.ListenPacket("udp", address)).(*net.UDPConn)
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	return &peer{c, t, c.LocalAddr().String()}
}

func (p *peer) send(to string, payloads ...string) {
	for _, payload := range payloads {
		must(p.WriteToUDPAddrPort([]byte(payload), netip.MustParseAddrPort(to)))
	}
}

// expect reads these datagrams and returns the sender of the last.
func (p *peer) expect(payloads ...string) (from string) {
	p.t.Helper()
	b := make([]byte, messageBytes)
	for _, want := range payloads {
		n, sender, err := p.ReadFrom(b)
		if err != nil || string(b[:n]) != want {
			p.t.Fatalf("got %d bytes %.40q, %v; want %d bytes %.40q", n, b[:max(n, 0)], err, len(want), want)
		}
		from = sender.String()
	}
	return from
}

// count counts the datagrams that arrive from now on.
func (p *peer) count() *atomic.Uint64 {
	n := new(atomic.Uint64)
	go func() {
		for b := make([]byte, 1); ; n.Add(1) {
			if _, _, err := p.ReadFrom(b); err != nil {
				return
			}
		}
	}()
	return n
}

// withWorkersPaused blocks the workers while do runs, so that its datagrams arrive as one batch.
func (f *fixture) withWorkersPaused(do func(workers []*udpWorker)) {
	for _, l := range f.listeners {
		workers := l.(*udpListener).workers
		for _, w := range workers {
			w.mu.Lock()
			defer w.mu.Unlock()
		}
		do(workers)
	}
}

func TestDatagramsKeepOrderAndBoundaries(t *testing.T) {
	client, server := newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(server.address)})
	random, data := rand.New(rand.NewPCG(1, 2)), string(randomBytes(66000))
	for round := range 20 {
		payloads := []string{data[:65507]}
		if round > 0 {
			payloads = nil
			for i := range 70 {
				payloads = append(payloads, data[i:][:[]int{0, 1, 100, 100, 100, 100, 99, 1500}[random.IntN(8)]])
			}
		}
		f.withWorkersPaused(func([]*udpWorker) { client.send(f.UDP[0], payloads...) })
		session := server.expect(payloads...)
		f.withWorkersPaused(func(workers []*udpWorker) {
			for _, w := range workers { // without checksums the kernel refuses GSO
				unix.SetsockoptInt(w.socket, unix.SOL_SOCKET, unix.SO_NO_CHECK, round%2)
			}
			server.send(session, payloads...)
		})
		client.expect(payloads...)
	}
	waitForCount(t, &f.Stats.Packets[ToClient], 1+19*70)
	f.expire(idleUDP, endIdle)
}

// setSegmentSize makes the kernel split the peer's writes into datagrams of this size (GSO).
func (p *peer) setSegmentSize(size int) {
	rawConn(p.UDPConn).Control(func(fd uintptr) { must(0, unix.SetsockoptInt(int(fd), unix.SOL_UDP, unix.UDP_SEGMENT, size)) })
}

func (p *peer) proxyHeader(to string) string {
	return string(proxyproto.Header{Client: netip.MustParseAddrPort(p.address), Local: netip.MustParseAddrPort(to)}.AppendDatagram(nil))
}

func TestAnswersAndHeadersCountEachSegment(t *testing.T) {
	client, server := newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(server.address), Answers: new(1), ProxyProtocol: "v2"})
	client.setSegmentSize(2)
	server.setSegmentSize(1)
	client.send(f.UDP[0], "aabbc")
	h := client.proxyHeader(f.UDP[0])
	session := server.expect(h+"aa", h+"bb", h+"c")
	newPeer(t).send(session, "from a stranger")
	f.withWorkersPaused(func([]*udpWorker) { server.send(session, "12345") })
	client.expect("1", "2", "3")
	waitForCount(t, &f.Stats.Ended[endDone], 1)
	waitForCount(t, &f.Stats.Packets[ToClient], 3)
	if h[13] != 0x12 {
		t.Errorf("family and transport are %#x, want IPv4 and UDP", h[13])
	}
}

func TestClientsGetTheirOwnReplies(t *testing.T) {
	server := newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(server.address)})
	sessions := map[*peer]string{}
	for range 250 {
		c := newPeer(t)
		c.send(f.UDP[0], c.address)
		sessions[c] = server.expect(c.address)
	}
	f.withWorkersPaused(func(workers []*udpWorker) {
		for c, session := range sessions {
			server.send(session, c.address, c.address)
		}
		for i, w := range workers {
			if len(w.sessions) == 0 {
				t.Errorf("worker %d has no sessions", i)
			}
		}
	})
	for c := range sessions {
		c.expect(c.address, c.address)
	}
}

func TestWildcardListenerRepliesFromDestinationAddress(t *testing.T) {
	pairs := [][2]string{{"127.0.0.1", "127.0.0.5"}, {"127.0.0.1", "127.0.0.6"}}
	if c, err := net.ListenPacket("udp", "[::1]:0"); err == nil {
		c.Close()
		pairs = append(pairs, [2]string{"[::1]", "[::1]"})
	}
	server := peerAt(t, pairs[len(pairs)-1][0]+":0")
	f := start(t, Config{UDP: []string{":0"}, Endpoints: endpoints(server.address), ProxyProtocol: "v2"})
	for _, pair := range pairs {
		client, to := peerAt(t, pair[0]+":0"), fmt.Sprint(pair[1], ":", netip.MustParseAddrPort(f.UDP[0]).Port())
		client.send(to, "q")
		session := server.expect(client.proxyHeader(to) + "q")
		f.withWorkersPaused(func([]*udpWorker) { server.send(session, "a", "b") })
		if from := client.expect("a", "b"); from != to {
			t.Errorf("asked %s, answered by %s", to, from)
		}
	}
}

func TestOneWaySpreadByPacket(t *testing.T) {
	servers := []*peer{newPeer(t), newPeer(t)}
	f := start(t, Config{
		UDP: anyPort, Endpoints: endpoints(servers[0].address, servers[1].address),
		Answers: new(0), Spread: "packet", ProxyProtocol: "v2", Limits: Limits{Sessions: 6},
	})
	for i := range 40 {
		client, server := newPeer(t), servers[i%2]
		client.send(f.UDP[0], "line")
		server.send(server.expect(client.proxyHeader(f.UDP[0])+"line"), "unwanted")
	}
	waitForCount(t, &f.Stats.Dropped[droppedExcessReplies], 40)
	waitForCount(t, &f.Stats.Packets[ToClient], 0)
}

// One sender is enough to open an endpoint's breaker, and to close it again.
func TestSpreadByPacketRecovers(t *testing.T) {
	client, a := newPeer(t), newPeer(t)
	down := fmt.Sprint("127.77.0.1:", netip.MustParseAddrPort(a.address).Port())
	f := start(t, Config{
		UDP: anyPort, Endpoints: endpoints(a.address, down), Answers: new(0), Spread: "packet",
		Breaker: pool.Breaker{Open: 10 * time.Millisecond, OpenMax: 10 * time.Millisecond},
	})
	eventually(t, "the breaker opens", func() bool {
		client.send(f.UDP[0], "x")
		return f.PoolStats.BreakerOpened.Load() > 0
	})
	got := peerAt(t, down).count()
	eventually(t, "the breaker closes", func() bool {
		client.send(f.UDP[0], "x")
		f.sweep(time.Now().Add(assumeHealthyAfter))
		return f.PoolStats.BreakerClosed.Load() > 0 && got.Load() > 0
	})
}

func TestRates(t *testing.T) {
	client, server := newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(server.address), Limits: Limits{AnswerRatePerPrefix: 1, SessionRatePerPrefix: 1}})
	began := time.Now()
	client.send(f.UDP[0], "q")
	server.send(server.expect("q"), make([]string, 100)...)
	eventually(t, "all answers are counted", func() bool { return f.Stats.Packets[ToClient].Load()+f.Stats.Dropped[droppedRate].Load() == 100 })
	if sent := f.Stats.Packets[ToClient].Load(); sent == 0 || float64(sent) > 1+time.Since(began).Seconds() {
		t.Errorf("%d answers were sent in %v", sent, time.Since(began))
	}
	far := peerAt(t, "127.0.9.1:0")
	far.send(f.UDP[0], "q")
	server.send(server.expect("q"), "a")
	far.expect("a")
	eventually(t, "the rate of sessions is limited", func() bool {
		peerAt(t, "127.0.0.2:0").send(f.UDP[0], "q")
		return f.Stats.Refused[refusedRate].Load() > 0
	})
}

func TestSessionLeavesFailedEndpoint(t *testing.T) {
	for name, first := range map[string]string{"refusing": refusingAddress(t, unix.SOCK_DGRAM), "silent": newPeer(t).address} {
		client, standby := newPeer(t), newPeer(t)
		f := start(t, Config{UDP: anyPort, Endpoints: primaryAndStandby(first, standby.address), Answers: new(1), Breaker: pool.Breaker{Consecutive: 1, Open: time.Hour}})
		client.send(f.UDP[0], "lost")
		eventually(t, name+": the breaker opens", func() bool {
			f.sweep(time.Now().Add(5 * time.Second))
			return f.PoolStats.BreakerOpened.Load() == 1
		})
		client.send(f.UDP[0], "again")
		standby.expect("again")
		f.expire(5*time.Second, endReplyTimeout)
		waitForCount(t, &f.Stats.EndpointFailures, 1) // a missing reply does not count against the last endpoint
	}
}

func TestUDPProbes(t *testing.T) {
	server := newPeer(t)
	for answer, good := range map[string]bool{"a pong": true, "busy": false} {
		result := make(chan error, 1)
		go func() {
			result <- pool.Probe{UDP: true, Send: []byte("ping"), Expect: []byte("pong"), Timeout: testTimeout}.Check(t.Context(), server.address)
		}()
		server.send(server.expect("ping"), answer)
		if err := <-result; (err == nil) != good {
			t.Errorf("%q: %v", answer, err)
		}
	}
	if (pool.Probe{UDP: true, Timeout: testTimeout}).Check(t.Context(), refusingAddress(t, unix.SOCK_DGRAM)) == nil {
		t.Error("a closed port passes")
	}
	brief := pool.Probe{UDP: true, Timeout: 20 * time.Millisecond}
	eventually(t, "silence passes without expect", func() bool { return brief.Check(t.Context(), server.address) == nil })
	if brief.Expect = []byte("pong"); brief.Check(t.Context(), server.address) == nil {
		t.Error("silence passes with expect")
	}
}

func TestEndpointByName(t *testing.T) {
	client, server := newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(strings.Replace(server.address, "127.0.0.1", "localhost", 1))})
	got := server.count()
	eventually(t, "a datagram arrives", func() bool {
		client.send(f.UDP[0], "x")
		return got.Load() > 0
	})
}

func TestRemovedListenerServesItsSessions(t *testing.T) {
	client, server := newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(server.address)})
	client.send(f.UDP[0], "1")
	session := server.expect("1")
	must(0, f.Apply(nil, nil))
	newPeer(t).send(f.UDP[0], "new")
	waitForCount(t, &f.Stats.Refused[refusedDraining], 1)
	client.send(f.UDP[0], "2")
	server.expect("2")
	server.send(session, "3")
	client.expect("3")
	f.expire(time.Hour, endDrain)
	if f.sweep(time.Now()) {
		t.Error("the stream or its listener is left")
	}
}

const (
	quicInitial   = "\xc0\x00\x00\x00\x01\x08whatever\x02me..."
	quicHandshake = "\xe0\x00\x00\x00\x01\x02me\x06server..."
)

func TestQUICFollowsConnectionIDs(t *testing.T) {
	client, a, b := newPeer(t), newPeer(t), newPeer(t)
	f := start(t, Config{UDP: anyPort, Endpoints: endpoints(a.address), QUIC: true})
	client.send(f.UDP[0], quicInitial)
	first := a.expect(quicInitial)
	a.send(first, quicHandshake)
	client.expect(quicHandshake)
	f.reload(Config{UDP: anyPort, Endpoints: endpoints(b.address), QUIC: true})
	for i := range 2 * quicIDsMax {
		packet := fmt.Sprintf("\x40id-%03d...", i)
		client.send(f.UDP[0], packet)
		a.expect(packet)
	}
	rebound := newPeer(t)
	rebound.send(f.UDP[0], "\x40id-015 moved")
	a.send(a.expect("\x40id-015 moved"), "new path")
	rebound.expect("new path")
	a.send(first, "old path") // a known ID does not redirect the old session
	client.expect("old path")
	newPeer(t).send(f.UDP[0], "\x40id-000 forgotten")
	b.expect("\x40id-000 forgotten")
}

func FuzzConnectionIDs(f *testing.F) {
	for i := range len(quicHandshake) {
		f.Add([]byte(quicHandshake[:i]), uint8(i))
		f.Add([]byte("\x40server"), uint8(i))
	}
	f.Fuzz(func(t *testing.T, packet []byte, short uint8) {
		if to, from := connectionIDs(packet, int(short)); !bytes.Contains(packet, to) || !bytes.Contains(packet, from) {
			t.Errorf("%q and %q are not in %q", to, from, packet)
		}
	})
}
