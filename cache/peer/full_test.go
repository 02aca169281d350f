package peer

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"edgecdn/cache/store"
)

// A fullSite has full nodes, of which source fetches path from the origin for the others.
type fullSite struct {
	*site
	source *testNode
	others []*testNode
	file   string

	version atomic.Int64 // the ETag; a negative one makes the origin fail
	hold    sync.RWMutex // the origin waits while this is locked
}

var fullSiteStories = map[string]func(*fullSite){
	"one after the other": func(s *fullSite) {
		for _, n := range append(s.others, s.source) {
			n.expectBody(s.file)
			s.settle()
		}
		s.expectFetches(2)
	},
	"rush": func(s *fullSite) {
		s.rush()
		s.age()
		s.source.expectBody(s.file)
		s.expectFetches(1)
	},
	"first request with a condition": func(s *fullSite) {
		resp := s.others[0].expectBody("", `If-None-Match: "0"`)
		if resp.StatusCode != http.StatusNotModified {
			s.t.Errorf("got %s, want 304", resp.Status)
		}
	},
	"new version in an outage": func(s *fullSite) {
		s.rush()
		s.age()
		s.version.Store(1)
		s.purge(true)
		s.others[0].expectBody(s.file)
		s.age()
		s.version.Store(-1)
		for _, n := range s.nodes {
			if etag := n.expectBody(s.file).Header.Get("Etag"); etag != `"1"` {
				s.t.Errorf("%s has version %s, want the new one", n.name, etag)
			}
		}
	},
}

// Full nodes that share their caches fetch a body at most twice together, with an owner and with a shield.
func TestFullNodesShareLikeEmptyOnes(t *testing.T) {
	layouts := map[string][]string{"owner": {"fra", "fra", "fra"}, "shield": {"shield", "fra", "nyc"}}
	for layout, sites := range layouts {
		for name, story := range fullSiteStories {
			t.Run(layout+"/"+name, func(t *testing.T) {
				s := &fullSite{file: strings.Repeat("x", store.BodyMax+1)}
				s.site = newSite(t, "", s.serveFile, sites...)
				s.source = s.owner(sites[0], path)
				for _, n := range s.nodes {
					if n != s.source {
						s.others = append(s.others, n)
					}
				}
				s.age()
				story(s)
			})
		}
	}
}

func (s *fullSite) serveFile(w http.ResponseWriter, _ *http.Request) {
	s.hold.RLock()
	defer s.hold.RUnlock()
	version := s.version.Load()
	if version < 0 {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Cache-Control", "max-age=600, stale-if-error=600")
	w.Header().Set("Etag", strconv.Quote(strconv.FormatInt(version, 10)))
	w.Header().Set("Content-Length", strconv.Itoa(len(s.file)))
	_, _ = w.Write([]byte(s.file)) // a node may have left
}

// settle waits for all fetches and copies.
func (s *fullSite) settle() {
	for _, n := range s.nodes {
		eventually(s.t, "fetches and copies have ended", func() bool {
			return n.cache.Stats().Fills.Load() == 0 && n.store.Stats().CopiesPending == 0
		})
	}
}

func (s *fullSite) age() {
	s.settle()
	for _, n := range s.nodes {
		n.store.Age()
	}
}

// rush sends two clients to each of the other nodes. The origin responds when they all wait for one fetch.
func (s *fullSite) rush() {
	s.hold.Lock()
	var clients sync.WaitGroup
	for _, n := range s.others {
		for range 2 {
			clients.Go(func() { n.expectBody(s.file) })
		}
	}
	func() {
		defer s.hold.Unlock()
		for _, n := range s.nodes {
			eventually(s.t, "requests have joined", func() bool { return n.cache.Stats().Collapsed.Load() > 0 })
		}
	}()
	clients.Wait()
}
