package peer

// These tests check that failures give a client the same response with sharing as without.

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// get returns the status and body of a target.
func (n *testNode) get(target string, fields ...string) string {
	resp := n.sendRequest("GET", target, fields...)
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	return fmt.Sprint(resp.StatusCode, " ", string(body))
}

// ownedTargets returns count targets that start with prefix and are owned by n.
func (n *testNode) ownedTargets(prefix string, count int) (all []string) {
	for i := 0; len(all) < count; i++ {
		if target := fmt.Sprint(prefix, i); n.peers.Owner("fra", n.request("GET", target, nil)) == n.name {
			all = append(all, target)
		}
	}
	return all
}

// viaOwner reports whether a request at the origin has passed through more than one node.
func viaOwner(r *http.Request) bool {
	return strings.Contains(strings.Join(r.Header.Values("Cdn-Loop"), ","), ",")
}

func abortResponse(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }

func badGateway(w http.ResponseWriter, _ *http.Request) {
	w.Header().Del("Cache-Control")
	w.WriteHeader(http.StatusBadGateway)
}

func TestOwnerCannotReachOrigin(t *testing.T) {
	for name, tt := range map[string]struct {
		host string
		fail http.HandlerFunc
	}{"reset": {"", abortResponse}, "502": {"", badGateway}, "stale": {"cache: {stale_if_error: 1h}", badGateway}} {
		t.Run(name, func(t *testing.T) {
			var broken atomic.Bool
			s, requester, owner := startOwnerAndRequester(t, tt.host, func(w http.ResponseWriter, r *http.Request) {
				if broken.Load() && viaOwner(r) {
					tt.fail(w, r)
					return
				}
				fmt.Fprint(w, broken.Load())
			})
			targets := owner.ownedTargets("/", failuresMax+1)
			for _, target := range targets {
				requester.get(target)
			}
			s.purge(tt.host != "")
			broken.Store(true)
			for _, target := range targets {
				if got := requester.get(target); got != "200 true" {
					t.Errorf("%s: %s", target, got)
				}
			}
			if requester.peers.Owner("fra", requester.request("GET", path, nil)) != requester.name {
				t.Fatal("the owner is not skipped")
			}
			broken.Store(false)
			eventually(t, "a check restores the owner", func() bool {
				requester.get(fmt.Sprint("/new/", time.Now().UnixMilli()/100))
				return requester.peers.Suspended("o") == nil
			})
		})
	}
}

func TestFailureIsAttributedToOwnerOrOrigin(t *testing.T) {
	const timeout = originFailure("http_response_timeout")
	request := func(target string) *cache.PeerRequest {
		return &cache.PeerRequest{Target: target, Route: &route.Route{Origin: "o"}}
	}
	for _, tt := range []struct {
		err       error
		took      time.Duration
		meanwhile string
		retry     cache.Retry
		suspended bool
	}{
		{timeout, time.Minute, "", cache.RetryNever, true},
		{timeout, time.Minute, "self", cache.RetryOnce, true},
		{timeout, time.Minute, "self owner", cache.RetryNever, false},
		{timeout, time.Minute, "self outage", cache.RetryNever, false},
		{refusalError("connection_timeout"), 5 * time.Second, "", cache.RetryAsUsual, true},
		{refusalError("connection_refused"), 0, "", cache.RetryAsUsual, false},
		{refusalError("connection_terminated"), 0, "", cache.RetryOnce, false},
		{refusalError("connection_terminated"), 0, "outage", cache.RetryNever, false},
		{refusalError("connection_terminated"), 0, "retries-off", cache.RetryNever, false},
		{refusalError("pass"), time.Minute, "", cache.RetryAsUsual, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, m, start := new(Peers), new(member), time.Now()
			p.Apply(configWith(time.Second))
			p.memberSnapshot.Store(&memberSnapshot{members: map[string]*member{"a": m}})
			time.Sleep(tt.took)
			for event := range strings.FieldsSeq(tt.meanwhile) {
				switch event {
				case "self":
					p.Observe(&request("/other").Request, false)
				case "owner":
					p.recordOutcome(m, request("/other"), start, new(cache.PeerResponse), nil)
				case "retries-off":
					p.Apply(Config{Origins: map[string]Origin{"o": {NoRetries: true, HeaderTimeout: time.Minute}}})
				case "outage":
					for i := range failuresMax {
						p.Observe(&request(fmt.Sprint("/", i)).Request, true)
					}
				}
			}
			for range 2 * failuresMax { // always the same URL
				if retry := p.recordOutcome(m, request(path), start, nil, tt.err); retry != tt.retry || (p.Suspended("o") != nil) != tt.suspended {
					t.Fatalf("%+v: retry %v, suspended %v", tt, retry, p.Suspended("o"))
				}
			}
		})
	}
}

