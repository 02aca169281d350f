package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"edgecdn/admin"
)

const chaosConfig = `server: {http: ["{http}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
origins:
  site:
    url: http://site.test
    endpoints: [{address: "A"}, {address: "B"}, {address: "C"}]
    header_timeout: 500ms
    dial_timeout: 500ms
    slow_start: 1s
    health: {type: http, path: /robots.txt, interval: 300ms, timeout: 300ms, rise: 2, fall: 3}
    breaker: {open: 200ms, open_max: 2s}
hosts: [{names: ["*"], origin: site}]
`

// delayProxy forwards TCP connections. If delay is set, it delays the data from the server.
type delayProxy struct {
	address string
	delay   atomic.Int64
}

func startDelayProxy(t *testing.T, to string) *delayProxy {
	t.Helper()
	s := &delayProxy{address: freeAddress(t)}
	listener, err := net.Listen("tcp", s.address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			server, err := net.Dial("tcp", to)
			if err != nil {
				client.Close()
				continue
			}
			go func() { _, _ = io.Copy(server, client); server.Close() }()
			go func() {
				defer client.Close()
				buf := make([]byte, 32<<10)
				for {
					n, err := server.Read(buf)
					if err != nil {
						return
					}
					if d := time.Duration(s.delay.Load()); d > 0 {
						<-time.After(d)
					}
					if _, err := client.Write(buf[:n]); err != nil {
						return
					}
				}
			}()
		}
	}()
	return s
}

// chaosLoad generates load and counts the outcomes.
type chaosLoad struct {
	n                    *node
	client               *http.Client
	requestsSent         atomic.Int64
	countByStatusClass   [6]atomic.Int64 // by status class; 0 is no response
	maxLatency           atomic.Int64
	unavailableResponses atomic.Int64 // 503s with Retry-After and Proxy-Status
	mu                   sync.Mutex
	failures             []string
}

func (c *chaosLoad) reset() {
	c.requestsSent.Store(0)
	c.maxLatency.Store(0)
	for i := range c.countByStatusClass {
		c.countByStatusClass[i].Store(0)
	}
}

// sendLoad sends requests at a fixed interval for d, without waiting for earlier responses.
func (c *chaosLoad) sendLoad(query string, every, d time.Duration) {
	var work sync.WaitGroup
	defer work.Wait()
	tick := time.NewTicker(every)
	defer tick.Stop()
	for end := time.Now().Add(d); time.Now().Before(end); <-tick.C {
		id := c.requestsSent.Add(1)
		work.Go(func() {
			start := time.Now()
			resp, err := c.client.Get(fmt.Sprintf("http://%s/_origin/respond?size=100&header=Cache-Control:no-store&id=%d&%s", c.n.http, id, query))
			class := 0
			if err == nil {
				var body []byte
				if body, err = io.ReadAll(resp.Body); err == nil {
					class = resp.StatusCode / 100
				}
				resp.Body.Close()
				if resp.StatusCode == 503 && resp.Header.Get("Retry-After") != "" && strings.Contains(resp.Header.Get("Proxy-Status"), "error=destination_unavailable") {
					c.unavailableResponses.Add(1)
				}
				_ = body
			}
			c.countByStatusClass[class].Add(1)
			took := int64(time.Since(start))
			for old := c.maxLatency.Load(); took > old && !c.maxLatency.CompareAndSwap(old, took); old = c.maxLatency.Load() {
			}
			if class != 2 {
				c.mu.Lock()
				if len(c.failures) < 5 {
					text := fmt.Sprint(err)
					if resp != nil {
						text = resp.Status + " " + resp.Header.Get("Proxy-Status")
					}
					c.failures = append(c.failures, text)
				}
				c.mu.Unlock()
			}
		})
	}
}

// origins returns the state of the node's origins, as edge origins reports it.
func (n *node) origins(t *testing.T) []admin.Origin {
	t.Helper()
	stdout, stderr, code := run(t, filepath.Join(binDir, "edge"), "origins", "--data", n.dataDir, "--json")
	var all admin.Origins
	if err := json.Unmarshal([]byte(stdout), &all); err != nil || code != 0 {
		t.Fatalf("edge origins: %v, %s", err, stderr)
	}
	return all.Origins
}

