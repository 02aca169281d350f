package origin

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
	"edgecdn/origin/pool"
)

// backend is a test server that counts requests and has a replaceable handler.
type backend struct {
	*httptest.Server
	address string
	hits    atomic.Int64
	handler atomic.Pointer[http.HandlerFunc]
}

func (b *backend) setHandler(h http.HandlerFunc) { b.handler.Store(&h) }

func (b *backend) setStatus(code int) {
	b.setHandler(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) })
}

func newBackend(t *testing.T) *backend {
	t.Helper()
	b := &backend{}
	b.setStatus(200)
	b.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b.hits.Add(1)
		(*b.handler.Load())(w, r)
	}))
	b.address = b.Listener.Addr().String()
	t.Cleanup(func() { b.CloseClientConnections(); b.Close() })
	return b
}

// newPoolFixture returns a fixture whose origin has these endpoints, in order of priority.
func newPoolFixture(t *testing.T, change func(*Config), addresses ...string) *fixture {
	t.Helper()
	cfg := Config{URL: "http://shop.test:80", HeaderTimeout: 20 * time.Second, DialTimeout: 10 * time.Second}
	cfg.Pool.Policy = pool.PolicyRoundRobin
	cfg.Retries.Max = new(2)
	cfg.Pool.Breaker.Consecutive = 1000
	cfg.Pool.Breaker.Requests = 1000
	for i, address := range addresses {
		cfg.Pool.Endpoints = append(cfg.Pool.Endpoints, pool.Endpoint{Address: address, Priority: i})
	}
	if change != nil {
		change(&cfg)
	}
	return newFixture(t, cfg)
}

func (f *fixture) state() pool.State {
	for _, p := range f.Pools() {
		return p.State()
	}
	f.t.Fatal("no pool")
	return pool.State{}
}

// waitIdle waits until all leases have been released.
func (f *fixture) waitIdle() {
	f.t.Helper()
	eventually(f.t, "no lease is held", func() bool {
		s := f.state()
		for _, e := range s.Endpoints {
			if e.Active != 0 {
				return false
			}
		}
		return s.Active == 0 && s.Waiting == 0
	})
}

// readResponse reads and closes a response, and returns its status and body.
func readResponse(t *testing.T, resp *http.Response, err error) (int, string) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
	return resp.StatusCode, string(body)
}

// However the first endpoint fails, a request that is safe to retry is served by the second, and any
// other request is not sent twice.
func TestFailover(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	endpointWith := func(serve func(conn net.Conn, r *bufio.Reader)) string {
		cfg := rawOrigin(t, func(_ int, conn net.Conn, r *bufio.Reader) {
			if _, err := http.ReadRequest(r); err == nil {
				serve(conn, r)
			}
		})
		return strings.TrimPrefix(cfg.URL, "http://")
	}
	waitForClose := func(conn net.Conn) { _, _ = conn.Read(make([]byte, 1)) }
	for name, c := range map[string]struct {
		address string
		post    bool // a POST may be retried after this failure
		kind    int
	}{
		"dead":    {deadAddress, true, RetryConnect},
		"hangs":   {endpointWith(func(conn net.Conn, _ *bufio.Reader) { waitForClose(conn) }), false, RetryFailure},
		"closes":  {endpointWith(func(net.Conn, *bufio.Reader) {}), false, RetryFailure},
		"resets":  {endpointWith(func(conn net.Conn, _ *bufio.Reader) { _ = conn.(*net.TCPConn).SetLinger(0) }), false, RetryFailure},
		"garbage": {endpointWith(func(conn net.Conn, _ *bufio.Reader) { io.WriteString(conn, "SSH-2.0-x\r\n\r\n"); waitForClose(conn) }), false, RetryFailure},
		"half":    {endpointWith(func(conn net.Conn, _ *bufio.Reader) { io.WriteString(conn, "HTTP/1.1 200 OK\r\nX: y") }), false, RetryFailure},
		"says 503": {endpointWith(func(conn net.Conn, _ *bufio.Reader) {
			io.WriteString(conn, "HTTP/1.1 503 x\r\nContent-Length: 0\r\n\r\n")
			waitForClose(conn)
		}), false, RetryStatus},
	} {
		t.Run(name, func(t *testing.T) {
			second := newBackend(t)
			f := newPoolFixture(t, func(cfg *Config) {
				if name == "hangs" {
					cfg.HeaderTimeout = 2 * time.Second
				}
			}, c.address, second.address)
			resp, err := f.do("GET", "/", nil)
			status, _ := readResponse(t, resp, err)
			want(t, "GET", status, 200)
			want(t, "retries", f.stats().Retries[c.kind].Load(), 1)
			want(t, "failures counted as the origin's", f.stats().Errors[KindTerminated.index()].Load(), 0)
			before := second.hits.Load()
			resp, err = f.do("POST", "/", nil)
			if err == nil {
				readResponse(t, resp, err)
			}
			want(t, "POST sent again", second.hits.Load()-before == 1, c.post)
			if !c.post {
				want(t, "refused", f.stats().RetriesRefused[RefusedMethod].Load(), 1)
			}
			f.waitIdle()
		})
	}
}

