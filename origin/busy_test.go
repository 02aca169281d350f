package origin

import (
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	client "edgecdn/request/message"
)

// ask sends a GET that change has adjusted, and returns its error.
func (f *fixture) ask(target string, change func(*client.OriginRequest)) error {
	r := originRequest(f.request(f.t.Context(), "GET", target, nil), target, nil)
	change(&r)
	resp, _, err := f.Forward(r)
	if err == nil {
		resp.Body.Close()
	}
	return err
}

func unchanged(*client.OriginRequest)      {}
func withStale(r *client.OriginRequest)    { r.From.HasStale = true }
func preferringH2(r *client.OriginRequest) { r.Fields = []Field{{"x-long", strings.Repeat("a", 9000)}} }

func withFallback(r *client.OriginRequest) {
	r.From.Method = http.MethodGet
	r.From.Route.Fallbacks = []string{"other"}
}

func postWithFallback(r *client.OriginRequest) {
	withFallback(r)
	r.Method = http.MethodPost
	r.From.Method = http.MethodPost
}

func asLastFallback(r *client.OriginRequest) {
	withFallback(r)
	r.From.Route.Fallbacks = []string{r.Origin}
}

func TestRushWaitsForTheWorkersOfAnOriginThatAnswers(t *testing.T) {
	for _, protocols := range [][]string{nil, {protocolH1}, {protocolH2}} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, newWorkerServer(t, 4, protocols...).config())
			var clients sync.WaitGroup
			for range 40 {
				clients.Go(func() { want(t, "error", f.ask("/?3s", withFallback), nil) })
			}
			clients.Wait()
		})
	}
}

func TestWaitForTheHandshakeWithASilentOrigin(t *testing.T) {
	const s = time.Second
	for name, tt := range map[string]struct {
		work       string // of the request that holds the only worker
		change     func(*client.OriginRequest)
		tlsTimeout time.Duration
		wantWait   time.Duration
		wantError  bool
	}{
		"nothing else can answer": {"20s", unchanged, 0, 19 * s, false},
		"the same over HTTP/2":    {"20s", preferringH2, 0, 19 * s, false},
		"up to header_timeout":    {"1h", unchanged, 0, 60 * s, true},
		"up to tls_timeout":       {"20s", unchanged, 8 * s, 8 * s, true},
		"with a fallback":         {"20s", withFallback, 0, 5 * s, true},
		"a POST has no fallback":  {"20s", postWithFallback, 0, 19 * s, false},
		"as the last fallback":    {"20s", asLastFallback, 0, 19 * s, false},
		"with a stale response":   {"20s", withStale, 0, 5 * s, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg := newWorkerServer(t, 1, protocolH2, protocolH1).config()
			cfg.TLSTimeout = tt.tlsTimeout
			f := newFixture(t, cfg)
			go f.ask("/?"+tt.work, unchanged)
			sleep(s)
			began := time.Now()
			err := f.ask("/", tt.change)
			want(t, name+": wait", time.Since(began).Round(s), tt.wantWait)
			if tt.wantError {
				wantKind(t, name, err, KindConnectTimeout)
			} else {
				want(t, name, err, nil)
			}
		})
	}
}

func TestOriginThatIsBusyWithOtherNodesIsAwaited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newWorkerServer(t, 1, protocolH1)
		s.workers <- struct{}{}
		time.AfterFunc(30*time.Second, func() { <-s.workers })
		want(t, "error", newFixture(t, s.config()).ask("/", unchanged), nil)
	})
}

func TestClientThatStallsInItsBodyGets408(t *testing.T) {
	f := newFixture(t, silentOrigin(t))
	for cause, wanted := range map[error]int{os.ErrDeadlineExceeded: 408, io.ErrUnexpectedEOF: 400} {
		for _, length := range []int64{10, 100_000, 2 << 20, -1} {
			r := f.request(t.Context(), http.MethodPost, "/", iotest.ErrReader(cause))
			r.ContentLength = length
			_, err := f.RoundTrip(r)
			wantKind(t, cause.Error(), err, KindRequest)
			_, status := err.(*Error).ProxyError()
			want(t, cause.Error(), status, wanted)
		}
	}
}
