package cluster

import (
	"net/netip"
	"testing"
	"time"
)

// The older node keeps a name; addresses only break ties. Runs in a synctest bubble.
func TestStartedAfter(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		n := startNode(t, newMemNetwork(), config(t, 2), Hooks{}, nil)
		defer stopAll(n)
		time.Sleep(time.Hour)
		lower, higher := netip.MustParseAddrPort("10.0.0.1:7946"), netip.MustParseAddrPort("10.0.0.3:7946")
		const travelled = 150 * time.Millisecond
		for _, tt := range []struct {
			lead, clock time.Duration // the other node's extra uptime and clock offset
			other       netip.AddrPort
			want        bool
		}{
			{50 * time.Millisecond, 0, higher, true},
			{-50 * time.Millisecond, 0, lower, false},
			{0, 0, lower, true},
			{0, 0, higher, false},
			{time.Minute, time.Hour, higher, true},
			{-time.Minute, -time.Hour, lower, false},
		} {
			h := heartbeat{sentAt: time.Now().Add(tt.clock - travelled), uptime: time.Since(n.startedAt) + tt.lead - travelled}
			if got := n.startedAfter(h, tt.other); got != tt.want {
				t.Errorf("%+v: %v", tt, got)
			}
		}
	})
}
