package e2e

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"edgecdn/cmd/origin/script"
)

// A cold URL under 1,000 simultaneous requests makes one origin request.
func TestCollapse(t *testing.T) {
	for _, tt := range []struct {
		name string
		more []string
	}{
		{"length", nil},
		{"chunked", []string{"chunked", "1", "chunks", "5"}},
	} {
		t.Run(tt.name, func(t *testing.T) { testCollapse(t, tt.more...) })
	}
}

// requestBatch is a client and the number of concurrent requests that it sends.
type requestBatch struct {
	*client
	requests int
}

func testCollapse(t *testing.T, more ...string) {
	o := startOrigin(t)
	n := startEdge(t, o)
	// Each h2 and h3 client has one connection. All clients use TLS, because the scheme is part of the
	// cache key.
	h1 := newClient(t, n, "h1")
	h1.baseURL = "https://" + n.https
	batches := []requestBatch{{h1, 400}}
	for range 3 {
		batches = append(batches, requestBatch{newClient(t, n, "h2"), 100}, requestBatch{newClient(t, n, "h3"), 100})
	}
	// Open the h2 and h3 connections first, so that the following requests share them.
	for _, b := range batches {
		b.get(t, "/_origin/echo")
	}
	// The origin responds after a second. If the machine stalls and too few requests collapse, repeat
	// with a longer delay.
	collapsed, rounds := 0, int64(0)
	for delay := time.Second; collapsed < 100; delay *= 2 {
		if delay > 8*time.Second {
			t.Fatalf("only %d requests were collapsed: too few to show anything", collapsed)
		}
		target := scriptedResponseTarget(append([]string{"size", "100kB", "delay", delay.String(), "header", "Cache-Control:max-age=600"}, more...)...)
		rounds++
		collapsed = requestConcurrently(t, batches, target)
		if got := o.requestCount(t, "/_origin/respond"); got != rounds {
			t.Fatalf("the origin saw %d requests, want %d", got, rounds)
		}
	}
}

// requestConcurrently makes all batches request a 100 kB target at once, and returns the number of
// collapsed requests.
func requestConcurrently(t *testing.T, batches []requestBatch, target string) (collapsed int) {
	t.Helper()
	want := make([]byte, 100_000)
	script.Pattern(want, 0)
	start := make(chan struct{})
	var wg sync.WaitGroup
	var mu sync.Mutex
	outcomes := map[string]int{}
	note := func(format string, args ...any) {
		mu.Lock()
		defer mu.Unlock()
		outcomes[fmt.Sprintf(format, args...)]++
	}
	sent := 0
	for _, b := range batches {
		for range b.requests {
			sent++
			req := b.request(t, "GET", target, nil)
			wg.Go(func() {
				<-start
				a, err := b.tryDo(req)
				switch {
				case err != nil:
					note("problem: %s: %v", b.name, err)
				case a.StatusCode != 200 || a.body != string(want):
					note("problem: %s: status %d, %d bytes", b.name, a.StatusCode, len(a.body))
				default:
					note("%s", a.Header.Get("Cache-Status"))
				}
			})
		}
	}
	close(start)
	wg.Wait()
	if sent != 1000 {
		t.Fatalf("%d requests sent", sent)
	}
	for outcome, count := range outcomes {
		if strings.HasPrefix(outcome, "problem: ") {
			t.Errorf("%d times %s", count, outcome)
		}
		if strings.Contains(outcome, "collapsed") {
			collapsed += count
		}
	}
	t.Logf("outcomes %v", outcomes)
	return collapsed
}
