package gate

import (
	"net/netip"
	"testing"
	"time"
)

// DNS sheds clients above 85 % by default, twice as fast above 120 %, and returns them below 65 %.

const heartbeat = 500 * time.Millisecond

// loadAfter runs visitors as run does, and returns the last and the highest load in percent.
func (n *simulatedNode) loadAfter(load float64, d time.Duration) (last, highest int64) {
	for range d / heartbeat {
		n.run(pageVisit, load, heartbeat)
		last = n.loadPercent()
		highest = max(highest, last)
	}
	return last, highest
}

func (n *simulatedNode) loadPercent() int64 {
	load, capacity := n.SampleLoad()
	return 100 * load / capacity
}

func TestLoadFollowsTheProcessors(t *testing.T) {
	simulateNode(t, 0.2, func(t *testing.T, n *simulatedNode) {
		if _, highest := n.loadAfter(0.4, time.Minute); highest > 85 {
			t.Errorf("below half the capacity, the load reaches %d %%, want at most 85 %%", highest)
		}
		n.loadAfter(0, 20*time.Second)
		n.loadAfter(6, heartbeat)
		if _, highest := n.loadAfter(0, 20*time.Second); highest > 85 {
			t.Errorf("after a burst, the load reaches %d %%, want at most 85 %%", highest)
		}
		if last, _ := n.loadAfter(2, 30*time.Second); last <= 120 {
			t.Errorf("in a rush, the load is %d %%, want over 120 %%", last)
		}
		if last, _ := n.loadAfter(0.2, 20*time.Second); last >= 65 {
			t.Errorf("after the rush, the load is %d %%, want under 65 %%", last)
		}
	})
}

func TestLoadIsAtLeastTheBusyHandlers(t *testing.T) {
	simulateNode(t, 1, func(t *testing.T, n *simulatedNode) {
		n.SetLimits(Limits{Handlers: 40})
		n.stats.HandlersBusy.Store(36)
		if load, capacity := n.SampleLoad(); load != 36 || capacity != 40 {
			t.Errorf("the load is %d of %d, want 36 of 40", load, capacity)
		}
	})
}

func TestHandshakeRateCountsAsLoad(t *testing.T) {
	for perHeartbeat, wantFull := range map[int]bool{5: false, 10: true} {
		simulateNode(t, 1, func(t *testing.T, n *simulatedNode) {
			n.SetLimits(Limits{HandshakeRate: 10})
			var load int64
			for range 60 {
				for range perHeartbeat {
					admission, _ := n.Connections.Admit()
					admission.BeginHandshake(true)
					admission.Release()
				}
				load, _ = n.loadAfter(0, heartbeat)
			}
			if (wantFull && load <= 120) || (!wantFull && load != 0) {
				t.Errorf("%d handshakes a second give a load of %d %%, want over 120 %% only above the rate", 2*perHeartbeat, load)
			}
		})
	}
}

func TestOneNetworkAboveItsHandshakeRateAddsNoLoad(t *testing.T) {
	simulateNode(t, 1, func(t *testing.T, n *simulatedNode) {
		n.SetLimits(Limits{HandshakeRate: 10, HandshakeRatePerPrefix: 4})
		for range 20 {
			for range 50 {
				admission, _ := n.Connections.Admit()
				admission.AdmitClient(netip.MustParseAddr("192.0.2.1"))
				admission.BeginHandshake(true)
				admission.Release()
			}
			if load, _ := n.loadAfter(0, heartbeat); load != 0 {
				t.Fatalf("the load is %d %%, want 0", load)
			}
		}
	})
}
