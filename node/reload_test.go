package node

// These tests change the configuration while requests are in flight or counted.

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"edgecdn/cache/purged"
)

// edit replaces text in the site's configuration, and reloads it.
func (s *ruleSite) edit(from, to string) {
	s.t.Helper()
	s.save(from, to)
	if err := s.reload(s.t.Context()); err != nil {
		s.t.Fatal(err)
	}
}

// save replaces text in the site's configuration file, which the node then reloads by itself.
func (s *ruleSite) save(from, to string) {
	s.t.Helper()
	file := filepath.Join(s.dir, "edge.yaml")
	text, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(text, []byte(from)) {
		s.t.Fatalf("want %q in the configuration: %v", from, err)
	}
	s.writeFiles("next.yaml=" + strings.ReplaceAll(string(text), from, to))
	if err := os.Rename(filepath.Join(s.dir, "next.yaml"), file); err != nil {
		s.t.Fatal(err)
	}
}

func (s *ruleSite) purgeHost(host string) (order uint64) {
	return s.applyPurge(purged.Purge{Kind: purged.Host, Host: host})
}

func (s *ruleSite) applyPurge(p purged.Purge) (order uint64) {
	s.t.Helper()
	p.At = time.Now()
	order, err := s.cache.Purges().Purge([]purged.Purge{p})
	if err != nil {
		s.t.Fatal(err)
	}
	return order
}

// send sends a request such as "GET /a | Cookie: a=1", and returns the response with its body.
func (s *ruleSite) send(host, line string) (*http.Response, string) {
	listeners, _ := s.server.Addresses()
	parts := strings.Split(line, " | ")
	method, target, _ := strings.Cut(parts[0], " ")
	req := httptest.NewRequest(method, "http://"+listeners[0]+target, nil)
	req.Host = host
	for _, field := range parts[1:] {
		name, value, _ := strings.Cut(field, ": ")
		req.Header.Set(name, value)
	}
	resp, err := (&http.Transport{DisableKeepAlives: true, DisableCompression: true}).RoundTrip(req)
	if err != nil {
		s.t.Errorf("%s: %v", line, err)
		return new(http.Response), ""
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Errorf("%s: %v", line, err)
	}
	return resp, string(body)
}

func (s *ruleSite) await(what string, ok func() bool) {
	s.t.Helper()
	for deadline := time.Now().Add(time.Minute); !ok(); <-time.After(time.Millisecond) {
		if time.Now().After(deadline) {
			s.t.Fatalf("not within a minute: %s", what)
		}
	}
}

func (s *ruleSite) awaitFills() {
	s.t.Helper()
	s.await("the fills have ended", func() bool { return s.cache.Stats().Fills.Load() == 0 })
}

func TestChangedRateLimitStartsFull(t *testing.T) {
	const hourly = "{requests: 24, per: 24h}"
	s := startRuleSite(t, `origins: {web: {url: "WEB"}}
hosts: [{names: [a.test], origin: web, access: {rates: [`+hourly+`]}}]`)
	for _, added := range []string{"{requests: 24, per: 1m}", "{requests: 2, per: 2h}"} { // the second has hourly's interval
		s.expect("a.test", "GET / > 200", "GET / > 200", "GET / > 200")
		s.edit(hourly, added+", "+hourly)
		s.expect("a.test", "GET / > 200")
		s.edit(added+", ", "")
	}
	s.edit(hourly, "{requests: 1, per: 1h}")
	s.expect("a.test", "GET / > 200", "GET / > 429")
	s.edit("per: 1h}", "per: 1h}, {requests: 20}")
	s.expect("a.test", "GET / > 429")
}

