package peer

import (
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/request/route"
)

func TestFetchedSince(t *testing.T) {
	p, before := new(Peers), time.Now().Add(-time.Second)
	p.cfg.Store(new(Config))
	shield := new(member) // no longer among the members, as after its restart
	request := &cache.PeerRequest{}
	request.Route = &route.Route{Origin: "web"}
	p.recordOutcome(shield, request, before, &cache.PeerResponse{}, nil)
	if !p.FetchedSince("web", before) || p.FetchedSince("web", time.Now()) || p.FetchedSince("other", before) {
		t.Error("want a fetch to count only for its origin, and only since an earlier time")
	}
}
