package e2e

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
)

// quicClient is an HTTP/3 client that exposes its QUIC connections to the test.
type quicClient struct {
	*client
	mu    sync.Mutex
	conns []*quic.Conn
}

// newQUICClient returns a client that connects to address, which is the node's or a relay's.
func newQUICClient(t *testing.T, n *node, address string, tlsConfig *tls.Config) *quicClient {
	t.Helper()
	tlsConfig.ServerName = "edge.test"
	to, err := net.ResolveUDPAddr("udp", address)
	if err != nil {
		t.Fatal(err)
	}
	q := &quicClient{}
	transport := &http3.Transport{
		TLSClientConfig: tlsConfig, DisableCompression: true,
		QUICConfig: &quic.Config{KeepAlivePeriod: 100 * time.Millisecond},
		Dial: func(ctx context.Context, _ string, tlsConfig *tls.Config, config *quic.Config) (*quic.Conn, error) {
			c, err := newQUICTransport(t).DialEarly(ctx, to, tlsConfig, config)
			if err == nil {
				q.mu.Lock()
				q.conns = append(q.conns, c)
				q.mu.Unlock()
			}
			return c, err
		},
	}
	t.Cleanup(func() { transport.Close() })
	q.client = &client{name: "h3", baseURL: "https://edge.test", Client: &http.Client{Transport: transport, Timeout: waitTimeout}}
	return q
}

func (q *quicClient) conn(t *testing.T) *quic.Conn {
	t.Helper()
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.conns) != 1 {
		t.Fatalf("%d connections, want one", len(q.conns))
	}
	return q.conns[0]
}

// Downloads and uploads survive a change of the client's port, whether by connection migration or by
// NAT rebinding.
func TestQUICMigration(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	const size, movesPerDownload = 3_000_000, 3
	for _, tt := range []struct {
		name      string
		newClient func(t *testing.T) (q *quicClient, move func())
	}{
		{"the client moves", func(t *testing.T) (*quicClient, func()) {
			q := newQUICClient(t, n, n.https, clientTLSConfig(t, n))
			return q, func() { migrate(t, q.conn(t)) }
		}},
		{"a router moves", func(t *testing.T) (*quicClient, func()) {
			router := newNATRelay(t, n.https)
			q := newQUICClient(t, n, router.address(), clientTLSConfig(t, n))
			return q, func() { router.rebind(t) }
		}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			q, move := tt.newClient(t)
			resp, err := q.Do(q.request(t, "GET", scriptedResponseTarget("size", fmt.Sprint(size), "chunks", "20", "chunk_delay", "20ms", "header", "Cache-Control:no-store"), nil))
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			hash := sha256.New()
			for i := range movesPerDownload {
				if _, err := io.CopyN(hash, resp.Body, size/4); err != nil {
					t.Fatalf("after %d moves: %v", i, err)
				}
				move()
			}
			if _, err := io.Copy(hash, resp.Body); err != nil || hex.EncodeToString(hash.Sum(nil)) != patternSum(size) {
				t.Errorf("not the origin's bytes: %v", err)
			}
			q, move = tt.newClient(t)
			half := make(chan struct{})
			body := &stallingPattern{size: size, bytesPerPause: size / 2, pause: 100 * time.Millisecond}
			req := q.request(t, "POST", "/_origin/upload", io.NopCloser(readerFunc(func(p []byte) (int, error) {
				if body.off == size/2 {
					close(half)
				}
				return body.Read(p)
			})))
			moved := make(chan struct{})
			go func() {
				defer close(moved)
				<-half
				move()
			}()
			a := q.do(t, req)
			<-moved
			sent := make([]byte, size)
			(&stallingPattern{size: size}).Read(sent)
			wantUpload(t, "upload", a.body, sent)
		})
	}
}

// newQUICTransport returns a transport on its own socket. Its connections use non-empty connection IDs,
// which migration requires.
func newQUICTransport(t *testing.T) *quic.Transport {
	udp, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		panic(err) // t.Fatal is not allowed outside the test's goroutine
	}
	transport := &quic.Transport{Conn: udp}
	t.Cleanup(func() {
		transport.Close()
		udp.Close()
	})
	return transport
}

