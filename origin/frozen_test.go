package origin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/origin/pool"
	client "edgecdn/request/message"
)

// pipeNetwork connects to handlers by address, in memory, so that a test can run in simulated time.
type pipeNetwork map[string]http.HandlerFunc

func (pipeNetwork) Open(listen.Key) (any, error) { return nil, errors.ErrUnsupported }

func (n pipeNetwork) Dialer(*net.Dialer) listen.DialFunc {
	return func(_ context.Context, _, address string) (net.Conn, error) {
		near, far := net.Pipe()
		go http.Serve(&oneConnListener{far}, n[address])
		return near, nil
	}
}

type oneConnListener struct{ conn net.Conn }

func (l *oneConnListener) Addr() net.Addr { return new(net.TCPAddr) }
func (l *oneConnListener) Close() error   { return nil }

func (l *oneConnListener) Accept() (net.Conn, error) {
	conn := l.conn
	if conn == nil {
		return nil, net.ErrClosed
	}
	l.conn = nil
	return conn, nil
}

// The first endpoint pauses in a response, and its health checks change meanwhile.
func TestOnlyAFrozenEndpointLosesItsSharedFetches(t *testing.T) {
	synctest.Test(t, testFrozenEndpoints)
}

func testFrozenEndpoints(t *testing.T) {
	const hang, cut = 0, "an error"
	var cases, checks sync.WaitGroup
	ctx, stop := context.WithCancel(t.Context())
	defer checks.Wait()
	defer stop()
	for name, c := range map[string]struct {
		health, standbyHealth                int // the status of health checks, or hang
		inBody, storing, unshared, noRetries bool
		want                                 string
	}{
		"frozen":               {health: hang, standbyHealth: 200, want: "standby"},
		"frozen in the body":   {health: hang, standbyHealth: 200, inBody: true, storing: true, want: cut},
		"slow":                 {health: 200, standbyHealth: 200, want: "first"},
		"draining":             {health: 503, standbyHealth: 200, want: "first"},
		"draining in the body": {health: 503, standbyHealth: 200, inBody: true, storing: true, want: "first"},
		"private body":         {health: hang, standbyHealth: 200, inBody: true, want: "first"},
		"unshared":             {health: hang, standbyHealth: 200, unshared: true, want: "first"},
		"no retries":           {health: hang, standbyHealth: 200, noRetries: true, want: "first"},
		"both busy":            {health: hang, standbyHealth: hang, want: "first"},
	} {
		var began atomic.Bool
		network := pipeNetwork{}
		endpoint := func(priority, health int, serve http.HandlerFunc) pool.Endpoint {
			address := fmt.Sprint("127.0.0.1:", 9000+priority)
			network[address] = func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path != "/health":
					serve(w, r)
				case !began.Load():
				case health == hang:
					<-r.Context().Done()
				default:
					w.WriteHeader(health)
				}
			}
			return pool.Endpoint{Address: address, Priority: priority}
		}
		first := endpoint(0, c.health, func(w http.ResponseWriter, r *http.Request) {
			if began.Store(true); c.inBody {
				w.(http.Flusher).Flush()
			}
			select {
			case <-r.Context().Done():
			case <-time.After(3*frozenSilence + frozenSilence/2):
				io.WriteString(w, "first")
			}
		})
		standby := endpoint(1, c.standbyHealth, func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "standby") })
		f := newFixture(t, Config{URL: "http://origin.test", Retries: Retries{Off: c.noRetries, Max: new(2)}, Pool: pool.Config{
			Endpoints: []pool.Endpoint{first, standby},
			Health:    pool.Health{Type: pool.HealthHTTP, Path: "/health", Interval: 500 * time.Millisecond, Timeout: 500 * time.Millisecond, Fall: 1},
		}, Sockets: &listen.Sockets{Simulated: network}})
		checks.Go(func() { _ = f.Run(ctx) })
		cases.Go(func() {
			q, ended := originRequest(f.request(t.Context(), "GET", "/", nil), "/", nil), new(atomic.Uint64)
			if !c.unshared {
				q.From.Shared = &client.SharedFetch{Ended: ended}
				q.From.Shared.Storing.Store(c.storing)
			}
			got := cut
			if resp, _, err := f.Forward(q); err == nil {
				if body, err := io.ReadAll(resp.Body); err == nil {
					got = string(body)
				}
				resp.Body.Close()
			}
			if got != c.want || (ended.Load() == 1) != (c.want != "first") {
				t.Errorf("%s: got %s after ending %d requests, want %s", name, got, ended.Load(), c.want)
			}
		})
	}
	cases.Wait()
}
