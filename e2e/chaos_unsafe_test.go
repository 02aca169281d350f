package e2e

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"
)

const unsafeMethodsConfig = `server: {http: ["{http}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
origins:
  site:
    url: http://site.test
    endpoints: [{address: "A"}, {address: "B"}]
    dial_timeout: 500ms
    slow_start: 500ms
    breaker: {open: 100ms, open_max: 500ms}
hosts:
  - names: ["*"]
    origin: site
    idempotency_key: true
    routes: [{path: /untrusted/*, idempotency_key: false}]
`

// countingEndpoint is an origin endpoint that counts the requests it executes, and can be killed in the
// middle of one.
type countingEndpoint struct {
	address    string
	executions *executionCounts
	server     *http.Server
	handlers   sync.WaitGroup
}

// executionCounts records how often each request was executed, across all endpoints.
type executionCounts struct {
	mu        sync.Mutex
	byRequest map[string]int
}

func (c *countingEndpoint) start(t *testing.T) {
	t.Helper()
	listener, err := net.Listen("tcp", c.address)
	if err != nil {
		t.Fatal(err)
	}
	c.server = &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		c.executions.mu.Lock()
		c.executions.byRequest[r.Header.Get("X-Request")]++
		c.executions.mu.Unlock()
		<-time.After(20 * time.Millisecond) // executed, but not yet acknowledged
		w.WriteHeader(http.StatusCreated)
	})}
	server := c.server
	c.handlers.Go(func() { _ = server.Serve(listener) })
}

// kill closes all connections, including those with requests in flight.
func (c *countingEndpoint) kill() {
	_ = c.server.Close()
	c.handlers.Wait()
}

// Endpoints are killed under a steady load of unsafe requests. Requests that may be retried succeed.
// The others are executed at most once, and fail only if they were in flight when an endpoint died.
func TestChaosWithUnsafeRequests(t *testing.T) {
	executions := &executionCounts{byRequest: map[string]int{}}
	a, b := &countingEndpoint{address: freeAddress(t), executions: executions}, &countingEndpoint{address: freeAddress(t), executions: executions}
	a.start(t)
	b.start(t)
	t.Cleanup(func() { a.kill(); b.kill() })
	n, _ := startConfigured(t, strings.NewReplacer(`"A"`, `"`+a.address+`"`, `"B"`, `"`+b.address+`"`).Replace(unsafeMethodsConfig))
	client := &http.Client{Timeout: 20 * time.Second, Transport: &http.Transport{MaxIdleConnsPerHost: 200}}
	t.Cleanup(client.CloseIdleConnections)
	kinds := []struct {
		name, method, path string
		key, again         bool
	}{
		{"PUT", "PUT", "/", false, true},
		{"POST", "POST", "/", false, false},
		{"POST with a key", "POST", "/", true, true},
		{"POST with a key that is not trusted", "POST", "/untrusted/x", true, false},
	}
	type outcome struct {
		kind     int
		from, to time.Time
		status   int
		why      string
	}
	var mu sync.Mutex
	all := map[string]outcome{}
	send := func(id string, kind int) {
		k := &kinds[kind]
		r, _ := http.NewRequest(k.method, "http://"+n.http+k.path, strings.NewReader("do it"))
		r.Header.Set("X-Request", id)
		if k.key {
			r.Header.Set("Idempotency-Key", id)
		}
		o := outcome{kind: kind, from: time.Now()}
		resp, err := client.Do(r)
		if err != nil {
			o.why = err.Error()
		} else {
			_, _ = io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			o.status, o.why = resp.StatusCode, resp.Header.Get("Proxy-Status")
		}
		o.to = time.Now()
		mu.Lock()
		defer mu.Unlock()
		all[id] = o
	}
	type death struct{ from, to time.Time }
	var deaths []death
	offered := 0
	sendLoad := func(d time.Duration) {
		tick := time.NewTicker(5 * time.Millisecond)
		defer tick.Stop()
		var work sync.WaitGroup
		defer work.Wait()
		for end := time.Now().Add(d); time.Now().Before(end); <-tick.C {
			id, kind := fmt.Sprint(offered), offered%len(kinds)
			offered++
			work.Go(func() { send(id, kind) })
		}
	}
	sendLoad(500 * time.Millisecond) // warm up before any endpoint is killed
	for _, c := range []*countingEndpoint{a, b, a} {
		var work sync.WaitGroup
		work.Go(func() { sendLoad(800 * time.Millisecond) })
		<-time.After(200 * time.Millisecond)
		from := time.Now()
		c.kill()
		deaths = append(deaths, death{from, time.Now()})
		<-time.After(300 * time.Millisecond)
		c.start(t)
		work.Wait()
		eventually(t, "it is as before", func() bool {
			for _, e := range n.origins(t)[0].Endpoints {
				if e.Breaker != "closed" {
					resp, err := client.Get("http://" + n.http + "/again")
					if err == nil {
						resp.Body.Close()
					}
					return false
				}
			}
			return true
		})
	}
	twice, failed := 0, 0
	executions.mu.Lock() // handlers of closed connections may still be running
	defer executions.mu.Unlock()
	for id, o := range all {
		k, times, ok := kinds[o.kind], executions.byRequest[id], o.status == http.StatusCreated
		if times > 1 {
			twice++
		}
		if !ok {
			failed++
		}
		inFlight := false
		for _, d := range deaths {
			inFlight = inFlight || o.from.Before(d.to) && o.to.After(d.from)
		}
		switch {
		case k.again && (!ok || times < 1):
			t.Errorf("%s %s: %d, done %d times: %s", k.name, id, o.status, times, o.why)
		case !k.again && (times > 1 || ok && times != 1):
			t.Errorf("%s %s: %d, done %d times", k.name, id, o.status, times)
		case !k.again && !ok && (!inFlight || o.status != http.StatusBadGateway):
			t.Errorf("%s %s: %d though nobody died: %s", k.name, id, o.status, o.why)
		}
	}
	t.Logf("%d requests, %d failed as they could not be sent again, %d were done twice or more as they may be", len(all), failed, twice)
}
