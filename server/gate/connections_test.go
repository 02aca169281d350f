package gate

import (
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"
)

func TestHandshakeRateLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := testListener(t, http.NotFound).Gate
		g.SetLimits(Limits{HandshakeRate: 10})
		client := netip.MustParseAddr("192.0.2.1")
		try := func(n int) (ok int) {
			for range n {
				a, _ := g.Connections.Admit()
				if a.AdmitClient(client) && a.BeginHandshake(true) {
					ok++
				}
				a.Release()
			}
			return ok
		}
		if got := try(50); got != 10 {
			t.Errorf("%d at once, want 10", got)
		}
		time.Sleep(500 * time.Millisecond)
		if got := try(50); got != 5 {
			t.Errorf("%d in half a second, want 5", got)
		}
		if n := g.stats.ConnectionsRefused[TooManyHandshakesPerSecond].Load(); n != 85 {
			t.Errorf("%d refused are counted, want 85", n)
		}
		if c := g.Connections; c.OpenCount()+c.activeHandshakes+len(c.connsByAddress)+len(c.countsByNetwork) != 0 {
			t.Errorf("%d connections, %d handshakes, %v and %v are left", c.OpenCount(), c.activeHandshakes, c.connsByAddress, c.countsByNetwork)
		}
	})
}

func TestPerNetworkLimits(t *testing.T) {
	limits := Limits{}.WithDefaults()
	for in, want := range map[string]string{
		"192.0.2.77": "192.0.2.0/24", "2001:db8:1:2:3::4": "2001:db8:1:2::/64", "fe80::1%eth0": "fe80::/64",
	} {
		if got := networkOf(netip.MustParseAddr(in), &limits); got.String() != want {
			t.Errorf("%s is of %s, want %s", in, got, want)
		}
	}
}

// Spoofed addresses must not use up a limit that real clients need.
func TestUnvalidatedAddressesGetHalfTheLimit(t *testing.T) {
	g := testListener(t, http.NotFound).Gate
	g.SetLimits(Limits{ConnectionsPerAddress: 4})
	victim := netip.MustParseAddr("192.0.2.1")
	for n := range 3 {
		if got, want := g.Connections.NeedsAddressValidation(victim), n >= 2; got != want {
			t.Errorf("with %d connections proof is wanted: %v", n, got)
		}
		a, _ := g.Connections.Admit()
		defer a.Release()
		if !a.AdmitClient(victim) {
			t.Fatal("refused")
		}
	}
}