func TestOwnersServeDuringAnOutage(t *testing.T) {
	var down atomic.Bool
	s, requester, owner := startOwnerAndRequester(t, "cache: {stale_if_error: 1h}", func(w http.ResponseWriter, r *http.Request) {
		if down.Load() {
			badGateway(w, r)
		}
	})
	targets := owner.ownedTargets("/", 8)
	for _, target := range targets {
		owner.get(target)
	}
	s.purge(true)
	down.Store(true)
	for _, target := range targets {
		if got := requester.get(target); got != "200 " {
			t.Errorf("%s: %s", target, got)
		}
	}
	if n := len(s.originFetches()); n > 2*len(targets)+failuresMax {
		t.Errorf("%d origin requests", n)
	}
}

func TestOutOfServiceNodeOwnsNothing(t *testing.T) {
	s := newSite(t, "", serveHello, "fra", "fra", "shield")
	requester, target := s.nodes[0], s.nodes[1].ownedTargets("/", 1)[0]
	for _, n := range s.nodes[1:] {
		requester.editMember(n, func(m *cluster.Member) { m.OutOfService = true })
	}
	requester.get(target)
	requester.expectResults("")
}

func TestRetriesDoNotMultiply(t *testing.T) {
	s := newSite(t, "", abortResponse, "fra", "fra", "shield")
	if got := s.nodes[0].get(s.nodes[1].ownedTargets("/", 1)[0]); !strings.HasPrefix(got, "502") {
		t.Error(got)
	}
	s.expectFetches(3 + 1 + 1)
}

// A paused owner resumes while the origin is still handling the other node's request.
func TestPausedOwnerDoesNotRefetchSingleUseURL(t *testing.T) {
	var used atomic.Bool
	arrived, finish := make(chan struct{}), make(chan struct{})
	s, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		if w.Header().Set("Cache-Control", "no-store"); !used.Swap(true) {
			close(arrived)
			<-finish
			serveHello(w, r)
		}
	})
	requester.peers.Apply(configWith(time.Millisecond))
	owner.pauseMu.Lock()
	var client sync.WaitGroup
	client.Go(func() { requester.expectBody("hello") })
	<-arrived
	owner.pauseMu.Unlock()
	eventually(t, "the owner responds", func() bool { return requester.peers.stats.Requests[resultSlow].Load() == 1 })
	close(finish)
	client.Wait()
	s.expectFetches(1)
}

func TestUnstorablePathsGoToTheOrigin(t *testing.T) {
	_, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.RequestURI, "public") {
			w.Header().Set("Cache-Control", "private")
		}
		fmt.Fprint(w, viaOwner(r))
	})
	for _, tt := range []struct{ prefix, want string }{
		{"/export?id=", "o--"},
		{"/export?public=", "-oo"},
		{"/login/", "oooooooo--"},
		{"/mixed/public", "o"},
		{"/mixed/", "oooooooooo"},
	} {
		got := ""
		for _, target := range owner.ownedTargets(tt.prefix, len(tt.want)) {
			got += map[string]string{"200 true": "o", "200 false": "-"}[requester.get(target)]
		}
		if got != tt.want {
			t.Errorf("%s: %s, want %s (o: through the owner)", tt.prefix, got, tt.want)
		}
	}
}

