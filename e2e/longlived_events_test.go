package e2e

import (
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync/atomic"
	"testing"
)

func TestEventsAreNeitherStoredNorDelayed(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	o.handleWithBarrier("/together", 10)
	n := longLivedConfig{host: `cache: {freshness: [{lifetime: 1h}], compress: {passing: true}}`}.start(t, o.URL)
	for i, protocol := range protocols {
		for _, accept := range []string{"text/event-stream", "*/*"} {
			s := openEvents(t, n, protocol, "/events", "Accept", accept, "Accept-Encoding", "br")
			o.publish(t, i)
			s.wantEvents(t, i)
			s.close()
		}
	}
	eventually(t, "the origin has no subscribers", func() bool { return o.subscribers.Load() == 0 })

	c := newClient(t, n, "h2")
	c.get(t, "/late/0s").want(t, 200, ".*detail=events")
	c.get(t, "/page", "Accept", "text/event-stream").want(t, 200, ".*stored.*")
	awaitMetric(t, n, 0, "edge_cache_fills")
	c.get(t, "/page", "Accept", "text/event-stream").want(t, 200, ".*; hit.*")

	clients := map[string]func(*testing.T){}
	for i := range 10 {
		clients[fmt.Sprint(i)] = func(t *testing.T) { openEvents(t, n, "h1", "/together").wantEvents(t, "together") }
	}
	runConcurrently(t, clients)
}

// handleWithBarrier registers a handler that sends no response header until the given number of
// requests have arrived. It hangs if edge makes one request wait for another's response.
func (o *longLivedOrigin) handleWithBarrier(path string, requests int64) {
	var arrived atomic.Int64
	complete := make(chan struct{})
	o.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		if arrived.Add(1) == requests {
			close(complete)
		}
		select {
		case <-complete:
			sendEvents(w, "data: together\n\n")
		case <-r.Context().Done():
		}
	})
}

// dropEventStream closes the origin's connection for a shared event stream.
func (o *longLivedOrigin) dropEventStream(t *testing.T, n *node) {
	t.Helper()
	o.CloseClientConnections()
	eventually(t, "the origin notices the cut", func() bool {
		return o.subscribers.Load() == 0 || metricSum(t, n, "edge_shared_events_reconnects_total") > 0
	})
}

func TestSharedEvents(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	n := longLivedConfig{host: "events: {share: true}"}.start(t, o.URL)
	o.publish(t, 1)
	o.publish(t, 2)
	var clients []*duplexStream
	for i := range 50 {
		clients = append(clients, openEvents(t, n, []string{"h1s", "h2", "h3"}[i%3], "/events"))
	}
	last := 2
	next := func() {
		last++
		o.publish(t, last)
		for _, c := range clients {
			c.wantEvents(t, last)
		}
	}
	next()
	next()
	replayed := openEvents(t, n, "h2", "/events", "Last-Event-ID", "3")
	replayed.wantEvents(t, 4)
	if got := o.subscribers.Load(); got != 1 {
		t.Fatalf("%d subscribers at the origin", got)
	}
	clients = append(clients, replayed)
	o.dropEventStream(t, n)
	next()

	behind := openEvents(t, n, "h1s", "/events", "Last-Event-ID", "1") // older than the shared stream
	behind.wantEvents(t, 2, 3, 4, 5)
	clients = append(clients, behind)
	next()
	eventually(t, "the client has moved to the shared stream", func() bool { return o.subscribers.Load() == 1 })
	next()

	edge(t, "drain", "--data", n.dataDir)
	for _, c := range clients {
		_, err := io.ReadAll(c)
		noError(t, err)
	}
	awaitMetric(t, n, 0, "edge_shared_events_clients")
}

// The origin echoes Name, which shows whose stream a client is on.
func TestPersonalEventsAreNotShared(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	o.HandleFunc("/greet/", func(w http.ResponseWriter, r *http.Request) {
		maps.Copy(w.Header(), r.URL.Query())
		w.Header().Set("Name", r.Header.Get("Name"))
		sendEvents(w, "")
		<-r.Context().Done()
	})
	n := longLivedConfig{host: `events: {share: true}, routes: [{path: /greet/bypass, cache: {bypass: true}},
  {path: /greet/only, cache: {key: {only: true}}}, {path: /greet/keyed, cache: {key: {cookies: [id], headers: [Authorization]}}}]`}.start(t, o.URL)
	for _, tt := range []struct{ path, field, want string }{
		{"public", "Other", "000"},
		{"only", "Cookie", "000"},
		{"cookie", "Cookie", "012"},
		{"authorization", "Authorization", "012"},
		{"keyed", "Cookie", "011"},
		{"keyed", "Authorization", "011"},
		{"bypass", "Other", "012"},
		{"?Cache-Control=private", "Other", "012"},
		{"?Set-Cookie=a", "Other", "012"},
		{"?Vary=*", "Other", "012"},
		{"?Vary=Origin", "Origin", "011"},
	} {
		got := ""
		for i, value := range []string{"id=a", "id=b", "id=b"} {
			got += openEvents(t, n, "h1", "/greet/"+tt.path, "Name", fmt.Sprint(i), tt.field, value).resp.Header.Get("Name")
		}
		if got != tt.want {
			t.Errorf("%+v: three clients got the streams %s", tt, got)
		}
	}
}

func TestSharedEventsEndWhenVaryChanges(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	o.HandleFunc("/changes", func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Last-Event-ID") == "" {
			sendEvents(w, "retry: 100\nid: 1\ndata: public\n\n")
			return
		}
		w.Header().Set("Vary", "Name")
		sendEvents(w, "data: personal\n\n")
	})
	s := openEvents(t, longLivedConfig{host: "events: {share: true}"}.start(t, o.URL), "h1", "/changes")
	s.wantEvents(t, "public")
	if line, err := s.ReadString('a'); err != io.EOF { // heartbeats may come, but no "data"
		t.Errorf("after the reconnect: %q, %v", line, err)
	}
}

// cache.key.only strips cookies from shared fetches, but not from a client's own event stream.
func TestUnsharedEventsKeepCookies(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, false)
	o.HandleFunc("/mine/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", r.URL.RawQuery)
		sendEvents(w, "data: "+r.Header.Get("Cookie")+"\n\n")
	})
	n := longLivedConfig{host: "cache: {key: {only: true}}, routes: [{path: /mine/shared, events: {share: true}}]"}.start(t, o.URL)
	for _, path := range []string{"/mine/?no-cache", "/mine/?private", "/mine/shared?private"} {
		openEvents(t, n, "h1", path, "Cookie", "id=a").wantEvents(t, "id=a")
	}
}
