package peer

import (
	"context"
	"io"
	"net/http"
	"strconv"
	"sync/atomic"
	"testing"

	"edgecdn/cache"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// editedPeers passes the responses of other nodes to edit.
type editedPeers struct {
	cache.Peers
	edit func(*cache.PeerResponse)
}

func (p editedPeers) Fetch(
	ctx context.Context, node string, q *cache.PeerRequest, early func(int, []message.Field), slow func(),
) (*cache.PeerResponse, cache.Retry, error) {
	resp, retry, err := p.Peers.Fetch(ctx, node, q, early, slow)
	if resp != nil {
		p.edit(resp)
	}
	return resp, retry, err
}

// signedLinkOwnedBy returns a signed link that the node owns.
func (s *site) signedLinkOwnedBy(n *testNode) string {
	for i := 0; ; i++ {
		link := path + "?sig=" + strconv.Itoa(i)
		if s.owner("fra", link) == n {
			return link
		}
	}
}

func (n *testNode) expectStatus(want int, target string, fields ...string) {
	n.site.t.Helper()
	resp := n.sendRequest("GET", target, fields...)
	defer resp.Body.Close()
	io.Copy(io.Discard, resp.Body)
	if resp.StatusCode != want {
		n.site.t.Errorf("%s answers %s, want %d (%s)", n.name, resp.Status, want, cacheStatusHeader(resp))
	}
}

// oneTimeLink sends a file with a guessed TTL, and refuses all later requests.
func oneTimeLink() http.HandlerFunc {
	var used atomic.Bool
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Del("Cache-Control")
		if used.Swap(true) {
			w.WriteHeader(http.StatusForbidden)
			return
		}
		fileByCookie(w, r)
	}
}

func TestSignedLinkIsFetchedOnceAndNotStored(t *testing.T) {
	for name, c := range map[string]struct {
		header  string
		status  int
		noStore reason.Reason // what release 0.7 needs
	}{
		"whole": {"Accept: */*", http.StatusOK, reason.SignedLink},
		"part":  {"Range: bytes=0-1", http.StatusPartialContent, reason.None},
	} {
		t.Run(name, func(t *testing.T) {
			s, requester, owner := startOwnerAndRequester(t, "", oneTimeLink())
			var first atomic.Pointer[reason.Reason]
			requester.cache.SetPeers(editedPeers{requester.peers, func(resp *cache.PeerResponse) {
				first.CompareAndSwap(nil, new(resp.NoStore))
			}})
			link := s.signedLinkOwnedBy(owner)
			requester.expectStatus(c.status, link, c.header)
			s.expectFetches(1)
			if got := first.Load(); got == nil || *got != c.noStore {
				t.Errorf("the owner sent the reason %v, want %q", got, c.noStore)
			}
			requester.expectStatus(http.StatusForbidden, link)
			owner.expectStatus(http.StatusForbidden, link)
		})
	}
}

func TestSignedLinkIsNoHitFromOlderRelease(t *testing.T) {
	s, requester, owner := startOwnerAndRequester(t, "", oneTimeLink())
	requester.cache.SetPeers(editedPeers{requester.peers, func(resp *cache.PeerResponse) {
		resp.Hit = true
		resp.NoStore = reason.None
	}})
	requester.expectStatus(http.StatusForbidden, s.signedLinkOwnedBy(owner))
}
