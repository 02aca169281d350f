package node

import (
	"net/netip"
	"testing"
	"time"

	"edgecdn/admin/view"
	"edgecdn/request/message"
	"edgecdn/request/route"
	"edgecdn/server/gate"
)

// newHitObserver returns a function that records a hit. If follow is not 0, a live tail is watching.
func newHitObserver(t testing.TB, follow int) func() {
	n := &node{view: view.New(view.Config{Members: func() []view.Member { return []view.Member{{Self: true}} }})}
	tail, _ := n.view.Tail(view.Filter{}, "", 0, follow)
	tail.Poll(t.Context())
	x := &gate.Exchange{Status: 200, BodyBytesWritten: 1000, Request: message.Request{
		Host: "www.example.com", Target: "/app.css", Route: &route.Route{}, Outcome: message.Outcome{Hit: true},
		Client: netip.MustParseAddrPort("[2001:db8::1]:1"), Fields: []message.Field{{Name: "user-agent", Value: "curl"}},
	}}
	return func() { n.recordRequest(x, time.Time{}, time.Millisecond) }
}

func TestObserveAllocatesNothing(t *testing.T) {
	if allocations := testing.AllocsPerRun(50, newHitObserver(t, view.FollowRequestsMax)); allocations != 0 { // few enough runs that the tail keeps every hit
		t.Errorf("%v allocations", allocations)
	}
}

func BenchmarkObserveHit(b *testing.B) {
	for follow, name := range []string{"alone", "watched"} {
		b.Run(name, func(b *testing.B) {
			for observe := newHitObserver(b, follow); b.Loop(); {
				observe()
			}
		})
	}
}