// A request is not retried once the caller has received the response header.
func TestTruncatedResponseIsNotRetried(t *testing.T) {
	broken, second := newBackend(t), newBackend(t)
	broken.setHandler(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Length", "10")
		io.WriteString(w, "half")
		w.(http.Flusher).Flush()
		panic(http.ErrAbortHandler)
	})
	f := newPoolFixture(t, nil, broken.address, second.address)
	resp, err := f.do("GET", "/", nil)
	if err != nil {
		t.Fatal(err)
	}
	_, err = io.ReadAll(resp.Body)
	wantKind(t, "body", err, KindResponseIncomplete)
	resp.Body.Close()
	want(t, "second", second.hits.Load(), 0)
	want(t, "failures", f.state().Endpoints[0].Failures, 1)
	f.waitIdle()
}

func TestBodyReplayLimits(t *testing.T) {
	for name, c := range map[string]struct {
		method  string
		size    int
		key     bool // the route trusts Idempotency-Key
		read    bool // the first endpoint reads the body before it fails
		retried bool
	}{
		"small":                      {"PUT", 1000, false, true, true},
		"at the bound":               {"PUT", 4096, false, true, true},
		"beyond it":                  {"PUT", 200_000, false, true, false},
		"POST":                       {"POST", 1000, false, true, false},
		"POST with Idempotency-Key":  {"POST", 1000, true, true, true},
		"large, but connect refused": {"POST", 200_000, false, false, true},
		"small, but connect refused": {"POST", 1000, false, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			first, second := newBackend(t), newBackend(t)
			address := first.address
			if !c.read {
				address = deadAddress
			}
			first.setHandler(func(_ http.ResponseWriter, r *http.Request) {
				io.Copy(io.Discard, r.Body)
				panic(http.ErrAbortHandler)
			})
			got := make(chan string, 1)
			second.setHandler(func(_ http.ResponseWriter, r *http.Request) {
				text, _ := io.ReadAll(r.Body)
				got <- string(text)
			})
			f := newPoolFixture(t, func(cfg *Config) { cfg.Retries.BodyMax = new(unit.Bytes(4096)) }, address, second.address)
			text := patternBytes(0, c.size)
			source := &closeCounter{Reader: strings.NewReader(text)}
			r := f.request(t.Context(), c.method, "/", source)
			r.ContentLength = int64(c.size)
			fields := []Field{{"idempotency-key", "k"}}
			q := originRequest(r, "/", fields)
			q.From.Route.IdempotencyKey = c.key
			resp, _, err := f.Forward(q) // the header has no effect unless it is trusted
			if c.retried {
				status, _ := readResponse(t, resp, err)
				want(t, "status", status, 200)
				want(t, "body, the second time", <-got == text, true)
			} else if err == nil {
				t.Errorf("answered: %v", resp.Status)
			}
			eventually(t, "the caller's body is closed", func() bool { return source.closed.Load() == 1 })
			f.waitIdle()
		})
	}
}

type closeCounter struct {
	io.Reader
	closed atomic.Int64
}

func (c *closeCounter) Close() error { c.closed.Add(1); return nil }