// A visitor waits for another's fetch and needs another variant, so its own fetch begins after the rewrite has changed.
// A sweep must not drop the purge from the table between these two fetches. It drops none while an earlier fetch is in
// flight, so the test holds a fetch of /other until both have ended.
func TestWaitingRequestWithAReplacedRoute(t *testing.T) {
	for _, tt := range []struct {
		name, purge string
		origin      string // its name after a second reload
		want        string // for a later visitor
	}{
		{name: "a purge", purge: "a.test", want: "/v2/page"},
		{name: "a purge between two reloads", purge: "a.test", origin: "blue", want: "/v2/page"},
		{name: "a purge of another host", purge: "b.test", want: "/v1/page"},
		{name: "a renamed origin", purge: "b.test", origin: "green", want: "/v1/page"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			pageGate, otherGate := make(chan struct{}), make(chan struct{})
			slow := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				gate := pageGate
				if r.URL.Path == "/other" {
					gate = otherGate
				}
				select {
				case <-gate:
				case <-t.Context().Done():
				}
				w.Header().Set("Cache-Control", "max-age=3600")
				w.Header().Set("Vary", "Accept-Language")
				io.WriteString(w, r.URL.Path)
			}))
			t.Cleanup(slow.Close)
			s := startRuleSite(t, fmt.Sprintf(`origins: {blue: {url: %q}}
hosts: [{names: [a.test], origin: blue, rules: [{when: {path: [/page]}, rewrite: {add_prefix: /v1}}]}]`, slow.URL))
			bodies := make(chan string, 2)
			visit := func(language string) {
				_, body := s.send("a.test", "GET /page | Accept-Language: "+language)
				bodies <- body
			}
			var other sync.WaitGroup
			other.Go(func() { s.send("a.test", "GET /other") })
			go visit("de")
			s.await("both URLs are being fetched", func() bool { return s.cache.Stats().Fills.Load() == 2 })
			go visit("en")
			s.await("the second visitor waits", func() bool { return s.cache.Stats().Collapsed.Load() == 1 })
			s.edit("/v1", "/v2")
			s.purgeHost(tt.purge)
			if tt.origin != "" {
				s.edit("blue", tt.origin)
			}
			close(pageGate)
			for range 2 {
				if got := <-bodies; got != "/v1/page" {
					t.Errorf("a request in flight gets %q, want the old settings' /v1/page", got)
				}
			}
			s.await("the page's fills have ended", func() bool { return s.cache.Stats().Fills.Load() == 1 })
			close(otherGate)
			other.Wait()
			visit("en")
			if got := <-bodies; got != tt.want {
				t.Errorf("a later visitor gets %q, want %q", got, tt.want)
			}
		})
	}
}

// A visitor waits for forward authentication until a sweep has dropped the purge from the table. Nothing then shows
// which host was purged, so the response of the old settings is not stored.
func TestReplacedRouteStoresNothingAfterASweep(t *testing.T) {
	for _, host := range []string{"a.test", "b.test"} {
		t.Run("a purge of "+host, func(t *testing.T) {
			asked, gate := make(chan struct{}, 2), make(chan struct{})
			origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/verify" {
					asked <- struct{}{}
					select {
					case <-gate:
					case <-t.Context().Done():
					}
					return
				}
				w.Header().Set("Cache-Control", "public, max-age=3600")
				io.WriteString(w, r.URL.Path)
			}))
			t.Cleanup(origin.Close)
			s := startRuleSite(t, fmt.Sprintf(`origins: {web: {url: %q}}
hosts: [{names: [a.test], origin: web, access: {ask: {origin: web, path: /verify}}, rules: [{when: {path: [/page]}, rewrite: {add_prefix: /v1}}]}]`, origin.URL))
			bodies := make(chan string, 1)
			visit := func() {
				_, body := s.send("a.test", "GET /page")
				bodies <- body
			}
			go visit()
			s.await("the visitor is being checked", func() bool { return len(asked) == 1 })
			s.edit("/v1", "/v2")
			order := s.purgeHost(host)
			s.await("the purge is swept", func() bool { return s.cache.Purges().SweptOrder() >= order })
			close(gate)
			if got := <-bodies; got != "/v1/page" {
				t.Errorf("a request in flight gets %q, want the old settings' /v1/page", got)
			}
			s.awaitFills()
			visit()
			if got := <-bodies; got != "/v2/page" {
				t.Errorf("a later visitor gets %q, want the new settings' /v2/page", got)
			}
		})
	}
}