// Under steady load, endpoints are killed, suspended, slowed down and restored, and no request fails.
// When all endpoints fail, they get at most 1.2 times the offered load, and clients get error
// responses.
func TestChaos(t *testing.T) {
	a, b, c := startOrigin(t), startOrigin(t), startOrigin(t)
	slow := startDelayProxy(t, c.address)
	n, _ := startConfigured(t, strings.NewReplacer(`"A"`, `"`+a.address+`"`, `"B"`, `"`+b.address+`"`, `"C"`, `"`+slow.address+`"`).Replace(chaosConfig))
	run := &chaosLoad{n: n, client: &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 200}}}
	t.Cleanup(run.client.CloseIdleConnections)
	history := startTimeline(t, n)
	const every = 10 * time.Millisecond
	steps := []struct {
		name string
		do   func()
	}{
		{"all are well", func() {}},
		{"kill A", a.kill},
		{"start A", func() { a.start(t) }},
		{"stop B", func() { b.signal(t, syscall.SIGSTOP) }},
		{"continue B", func() { b.signal(t, syscall.SIGCONT) }},
		{"C is slow", func() { slow.delay.Store(int64(300 * time.Millisecond)) }},
		{"C is fast", func() { slow.delay.Store(0) }},
	}
	for _, step := range steps {
		history.mark(step.name)
		step.do()
		run.sendLoad("", every, 1500*time.Millisecond)
		if bad := run.requestsSent.Load() - run.countByStatusClass[2].Load(); bad != 0 {
			t.Errorf("%s: %d of %d requests failed: %q", step.name, bad, run.requestsSent.Load(), run.failures)
		}
		run.reset()
	}
	// Store a response that will become stale, then make all endpoints fail.
	stale := "http://" + n.http + "/_origin/respond?body=kept&header=Cache-Control:max-age=1,stale-if-error=600"
	get := func(url string) (*http.Response, string) {
		resp, err := run.client.Get(url)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, _ := io.ReadAll(resp.Body)
		return resp, string(body)
	}
	get(stale)
	before := a.requestCount(t, "/_origin/respond") + b.requestCount(t, "/_origin/respond") + c.requestCount(t, "/_origin/respond")
	history.mark("all say 503")
	run.failures = nil
	run.sendLoad("status=503", every, 4*time.Second)
	seen := a.requestCount(t, "/_origin/respond") + b.requestCount(t, "/_origin/respond") + c.requestCount(t, "/_origin/respond") - before
	t.Logf("all say 503: %d requests offered, endpoints saw %d; the slowest was answered after %v", run.requestsSent.Load(), seen, time.Duration(run.maxLatency.Load()))
	if seen*10 > run.requestsSent.Load()*12 {
		t.Errorf("%d requests offered, endpoints saw %d", run.requestsSent.Load(), seen)
	}
	if run.countByStatusClass[5].Load() != run.requestsSent.Load() {
		t.Errorf("%d of %d answered with 5xx", run.countByStatusClass[5].Load(), run.requestsSent.Load())
	}
	history.mark("all are dead")
	a.kill()
	b.kill()
	c.kill()
	eventually(t, "nobody is left", func() bool { resp, _ := get("http://" + n.http + "/x"); return resp.StatusCode == 503 })
	resp, body := get(stale)
	if resp.StatusCode != 200 || body != "kept" || !strings.Contains(resp.Header.Get("Cache-Status"), "fwd=stale") {
		t.Errorf("stale-if-error: %d %q, %q", resp.StatusCode, body, resp.Header.Get("Cache-Status"))
	}
	run.reset()
	run.unavailableResponses.Store(0)
	run.sendLoad("", every, time.Second)
	slowest := time.Duration(run.maxLatency.Load())
	t.Logf("all are dead: %d requests offered, %d answered by ourselves, the slowest after %v", run.requestsSent.Load(), run.unavailableResponses.Load(), slowest)
	if run.countByStatusClass[5].Load() != run.requestsSent.Load() || run.unavailableResponses.Load() < run.requestsSent.Load()/2 {
		t.Errorf("all dead: of %d %d answered with 5xx, %d with Retry-After and Proxy-Status, the slowest after %v",
			run.requestsSent.Load(), run.countByStatusClass[5].Load(), run.unavailableResponses.Load(), slowest)
	}
	history.mark("all are back")
	a.start(t)
	b.start(t)
	c.start(t)
	eventually(t, "it is as before", func() bool {
		for _, e := range n.origins(t)[0].Endpoints {
			if e.Breaker != "closed" || e.Health != "up" {
				get("http://" + n.http + "/_origin/respond?size=1&header=Cache-Control:no-store")
				return false
			}
		}
		return true
	})
	run.reset()
	run.sendLoad("", every, time.Second)
	if bad := run.requestsSent.Load() - run.countByStatusClass[2].Load(); bad != 0 {
		t.Errorf("after all: %d of %d failed: %q", bad, run.requestsSent.Load(), run.failures)
	}
	history.stop()
	if file := os.Getenv("EDGE_PLOT"); file != "" {
		writeFile(t, file, history.plot())
	}
}

// timeline samples the state of the node's endpoints over time.
type timeline struct {
	start   time.Time
	cancel  context.CancelFunc
	done    chan struct{}
	marks   []timelineMark
	samples []timelineSample
}

type timelineMark struct {
	at   time.Duration
	name string
}

type timelineSample struct {
	at     time.Duration
	origin admin.Origin
}