// When all endpoints fail, retries add no more load than the budget allows.
func TestBudgetLimitsRetries(t *testing.T) {
	one, two := newBackend(t), newBackend(t)
	one.setStatus(503)
	two.setStatus(503)
	f := newPoolFixture(t, func(cfg *Config) { cfg.Retries.Backoff = new(time.Millisecond) }, one.address, two.address)
	const n = 500
	var work sync.WaitGroup
	for range 10 {
		work.Go(func() {
			for i := range n / 10 {
				resp, err := f.do("GET", fmt.Sprintf("/%d", i), nil)
				if err != nil {
					t.Error(err)
					return
				}
				resp.Body.Close()
			}
		})
	}
	work.Wait()
	if seen := one.hits.Load() + two.hits.Load(); seen > n*12/10 || seen <= n {
		t.Errorf("%d requests, the endpoints saw %d", n, seen)
	}
	if f.stats().RetriesRefused[RefusedBudget].Load() == 0 {
		t.Error("no retry was refused for the budget")
	}
	f.waitIdle()
}

func TestOnlyUnsentRequestsMoveForFree(t *testing.T) {
	refused := markUnsent(errorf(KindRefused, "connection refused"))
	for name, tt := range map[string]struct {
		err                  error
		hasAlternative, want bool
	}{
		"no connection":     {refused, true, true},
		"no other endpoint": {refused, false, false},
		"reset":             {errorf(KindTerminated, "connection reset"), true, false},
		"refused stream":    {markUnsent(errorf(KindProtocol, "stream error: REFUSED_STREAM")), true, false},
		"status":            {nil, true, false},
	} {
		c := &call{upstream: &upstream{}}
		want(t, name, c.isFreeRetry(&attempt{err: tt.err}, tt.hasAlternative), tt.want)
	}
}

func TestBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := new(budget)
		b.configure(20, 10)
		spend := func() (n int) {
			for b.trySpend(time.Now()) {
				n++
			}
			return n
		}
		want(t, "without load: the floor", spend(), 10)
		for range 30 { // 100 requests a second for 30 s, all fail
			for range 100 {
				b.countRequest(time.Now())
				b.trySpend(time.Now())
			}
			time.Sleep(time.Second)
		}
		b.countRequest(time.Now())
		if n := spend(); n > 20 {
			t.Errorf("%d more in the window", n)
		}
		total := 0
		for _, s := range b.buckets {
			total += s.extra
		}
		if total > 200 {
			t.Errorf("%d in ten seconds with 1000 requests", total)
		}
		time.Sleep(time.Minute)
		want(t, "after a minute", spend(), 10)
		b.refund(time.Now())
		want(t, "given back", spend(), 1)
	})
}

// Once all breakers are open, requests fail immediately with a Retry-After delay.
func TestAllBreakersOpen(t *testing.T) {
	f := newPoolFixture(t, func(cfg *Config) {
		cfg.Pool.Breaker = pool.Breaker{Consecutive: 3, Open: time.Minute, OpenMax: time.Minute}
		cfg.Retries = Retries{Off: true}
	}, deadAddress, otherDeadAddress)
	for range 6 {
		_, err := f.do("GET", "/", nil)
		wantKind(t, "while closed", err, KindRefused)
	}
	for range 100 {
		_, err := f.do("GET", "/", nil)
		wantKind(t, "open", err, KindUnavailable)
		var e *Error
		if errors.As(err, &e); e.RetryAfter() < 40*time.Second || e.RetryAfter() > 75*time.Second || e.Kind.Status() != 503 {
			t.Fatalf("Retry-After %v, status %d", e.RetryAfter(), e.Kind.Status())
		}
	}
	f.waitIdle()
}

