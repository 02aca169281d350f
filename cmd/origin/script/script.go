// Package script is a test origin controlled by its request URLs. It serves a sample
// site and bodies of any size, and simulates the faults that a CDN must survive. The
// demo, the load generator and tests run it as a separate process (cmd/origin)
// or within a test:
//
//	origin := script.New()
//	server := httptest.NewServer(origin)
//	... requests ...
//	n := origin.Requests("/index.html")
//
// The page at /_origin/ describes every endpoint. Request
// targets are neither cleaned nor redirected: "//", ".." and "%2F" reach the
// endpoints as they were sent. params.go limits the parameter values.
package script

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Script is the test origin's handler. It is safe for concurrent use.
type Script struct {
	site           func() site   // built on first use
	sampleText     func() []byte // likewise
	requests       counters      // by path
	targets        counters      // by whole target, for "fail" and X-Origin-Count
	activeRequests atomic.Int64
	peakActive     atomic.Int64
}

// New returns an origin whose counters are at zero.
func New() *Script {
	return &Script{site: sync.OnceValue(newSite), sampleText: sync.OnceValue(newText)}
}

// Requests returns the number of requests for path, which is the raw target without its query.
func (s *Script) Requests(path string) int64 { return s.requests.get(path) }

// Total returns the number of requests, excluding those for /_origin/stats.
func (s *Script) Total() int64 { return s.requests.total() }

// Peak returns the highest number of concurrent requests.
func (s *Script) Peak() int64 { return s.peakActive.Load() }

// Reset sets all counters to zero.
func (s *Script) Reset() {
	s.requests.reset()
	s.targets.reset()
	s.peakActive.Store(s.activeRequests.Load())
}

// ServeHTTP implements http.Handler.
func (s *Script) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	path, _, _ := strings.Cut(originForm(r.RequestURI), "?")
	if path == "/_origin/stats" {
		s.stats(w, r)
		return
	}
	s.requests.add(path)
	s.addActive()
	defer s.activeRequests.Add(-1)
	w.Header().Set("Server", "edge-sample-origin")

	switch name, ok := strings.CutPrefix(path, "/_origin/"); {
	case ok:
		s.endpoint(name, w, r)
	case strings.HasPrefix(strings.TrimLeft(path, "/"), "_origin/raw/"):
		s.echo(w, r) // with extra leading slashes
	case strings.HasPrefix(path, "/video/"):
		s.video(w, r, path)
	case strings.HasPrefix(path, "/text/"):
		s.text(w, r, path)
	default:
		s.site().serve(w, r, path)
	}
}

// originForm strips the scheme and host from a target in absolute form, which every server must accept
// (RFC 9112 3.2.2).
func originForm(target string) string {
	if _, rest, ok := strings.Cut(target, "://"); ok && !strings.HasPrefix(target, "/") {
		if i := strings.IndexByte(rest, '/'); i >= 0 {
			return rest[i:]
		}
		return "/"
	}
	return target
}

func (s *Script) addActive() {
	n := s.activeRequests.Add(1)
	for {
		peak := s.peakActive.Load()
		if n <= peak || s.peakActive.CompareAndSwap(peak, n) {
			return
		}
	}
}

func (s *Script) endpoint(name string, w http.ResponseWriter, r *http.Request) {
	switch {
	case name == "":
		s.site().help(w, r)
	case name == "respond":
		s.respond(w, r)
	case name == "echo", strings.HasPrefix(name, "raw/"):
		s.echo(w, r)
	case name == "redirect":
		s.redirect(w, r)
	case name == "upload":
		s.upload(w, r)
	case name == "sse":
		s.sse(w, r)
	case name == "ws":
		s.websocket(w, r)
	case name == "close":
		s.close(w, r)
	case name == "until-close":
		s.closeDelimited(w, r)
	case name == "wire":
		s.sendRawBytes(w, r)
	case name == "hang":
		s.hang(w, r)
	default:
		http.Error(w, fmt.Sprintf("no such endpoint %q: /_origin/ lists them all", name), http.StatusNotFound)
	}
}

// wait sleeps for d. It returns false if the client disconnects first.
func wait(r *http.Request, d time.Duration) bool {
	if d <= 0 {
		return r.Context().Err() == nil
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-r.Context().Done():
		return false
	}
}