// slowConn reads at most 100 kB a second.
type slowConn struct{ net.Conn }

func (c slowConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	<-time.After(time.Duration(n) * time.Second / 100_000)
	return n, err
}

func TestCongestedOwnerIsSkipped(t *testing.T) {
	if testing.Short() {
		t.Skip("waits in real time")
	}
	body := randomString(200_000)
	_, requester, owner := startOwnerAndRequester(t, "", serveFile(`"1"`, body))
	m := requester.peers.memberSnapshot.Load().members[owner.name]
	m.fastestConnect.Store(1)
	requester.congested.Store(true)
	requester.peers.Apply(configWith(slowBodyTolerance))
	eventually(t, "the owner is skipped after misses alone", func() bool {
		if got := requester.get(fmt.Sprint("/", time.Now().UnixNano())); got != "200 "+body {
			t.Errorf("got %d bytes", len(got))
		}
		return m.congested.active() && m.shouldSkip()
	})
}

func TestReplacedLargeFile(t *testing.T) {
	const size = 33 << 20
	var replaced atomic.Bool
	before, after := strings.Repeat("a", size), strings.Repeat("b", size)
	_, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		map[bool]http.HandlerFunc{false: serveFile(`"a"`, before), true: serveFile(`"b"`, after)}[replaced.Load()](w, r)
	})
	targets := owner.ownedTargets("/", 50)
	target := targets[slices.IndexFunc(targets, func(target string) bool { // the second run of slices belongs to the requester
		return requester.peers.Next("o", message.LevelClient, cache.OwnerHash(requester.request("GET", target, nil))+1).Node == ""
	})]
	requester.get(target, "Range: bytes=0-0")
	replaced.Store(true)
	for _, span := range []string{"-1", "0-0"} {
		if got := requester.get(target, "Range: bytes="+span); got != "206 b" {
			t.Errorf("bytes %s: %s", span, got)
		}
	}
	eventually(t, "the owner drops the old file", func() bool { return owner.get(target, "Range: bytes=0-0") == "206 b" })
}

// A single node never retries once the origin has sent a header, so two nodes must not either.
func TestOriginFailsAfterItsHeader(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("Content-Length", "5")
		w.(http.Flusher).Flush()
		abortResponse(w, r)
	})
	for i, target := range owner.ownedTargets("/", failuresMax) {
		start := time.Now()
		if got := requester.get(target); !strings.HasPrefix(got, "502") {
			t.Errorf("%s: %s, want 502", target, got)
		}
		s.expectFetches(i + 1)
		if time.Since(start) >= slowFailureThreshold && requester.peers.Suspended("o") != nil {
			break // on a busy machine: one slow failure is enough
		}
	}
	if requester.peers.Suspended("o") == nil {
		t.Error("the owner is not skipped, although the fault may be its own")
	}
}

// Frameworks add an ETag to every page, which makes even a one-time link storable.
func TestOwnerCheckUsesOnlyURLsWithFreshResponses(t *testing.T) {
	_, requester, owner := startOwnerAndRequester(t, "", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", r.URL.RawQuery)
		w.Header().Set("ETag", `W/"1"`)
	})
	health := requester.peers.memberSnapshot.Load().members[owner.name].originHealth.forOrigin("o")
	health.recordFailure(0, true)
	health.scheduleCheck(0)
	for _, directives := range []string{"", "max-age=0", "no-cache,max-age=600", "max-age=600"} {
		requester.get("/confirm?" + directives)
		if checks := requester.peers.stats.Checks.Load(); (checks > 0) != (directives == "max-age=600") {
			t.Fatalf("%d checks after Cache-Control: %s", checks, directives)
		}
	}
}