func TestConcurrencyIsCapped(t *testing.T) {
	one := newBackend(t)
	release := make(chan struct{})
	one.setHandler(func(http.ResponseWriter, *http.Request) { <-release })
	f := newPoolFixture(t, func(cfg *Config) {
		cfg.HeaderTimeout = time.Minute
		cfg.Pool.Concurrency, cfg.Pool.Queue, cfg.Pool.QueueTimeout = 2, new(2), 20*time.Millisecond
	}, one.address)
	var work sync.WaitGroup
	for range 2 {
		work.Go(func() {
			resp, err := f.do("GET", "/", nil)
			if err != nil {
				t.Error(err)
				return
			}
			resp.Body.Close()
		})
	}
	eventually(t, "both arrive", func() bool { return one.hits.Load() == 2 })
	_, err := f.do("GET", "/", nil)
	wantKind(t, "one that waits too long", err, KindConnectionLimit)
	close(release)
	work.Wait()
	f.waitIdle()
}

func TestRetryAfterIsRespected(t *testing.T) {
	one := newBackend(t)
	for _, c := range []struct {
		header string
		hits   int64
		wait   time.Duration
	}{{"", 1, 0}, {"1", 2, time.Second}, {"120", 1, 0}, {"soon", 1, 0}} {
		var n atomic.Int64
		one.setHandler(func(w http.ResponseWriter, _ *http.Request) {
			if n.Add(1) == 1 {
				if c.header != "" {
					w.Header().Set("Retry-After", c.header)
				}
				w.WriteHeader(503)
			}
		})
		start := time.Now()
		resp, err := newPoolFixture(t, nil, one.address).do("GET", "/", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		want(t, "Retry-After: "+c.header, n.Load(), c.hits)
		if time.Since(start) < c.wait {
			t.Errorf("Retry-After: %s: came again after %v", c.header, time.Since(start))
		}
	}
}

// A hedged request to a second endpoint hides an occasional slow response.
func TestHedging(t *testing.T) {
	one, two := newBackend(t), newBackend(t)
	reachedFirst, firstCanceled := make(chan struct{}, 9), make(chan struct{}, 9)
	var posts atomic.Int64
	one.setHandler(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/slow" {
			reachedFirst <- struct{}{}
			<-r.Context().Done()
			firstCanceled <- struct{}{}
		}
	})
	two.setHandler(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == "POST" {
			posts.Add(1)
		}
		if r.URL.Path == "/slow" {
			select {
			case <-reachedFirst: // wait for the first attempt to arrive, so that its cancellation can be observed
			case <-r.Context().Done():
			}
			io.WriteString(w, "two")
		}
	})
	f := newPoolFixture(t, func(cfg *Config) {
		cfg.HeaderTimeout = time.Minute
		cfg.Hedging = Hedging{Enabled: true, DelayMin: time.Millisecond}
		cfg.Retries.BudgetMin = 100 // the first requests may be hedged, too
	}, one.address, two.address)
	for range 30 {
		resp, err := f.do("GET", "/", nil)
		readResponse(t, resp, err)
	}
	resp, err := f.do("GET", "/slow", nil)
	_, body := readResponse(t, resp, err)
	want(t, "answered by", body, "two")
	receive(t, "the loser is called back", firstCanceled)
	if f.stats().HedgesWon.Load() == 0 || f.stats().HedgesWon.Load() > f.stats().Hedges.Load() {
		t.Errorf("hedges: %d, won %d", f.stats().Hedges.Load(), f.stats().HedgesWon.Load())
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if resp, err := f.RoundTrip(f.request(ctx, "POST", "/slow", nil)); err == nil {
		resp.Body.Close()
	}
	f.waitIdle()
	want(t, "POST hedged", posts.Load(), 0)
}

func TestLatencyWindowP95(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(latencyWindow)
		if _, ok := d.p95(time.Now()); ok {
			t.Error("nothing was seen")
		}
		for i := range 100 {
			took := 10 * time.Millisecond
			if i%10 == 0 {
				took = time.Second
			}
			d.observe(time.Now(), took)
		}
		if p95, ok := d.p95(time.Now()); !ok || p95 < time.Second || p95 > 1300*time.Millisecond {
			t.Errorf("10 %% take a second: %v", p95)
		}
		time.Sleep(15 * time.Second)
		for range 400 {
			d.observe(time.Now(), 10*time.Millisecond)
		}
		if p95, _ := d.p95(time.Now()); p95 < 10*time.Millisecond || p95 > 13*time.Millisecond {
			t.Errorf("2 %% take a second: %v", p95)
		}
		time.Sleep(time.Minute)
		if _, ok := d.p95(time.Now()); ok {
			t.Error("what was seen a minute ago counts")
		}
	})
}