// migrate moves a connection to a new socket.
func migrate(t *testing.T, c *quic.Conn) {
	path, err := c.AddPath(newQUICTransport(t))
	if err != nil {
		t.Error(err)
		return
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := path.Probe(ctx); err != nil {
		t.Errorf("probe: %v", err)
		return
	}
	if err := path.Switch(); err != nil {
		t.Errorf("switch: %v", err)
	}
}

// With early data, memory hits are served before the handshake completes, and other requests wait for it.
func TestEarlyData(t *testing.T) {
	for _, early := range []bool{false, true} {
		t.Run(fmt.Sprintf("early_data %t", early), func(t *testing.T) {
			o := startOrigin(t)
			n, _ := startConfigured(t, earlyDataConfig(o, early))
			config := clientTLSConfig(t, n)
			tickets := &notifyingSessionCache{ClientSessionCache: tls.NewLRUClientSessionCache(10), ticketReceived: make(chan struct{}, 10)}
			config.ClientSessionCache = tickets
			stored, unknown := scriptedResponseTarget("body", "stored", "header", "Cache-Control:max-age=600"), scriptedResponseTarget("body", "unknown")
			first := newQUICClient(t, n, n.https, config)
			first.get(t, stored).want(t, 200, missPattern)
			select {
			case <-tickets.ticketReceived:
			case <-time.After(waitTimeout):
				t.Fatal("no session ticket")
			}

			r := newNATRelay(t, n.https)
			if early {
				r.holdPackets()
			}
			q := newQUICClient(t, n, r.address(), config)
			responses := make(chan fullResponse, 2)
			for _, target := range []string{stored, unknown} {
				req := q.request(t, http3.MethodGet0RTT, target, nil)
				go func() {
					a, err := q.tryDo(req)
					if err != nil {
						t.Errorf("%s: %v", target, err)
					}
					responses <- a
				}()
			}
			if early {
				awaitEarlyEvents(t, n, "early_hit", 1)
				awaitEarlyEvents(t, n, "early_wait", 1)
				r.releasePackets()
			}
			got := map[int]string{}
			for range 2 {
				if a := <-responses; a.Response != nil {
					got[a.StatusCode] += a.body
				}
			}
			state := q.conn(t).ConnectionState()
			if state.Used0RTT != early || !state.TLS.DidResume {
				t.Errorf("early data used: %t, resumed: %t", state.Used0RTT, state.TLS.DidResume)
			}
			if len(got[200]) != len("storedunknown") {
				t.Errorf("answers: %v", got)
			}
			if a := q.get(t, unknown); a.StatusCode != 200 {
				t.Errorf("afterwards: %s", a.Status)
			}
		})
	}
}

func awaitEarlyEvents(t *testing.T, n *node, event string, want float64) {
	t.Helper()
	eventually(t, fmt.Sprint(event, " is ", want), func() bool {
		return metricSum(t, n, "edge_protocol_events_total", `event="`+event+`"`) == want
	})
}

// A new process inherits the ticket keys, but not the connections, so it accepts the recorded packets of an earlier
// visit as a new one. That replay must not reach the origin.
func TestReplayAfterRestart(t *testing.T) {
	var reached atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/order" {
			reached.Add(1)
		}
	}))
	defer origin.Close()
	text := strings.Replace(earlyDataConfig(&sampleOrigin{url: origin.URL}, true), ", early_data: true", "", 1)
	n, _ := startRestartable(t, text)
	config := clientTLSConfig(t, n)
	tickets := &notifyingSessionCache{ClientSessionCache: tls.NewLRUClientSessionCache(1), ticketReceived: make(chan struct{}, 10)}
	config.ClientSessionCache = tickets
	newQUICClient(t, n, n.https, config).get(t, "/")
	eventually(t, "a ticket arrives", func() bool { return len(tickets.ticketReceived) > 0 })

	r := newNATRelay(t, n.https)
	r.holdPackets()
	q := newQUICClient(t, n, r.address(), config)
	req := q.request(t, http3.MethodGet0RTT, "/order", nil)
	var visit sync.WaitGroup
	visit.Go(func() {
		if a, err := q.tryDo(req); err != nil || a.StatusCode != 200 {
			t.Errorf("the visit: %+v, %v", a, err)
		}
	})
	awaitEarlyEvents(t, n, "early_wait", 1)
	r.releasePackets()
	visit.Wait()

	n.restart(t)
	awaitEarlyEvents(t, n, "early_wait", 0)
	r.replay(t)
	awaitEarlyEvents(t, n, "early_wait", 1)
	if busy := metricSum(t, n, "edge_handlers"); reached.Load() != 1 || busy != 0 {
		t.Errorf("the origin has got %d requests, and %v handlers are busy", reached.Load(), busy)
	}
}

// notifyingSessionCache signals on got when a session ticket arrives.
type notifyingSessionCache struct {
	tls.ClientSessionCache
	ticketReceived chan struct{}
}

func (c *notifyingSessionCache) Put(key string, s *tls.ClientSessionState) {
	c.ClientSessionCache.Put(key, s)
	if s != nil {
		select {
		case c.ticketReceived <- struct{}{}:
		default:
		}
	}
}
