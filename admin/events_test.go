package admin

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/purge"
)

// pipeWriter is a ResponseWriter whose body can be read while it is written.
type pipeWriter struct {
	*io.PipeWriter
	header http.Header
	mu     sync.Mutex
	status int
}

func (p *pipeWriter) Header() http.Header { return p.header }
func (p *pipeWriter) WriteHeader(status int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.status = status
}
func (p *pipeWriter) Flush() {}

// watch opens the purge event stream and returns its lines. The channel is closed when the stream ends.
func watch(ctx context.Context, s *Server, token string, header ...string) (lines <-chan string) {
	r := testRequest{path: "/v1/purges/events", authorization: "Bearer " + token, header: header}.build().WithContext(ctx)
	out, in := io.Pipe()
	ch := make(chan string, 10_000)
	go func() {
		s.http.Handler.ServeHTTP(&pipeWriter{PipeWriter: in, header: http.Header{}}, r)
		in.Close()
	}()
	go func() {
		defer close(ch)
		for scan := bufio.NewScanner(out); scan.Scan(); {
			ch <- scan.Text()
		}
	}()
	return ch
}

// readEventIDs reads n events and returns the sequence numbers in their IDs; see purgeID.
func readEventIDs(t *testing.T, lines <-chan string, n int) (got []uint64) {
	t.Helper()
	for line := range lines {
		if text, ok := strings.CutPrefix(line, "id: "); ok {
			id, _ := purge.ParseID(text)
			if got = append(got, binary.BigEndian.Uint64(id[8:])); len(got) == n {
				return got
			}
		}
	}
	t.Fatalf("the stream ended after %v", got)
	return nil
}

func TestEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := &purgesFake{}
		s, token, _ := newTestServer(t, &fakeNode{purges: fake})
		ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"purge"}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		all, own := watch(ctx, s, token), watch(ctx, s, ci)
		synctest.Wait()
		if s.stats.Watchers.Load() != 2 {
			t.Errorf("%d watchers", s.stats.Watchers.Load())
		}
		for i, by := range []string{token, ci, token, ci} {
			s.do(postPurge(by, fmt.Sprintf(`{"urls":["https://a/%d"]}`, i)))
		}
		if got := fmt.Sprint(readEventIDs(t, all, 4)); got != "[1 2 3 4]" {
			t.Errorf("all: %s", got)
		}
		if got := fmt.Sprint(readEventIDs(t, own, 2)); got != "[2 4]" {
			t.Errorf("those of ci: %s", got)
		}
		// A client that reconnects receives the events that it missed, oldest first.
		for last, want := range map[int]string{2: "[3 4]", 0: "[1 2 3 4]"} {
			back := watch(ctx, s, token, "Last-Event-ID", purgeID(last).String())
			if got := fmt.Sprint(readEventIDs(t, back, len(strings.Fields(want)))); got != want {
				t.Errorf("after %d: %s, want %s", last, got, want)
			}
		}
		// An idle stream gets heartbeats.
		for range heartbeatInterval / time.Second {
			time.Sleep(time.Second)
		}
		synctest.Wait()
		found := false
		for len(all) > 0 {
			found = <-all == ": still here" || found
		}
		if !found {
			t.Error("no heartbeat")
		}
		// Revoking a token ends its streams at the next heartbeat.
		s.do(testRequest{method: "DELETE", path: "/v1/tokens/ci", authorization: "Bearer " + token})
		synctest.Sleep(heartbeatInterval + time.Second)
		for range own { // until closed
		}
		if s.stats.Watchers.Load() != 3 {
			t.Errorf("%d watchers after one was shut out", s.stats.Watchers.Load())
		}
		// A stream ends when the backend drops its watcher for falling behind.
		fake.closeWatchers()
		synctest.Wait()
		for range all {
		}
		if s.stats.Watchers.Load() != 0 {
			t.Errorf("%d watchers after all were left", s.stats.Watchers.Load())
		}
	})
}

func TestMissedEventsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fake := &purgesFake{}
		s, token, _ := newTestServer(t, &fakeNode{purges: fake})
		for i := range 2 * replayEventsMax {
			fake.receipts = append(fake.receipts, purge.Receipt{ID: purgeID(i + 1), Actor: "x", Targets: []string{"a"}})
		}
		ctx, cancel := context.WithCancel(t.Context())
		lines := watch(ctx, s, token, "Last-Event-ID", purgeID(1).String())
		synctest.Wait()
		cancel()
		events := 0
		for line := range lines {
			if strings.HasPrefix(line, "id: ") {
				events++
			}
		}
		if events != replayEventsMax {
			t.Errorf("%d events, want %d", events, replayEventsMax)
		}
	})
}

func TestWatchersAreBounded(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
	c := findCredential(s.activeConfig.Load().credentials, token)
	for range eventStreamsMax {
		s.jobStreamLimit.slots.acquire(c)
	}
	a := testRequest{path: "/v1/purges/events", authorization: "Bearer " + token}
	if w := s.do(a); w.Code != 503 || s.stats.WatchersRefused.Load() != 1 {
		t.Errorf("one over the bound: %d", w.Code)
	}
	s.jobStreamLimit.slots.release(c)
	a.canceled = true
	for range 3 {
		if w := s.do(a); w.Code != 200 {
			t.Errorf("one within: %d", w.Code)
		}
	}
	a.method = "HEAD"
	if w := s.do(a); w.Code != 200 || w.Body.Len() > 0 || s.jobStreamLimit.slots.total != eventStreamsMax-1 {
		t.Errorf("HEAD: %d %s", w.Code, w.Body)
	}
}

// pipeListener is an in-memory listener for use in a synctest bubble.
type pipeListener chan net.Conn

func (p pipeListener) Accept() (net.Conn, error) {
	conn, ok := <-p
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}
func (p pipeListener) Close() error   { close(p); return nil }
func (p pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

// An event stream outlives the listener's request timeout, and ends when the server stops.
func TestEventStreamOutlivesRequestTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
		listener := make(pipeListener, 1)
		s.listener = listener
		ctx, stop := context.WithCancel(t.Context())
		runErr := make(chan error, 1)
		go func() { runErr <- s.Run(ctx) }()
		conn, serverConn := net.Pipe()
		listener <- serverConn
		fmt.Fprintf(conn, "GET /v1/purges/events HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", token)
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || resp.StatusCode != 200 || resp.Header.Get("Content-Type") != "text/event-stream" {
			t.Fatalf("%v %+v", err, resp)
		}
		lines := make(chan string, 1000)
		go func() {
			defer close(lines)
			for scan := bufio.NewScanner(resp.Body); scan.Scan(); {
				lines <- scan.Text()
			}
		}()
		time.Sleep(3 * requestTimeout)
		s.do(postPurge(token, `{"urls":["https://a/"]}`))
		if got := readEventIDs(t, lines, 1); got[0] != 1 {
			t.Errorf("event %v", got)
		}
		stop()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
		for range lines { // until the server has closed the connection
		}
		conn.Close()
	})
}

// If a reload removes a token or its scopes, its streams end at the next heartbeat. Other streams are
// unaffected.
func TestReloadEndsStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, token, _ := newTestServer(t, &fakeNode{purges: &purgesFake{}})
		kept := s.cfg.Tokens
		removed := addToken(t, s, Token{Name: "gone", Scopes: []string{"purge"}})
		narrowed := addToken(t, s, Token{Name: "less", Scopes: []string{"read"}})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		stays := watch(ctx, s, token)
		ended := []<-chan string{watch(ctx, s, removed), watch(ctx, s, narrowed)}
		synctest.Wait()
		narrow := s.cfg.Tokens[len(s.cfg.Tokens)-1]
		narrow.Scopes = []string{"config"}
		cfg := s.cfg
		cfg.Tokens = append(slices.Clone(kept), narrow)
		if err := s.Apply(cfg); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(heartbeatInterval + time.Second)
		if n := s.stats.Watchers.Load(); n != 1 {
			t.Errorf("%d watchers, want 1", n)
		}
		cancel()
		for _, lines := range append(ended, stays) {
			for range lines { // until closed
			}
		}
	})
}