// An upgraded connection holds its lease until it is closed, if concurrency is configured and lasting
// is not. With tickets there are few slots, so it holds none.
func TestUpgradeHoldsItsLease(t *testing.T) {
	t.Run("concurrency", func(t *testing.T) { testUpgradeSlots(t, false, 1) })
	t.Run("tickets", func(t *testing.T) { testUpgradeSlots(t, true, 0) })
}

func testUpgradeSlots(t *testing.T, tickets bool, slots int) {
	_, cfg := scriptedOrigin(t, "h1")
	cfg.Pool.Concurrency, cfg.Pool.Tickets = 10, tickets
	f := newFixture(t, cfg)
	r := f.request(t.Context(), "GET", "/_origin/ws", nil)
	for name, value := range map[string]string{"Connection": "Upgrade", "Upgrade": "websocket", "Sec-Websocket-Version": "13", "Sec-Websocket-Key": "dGhlIHNhbXBsZSBub25jZQ=="} {
		r.Header.Set(name, value)
	}
	resp, err := f.RoundTrip(r)
	if err != nil || resp.StatusCode != 101 {
		t.Fatal(resp, err)
	}
	want(t, "under way", f.state().Active, slots)
	if _, ok := resp.Body.(io.ReadWriteCloser); !ok {
		t.Error("nothing can be written")
	}
	if _, ok := resp.Body.(interface{ CloseWrite() error }); !ok {
		t.Error("it cannot be half closed")
	}
	resp.Body.Close()
	f.waitIdle()
}

// Requests release their leases no matter when they are canceled.
func TestCanceledRequestsReleaseLeases(t *testing.T) {
	one, two := newBackend(t), newBackend(t)
	slow := func(w http.ResponseWriter, r *http.Request) {
		w.(http.Flusher).Flush()
		io.WriteString(w, patternBytes(0, 1000))
	}
	one.setHandler(slow)
	two.setStatus(503)
	f := newPoolFixture(t, func(cfg *Config) {
		cfg.Hedging = Hedging{Enabled: true, DelayMin: time.Millisecond}
		cfg.Pool.Endpoints[1].Priority = 0
	}, one.address, two.address)
	var work sync.WaitGroup
	for i := range 200 {
		work.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(i)*50*time.Microsecond)
			defer cancel()
			var body io.Reader
			method := "GET"
			if i%3 == 0 {
				method, body = "PUT", &closeCounter{Reader: strings.NewReader("text")}
			}
			if resp, err := f.RoundTrip(f.request(ctx, method, "/", body)); err == nil {
				if i%2 == 0 {
					io.Copy(io.Discard, resp.Body)
				}
				resp.Body.Close()
			}
		})
	}
	work.Wait()
	f.waitIdle()
	for _, e := range f.state().Endpoints {
		if e.Breaker != "closed" {
			t.Errorf("%s: its breaker is %s", e.Address, e.Breaker)
		}
	}
}

// A reload that changes only the pool keeps the connections and the endpoints' statistics.
func TestReloadKeepsThePool(t *testing.T) {
	one, two := newBackend(t), newBackend(t)
	cfg := Config{URL: "http://" + one.address}
	f := newFixture(t, cfg)
	f.get("/")
	dialed := f.stats().ConnectionsDialed.Load()
	cfg.Pool.Endpoints = []pool.Endpoint{{Address: one.address, Weight: new(3)}, {Address: two.address, Priority: 1}}
	apply(t, f, map[string]Config{"o": cfg})
	f.get("/")
	want(t, "dialed", f.stats().ConnectionsDialed.Load(), dialed)
	want(t, "requests that are remembered", f.state().Endpoints[0].Requests, 2)
	cfg.Pool.Endpoints = cfg.Pool.Endpoints[1:]
	apply(t, f, map[string]Config{"o": cfg})
	eventually(t, "the connection to what is gone closes", func() bool { return f.stats().ConnectionsOpen.Load() == 0 })
	f.get("/")
	want(t, "two", two.hits.Load(), 1)
}
