package origin

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "edgecdn/message"
	"edgecdn/pool"
)

// The first endpoint pauses in a response, and its health checks change meanwhile. The cases run at once, because
// each must wait.
func TestOnlyAFrozenEndpointLosesItsSharedFetches(t *testing.T) {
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
		endpoint := func(priority, health int, serve http.HandlerFunc) pool.Endpoint {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch {
				case r.URL.Path != "/health":
					serve(w, r)
				case !began.Load():
				case health == hang:
					<-r.Context().Done()
				default:
					w.WriteHeader(health)
				}
			}))
			t.Cleanup(server.Close)
			return pool.Endpoint{Address: server.Listener.Addr().String(), Priority: priority}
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
		}})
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
