package peer

import (
	"testing"
	"time"
)

func TestFetchedSince(t *testing.T) {
	p, shield, before := new(Peers), new(member), time.Now().Add(-time.Second)
	p.memberSnapshot.Store(&memberSnapshot{members: map[string]*member{"a": new(member), "shield": shield}})
	shield.originHealth.forOrigin("web").recordSuccess()
	if !p.FetchedSince("web", before) || p.FetchedSince("web", time.Now()) || p.FetchedSince("other", before) {
		t.Error("want a fetch to count only for its origin, and only since an earlier time")
	}
}
