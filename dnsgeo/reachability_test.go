package dnsgeo

import (
	"context"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestReachability(t *testing.T) {
	v4, unroutable := netip.MustParseAddrPort("192.0.2.1:443"), netip.MustParseAddrPort("[2001:db8::1]:443")
	serving := []Target{{Node: "b", Addresses: []netip.AddrPort{unroutable, v4}}}
	stopped := []Target{{Node: "b", Paused: true}}
	synctest.Test(t, func(t *testing.T) {
		var r Reachability
		var targets atomic.Pointer[[]Target]
		var open atomic.Bool
		var checks atomic.Int32
		check := func(ctx context.Context, p Probe, address string) error {
			checks.Add(1)
			if address == v4.String() && open.Load() {
				return nil
			}
			ctx, cancel := context.WithTimeout(ctx, p.Timeout)
			defer cancel()
			<-ctx.Done()
			return ctx.Err()
		}
		go r.Run(t.Context(), func() []Target { return *targets.Load() }, check)
		for _, step := range []struct {
			name    string
			targets []Target
			open    bool
			seconds time.Duration
			want    int
		}{
			{"joins", serving, true, 1, 0},
			{"two failures", serving, false, 13, 0},
			{"the third", serving, false, 5, 1},
			{"repaired", serving, true, 5, 0},
			{"closed again", serving, false, 20, 1},
			{"reboots", stopped, false, 60, 0},
			{"returns", serving, false, 10, 0},
			{"is still closed", serving, false, 10, 1},
			{"is forgotten", nil, false, 5, 0},
			{"was never reached", serving, false, 600, 0},
		} {
			targets.Store(&step.targets)
			open.Store(step.open)
			<-time.After(step.seconds * time.Second)
			got, _ := r.Unreachable(step.targets)
			if len(got) != step.want || (len(got) > 0 && got[0].Address != v4) {
				t.Errorf("%s: got %v, want %d reports of %v", step.name, got, step.want, v4)
			}
		}
		checks.Store(0)
		<-time.After(time.Minute)
		if got := checks.Load(); got != 24 {
			t.Errorf("%d checks of two addresses in a minute, want 24", got)
		}
	})
}