func startTimeline(t *testing.T, n *node) *timeline {
	t.Helper()
	token, err := os.ReadFile(filepath.Join(n.dataDir, admin.TokenFile))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	l := &timeline{start: time.Now(), cancel: cancel, done: make(chan struct{})}
	t.Cleanup(l.stop)
	go func() {
		defer close(l.done)
		tick := time.NewTicker(50 * time.Millisecond)
		defer tick.Stop()
		for {
			r, _ := http.NewRequestWithContext(ctx, "GET", "http://"+n.admin+"/v1/origins", nil)
			r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
			if resp, err := http.DefaultClient.Do(r); err == nil {
				var all admin.Origins
				if json.NewDecoder(resp.Body).Decode(&all) == nil && len(all.Origins) == 1 {
					l.samples = append(l.samples, timelineSample{time.Since(l.start), all.Origins[0]})
				}
				resp.Body.Close()
			}
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
	}()
	return l
}

func (l *timeline) mark(name string) {
	l.marks = append(l.marks, timelineMark{time.Since(l.start), name})
}

func (l *timeline) stop() {
	l.cancel()
	<-l.done
}

// plot returns an SVG image with a band for each endpoint's state, and the rates of attempts and
// retries.
func (l *timeline) plot() string {
	const left, width, band = 70, 860, 34
	total := l.samples[len(l.samples)-1].at
	x := func(at time.Duration) float64 { return left + width*float64(at)/float64(total) }
	endpoints := len(l.samples[0].origin.Endpoints)
	height := 60 + (endpoints+2)*(band+22)
	var b strings.Builder
	fmt.Fprintf(&b, `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 %d %d" font-family="sans-serif" font-size="11">`+"\n", left+width+20, height)
	fmt.Fprintf(&b, `<rect width="%d" height="%d" fill="white"/>`+"\n", left+width+20, height)
	colours := map[string]string{"closed": "#a8d5a2", "half-open": "#f2d16b", "open": "#d9705f", "down": "#888888"}
	for i, name := range []string{"closed", "half-open", "open", "down"} {
		fmt.Fprintf(&b, `<rect x="%d" y="8" width="10" height="10" fill="%s"/><text x="%d" y="17">%s</text>`+"\n", left+i*110, colours[name], left+i*110+15, name)
	}
	row := func(i int) int { return 50 + i*(band+22) }
	for e := range endpoints {
		fmt.Fprintf(&b, `<text x="6" y="%d">%s</text>`+"\n", row(e)+20, string(rune('A'+e)))
	}
	bars := func(i int, name, colour string, count func(a, b *timelineSample) float64) {
		most := 1.0
		for k := 1; k < len(l.samples); k++ {
			most = max(most, count(&l.samples[k-1], &l.samples[k]))
		}
		fmt.Fprintf(&b, `<text x="6" y="%d">%s</text><text x="6" y="%d">max %.0f/s</text>`+"\n", row(i)+14, name, row(i)+28, most)
		for k := 1; k < len(l.samples); k++ {
			h := band * count(&l.samples[k-1], &l.samples[k]) / most
			fmt.Fprintf(&b, `<rect x="%.1f" y="%.1f" width="%.1f" height="%.1f" fill="%s"/>`, x(l.samples[k-1].at), float64(row(i)+band)-h, x(l.samples[k].at)-x(l.samples[k-1].at), h, colour)
		}
	}
	for e := range endpoints {
		state := func(m *timelineSample) string {
			if m.origin.Endpoints[e].Health == "down" {
				return "down"
			}
			return m.origin.Endpoints[e].Breaker
		}
		for from := 0; from < len(l.samples); {
			to := from
			for to < len(l.samples)-1 && state(&l.samples[to]) == state(&l.samples[from]) {
				to++
			}
			fmt.Fprintf(&b, `<rect x="%.1f" y="%d" width="%.1f" height="%d" fill="%s"/>`+"\n", x(l.samples[from].at), row(e), x(l.samples[to].at)-x(l.samples[from].at), band, colours[state(&l.samples[from])])
			from = max(to, from+1)
		}
	}
	rate := func(a, b *timelineSample, n func(m *timelineSample) uint64) float64 {
		return float64(n(b)-n(a)) / (b.at - a.at).Seconds()
	}
	bars(endpoints, "tries", "#1f77b4", func(a, b *timelineSample) float64 {
		return rate(a, b, func(m *timelineSample) (n uint64) {
			for _, e := range m.origin.Endpoints {
				n += e.Requests
			}
			return n
		})
	})
	bars(endpoints+1, "retries", "#d8b365", func(a, b *timelineSample) float64 {
		return rate(a, b, func(m *timelineSample) uint64 { return m.origin.Retries })
	})
	for i, m := range l.marks {
		fmt.Fprintf(&b, `<line x1="%.1f" y1="38" x2="%.1f" y2="%d" stroke="#333" stroke-dasharray="2,3"/><text x="%.1f" y="%d" font-size="9">%s</text>`+"\n",
			x(m.at), x(m.at), height-18, x(m.at)+2, 34+(i%2)*10, m.name)
	}
	for s := time.Duration(0); s <= total; s += 2 * time.Second {
		fmt.Fprintf(&b, `<text x="%.1f" y="%d" font-size="9">%v</text>`+"\n", x(s), height-6, s)
	}
	b.WriteString("</svg>\n")
	return b.String()
}
