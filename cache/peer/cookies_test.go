package peer

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// fileByCookie sends a file without a TTL, whose content is the request's cookie.
func fileByCookie(w http.ResponseWriter, r *http.Request) {
	w.Header().Del("Cache-Control")
	http.ServeContent(w, r, "", time.Unix(1e8, 0), strings.NewReader("file "+r.Header.Get("Cookie")))
}

func TestCookieDependentFileIsNotStored(t *testing.T) {
	_, requester, owner := startOwnerAndRequester(t, "", fileByCookie)
	requester.expectBody("file session=ann", "Cookie: session=ann")
	owner.expectBody("file ")
	requester.expectBody("file ")
}

func TestAnonymousFileIsSharedDespiteCookies(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", fileByCookie)
	owner.expectBody("file ")
	requester.expectBody("file ", "Cookie: _ga=1")
	if got := cacheStatusHeader(requester.expectBody("file ", "Cookie: _ga=2")); !strings.Contains(got, requester.name+"; hit") {
		t.Errorf("the second request: %s", got)
	}
	s.expectFetches(1)
}

func TestOwnerFetchesStaticFileAnonymously(t *testing.T) {
	s := newSite(t, "", func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Cookie")
		fileByCookie(w, r)
	}, "fra", "fra", "ams", "shield")
	for range 3 {
		for _, n := range s.nodes {
			n.expectBody("file ", "Cookie: _ga=1")
		}
	}
	s.expectFetches(3) // two with the client's cookies, and one without
}

// legacyPeers makes other nodes' responses look like those of a release without Edge-Anonymous.
type legacyPeers struct{ cache.Peers }

func (p legacyPeers) Fetch(ctx context.Context, node string, q *cache.PeerRequest, early func(int, []message.Field), slow func()) (*cache.PeerResponse, cache.Retry, error) {
	resp, retry, err := p.Peers.Fetch(ctx, node, q, early, slow)
	if resp != nil {
		resp.Anonymous = false
	}
	return resp, retry, err
}

func TestHitFromOlderReleaseNeedsExplicitTTL(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", fileByCookie)
	requester.cache.SetPeers(legacyPeers{requester.peers})
	owner.expectBody("file ")
	requester.expectBody("file session=bob", "Cookie: session=bob")
	s.expectFetches(2)
}

func TestFileBehindACredentialHeaderIsNotShared(t *testing.T) {
	for name, host := range map[string]string{
		"application":          "",
		"fallback of a bucket": `routes: [{path: /page, origin: bucket, fallback: {statuses: [404], origins: [o]}}]`,
	} {
		t.Run(name, func(t *testing.T) {
			_, requester, owner := startOwnerAndRequester(t, host, func(w http.ResponseWriter, r *http.Request) {
				if r.Host == "bucket.test" {
					http.NotFound(w, r)
					return
				}
				w.Header().Set("Vary", "Cookie")
				r.Header.Set("Cookie", r.Header.Get("X-Api-Key"))
				fileByCookie(w, r)
			})
			requester.expectBody("file k1", "X-Api-Key: k1")
			requester.expectBody("file ")
			owner.expectBody("file ")
		})
	}
}

// pageByCookie sends a page with a plain max-age, whose content is the request's cookie.
func pageByCookie(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Cache-Control", "max-age=600")
	w.Header().Set("Content-Type", "text/html")
	fmt.Fprintf(w, "page for %5s", r.Header.Get("Cookie"))
}

func TestOwnerStoresOnlyTheGuestsPage(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", pageByCookie)
	requester.expectBody("page for a=ann", "Cookie: a=ann")
	requester.expectBody("page for a=bob", "Cookie: a=bob")
	eventually(t, "a guest fetch", func() bool { return len(s.originFetches()) == 3 })
	requester.expectBody("page for      ", "Cookie: _ga=eve")
	owner.expectBody("page for      ")
	s.expectFetches(3)
	requester.expectBody("page for a=eve", "Cookie: a=eve")
}

// The node that is changed later must not bring back what the other has dropped.
func TestNodesWithOtherSharingLimitsShareNothing(t *testing.T) {
	s, requester, _ := startOwnerAndRequester(t, "", pageByCookie)
	rules := route.KeyRulesOf(requester.configure("rules: [{when: {cookies: [a]}, cache: {bypass: true}}]").Hosts)
	requester.table.Load().SetKeysSince(rules)
	if got := cacheStatusHeader(requester.expectBody("page for      ")); strings.Contains(got, ",") {
		t.Errorf("got Cache-Status %q, want only the requester in it", got)
	}
	s.expectFetches(1)
}

// annsPeers responds like a node with other settings that has stored ann's page, with this Cache-Status.
type annsPeers struct {
	cache.Peers
	status string
}

func (p annsPeers) Fetch(context.Context, string, *cache.PeerRequest, func(int, []message.Field),
	func()) (*cache.PeerResponse, cache.Retry, error) {
	const page = "page for a=ann"
	fields := []message.Field{
		{"cache-control", "max-age=600"}, {"cache-status", p.status}, {"content-type", "text/html"},
	}
	return &cache.PeerResponse{
		Status: http.StatusOK, Fields: fields, FreshFor: time.Minute,
		Message: &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, ContentLength: int64(len(page)),
			Body: io.NopCloser(strings.NewReader(page))},
	}, cache.RetryNever, nil
}

func TestMembersPageFromAnOlderNodeServesOnlyItsOwnRequest(t *testing.T) {
	const fetched = "old; fwd=uri-miss; stored"
	for _, c := range []struct {
		name, status, cookie string
		fetches              int
	}{
		{"the member's own fetch", fetched, "a=ann", 0},
		{"a guest", fetched, "", 1},
		{"a visitor who has joined", fetched + "; collapsed", "a=bob", 1},
		{"a hit at the shield", "shield; hit, " + fetched, "a=bob", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			s, requester, _ := startOwnerAndRequester(t, "", pageByCookie)
			requester.cache.SetPeers(annsPeers{requester.peers, c.status})
			requester.expectBody(fmt.Sprintf("page for %5s", c.cookie), "Cookie: "+c.cookie)
			s.expectFetches(c.fetches)
		})
	}
}

func TestIgnoredVaryKeepsAMembersPageFromOtherNodes(t *testing.T) {
	const host = "cache: {freshness: [{ignore: [vary]}]}"
	_, requester, _ := startOwnerAndRequester(t, host, func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=600")
		w.Header().Set("Vary", "Cookie")
		fmt.Fprint(w, "page for ", r.Header.Get("Cookie"))
	})
	requester.expectBody("page for a=ann", "Cookie: a=ann")
	requester.expectBody("page for ")
}
