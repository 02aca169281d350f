package gate

import (
	"maps"
	"net/http"
	"net/netip"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/relay"
	"edgecdn/request/route"
)

// shareFixture is a gate with 45 handlers, and the hosts a.test and b.test with the origins a and b.
type shareFixture struct {
	*Listener
	t       *testing.T
	open    []*Exchange
	clients byte
}

func newShareFixture(t *testing.T, severalOrigins bool) *shareFixture {
	table, err := route.NewTable([]route.Host{
		{Names: []string{"a.test"}, Origin: "a", PurgeFrom: []string{"10.0.0.0/8"}},
		{Names: []string{"b.test"}, Origin: "b"},
	})
	if err != nil {
		t.Fatal(err)
	}
	f := &shareFixture{t: t}
	f.Listener = testListener(t, func(w http.ResponseWriter, r *http.Request) {
		req := message.FromContext(r.Context())
		req.Declined = req.StoreOnly && req.Target == "/miss"
	})
	f.hooks.Match = table.Match
	f.setSeveralOrigins(severalOrigins)
	t.Cleanup(func() {
		for _, x := range f.open {
			x.End()
		}
		holders := f.stats.HandlerShares.Holders() + f.stats.LastingShares.Holders() + f.stats.MemoryShares.Holders()
		if holders != 0 || f.stats.HandlersBusy.Load() != 0 {
			t.Errorf("%d holders and %d busy handlers remain, want none", holders, f.stats.HandlersBusy.Load())
		}
	})
	return f
}

func (f *shareFixture) setSeveralOrigins(several bool) {
	f.SetLimits(Limits{Handlers: 45, Lasting: 45, SeveralOrigins: several})
}

func (f *shareFixture) newClient() netip.AddrPort {
	f.clients++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, f.clients}), 1000)
}

func sameClient() netip.AddrPort { return netip.MustParseAddrPort("192.0.2.1:1000") }

// begin begins a request that stays open.
func (f *shareFixture) begin(method, host, target string, client netip.AddrPort) *Exchange {
	return f.beginOver(message.HTTP1, method, host, target, client)
}

func (f *shareFixture) beginOver(proto message.Proto, method, host, target string, client netip.AddrPort) *Exchange {
	x := f.Begin(proto)
	f.open = append(f.open, x)
	x.Request.Method = method
	x.Request.Authority = host
	x.Request.Target = target
	x.Request.Client = client
	return x
}

// send begins a request, and returns it if it gets a handler.
func (f *shareFixture) send(method, host, target string, client netip.AddrPort) *Exchange {
	x := f.begin(method, host, target, client)
	if x.Decide() != Handle {
		return nil
	}
	return x
}

// wantHandlers sends uploads to a.test until one is refused.
func (f *shareFixture) wantHandlers(want int, client func() netip.AddrPort) {
	f.t.Helper()
	got := 0
	for got <= want && f.send(http.MethodPost, "a.test", "/", client()) != nil {
		got++
	}
	if got != want {
		f.t.Fatalf("got %d handlers, want %d", got, want)
	}
}

func TestOneClientLeavesHandlersForOthers(t *testing.T) {
	for severalOrigins, share := range map[bool]int{false: 40, true: 36} {
		f := newShareFixture(t, severalOrigins)
		f.wantHandlers(share, sameClient)
		if f.send(http.MethodPost, "a.test", "/", f.newClient()) == nil {
			t.Errorf("another client was refused beside %d requests, want a handler", share)
		}
		stats := &f.stats.HandlerShares
		if stats.Refused.Load() != 1 || len(stats.RefusedByOrigin()) != 0 {
			t.Errorf("got %d refusals and the origins %v, want 1 and none", stats.Refused.Load(), stats.RefusedByOrigin())
		}
	}
}

func TestOnlyOriginKeepsEveryHandler(t *testing.T) {
	f := newShareFixture(t, false)
	f.wantHandlers(45, f.newClient)
	forShare := f.stats.HandlerShares.Refused.Load()
	if f.stats.HandlersRefused.Load() != 1 || forShare != 0 {
		t.Errorf("got %d refusals, %d of them for a share; want 1 and 0", f.stats.HandlersRefused.Load(), forShare)
	}
}

func TestOpenRequestsCountWhenAReloadAddsAnOrigin(t *testing.T) {
	f := newShareFixture(t, false)
	for range 30 {
		f.send(http.MethodPost, "a.test", "/", f.newClient())
	}
	f.setSeveralOrigins(true)
	f.wantHandlers(10, f.newClient)
}

func TestOriginWithItsWholeShareGetsPurgesAndStoredResponses(t *testing.T) {
	f := newShareFixture(t, true)
	f.wantHandlers(40, f.newClient)
	for target, want := range map[string]int{"/stored": http.StatusOK, "/miss": http.StatusServiceUnavailable} {
		x := f.send(http.MethodGet, "a.test", target, f.newClient())
		if x == nil {
			t.Fatalf("%s was refused, want a spare handler", target)
		}
		x.Serve(t.Context(), new(fakeStream))
		if x.Status != want {
			t.Errorf("%s: got %d, want %d", target, x.Status, want)
		}
	}
	if f.send("PURGE", "a.test", "/stored", f.newClient()) == nil {
		t.Error("a purge was refused, want a handler")
	}
	blamed := f.stats.HandlerShares.RefusedByOrigin()
	if !maps.Equal(blamed, map[string]uint64{"a": 2}) {
		t.Errorf("got the refusals %v, want the upload and the miss of origin a", blamed)
	}
}

func TestSpareHandlersAreDivided(t *testing.T) {
	const spares = 45
	for _, tt := range []struct {
		name       string
		oneClient  bool
		want       int64
		otherHosts []string
	}{
		{"one origin", false, 40, []string{"b.test"}},
		{"one client", true, 36, []string{"a.test", "b.test"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newShareFixture(t, true)
			f.SetLimits(Limits{Handlers: spares * handlersPerSpare, SeveralOrigins: true})
			for _, host := range []string{"a.test", "b.test"} {
				for range spares * handlersPerSpare {
					f.send(http.MethodPost, host, "/", f.newClient())
				}
			}
			client := f.newClient
			if tt.oneClient {
				client = sameClient
			}
			for range spares {
				f.send(http.MethodGet, "a.test", "/stored", client())
			}
			if got := f.stats.SparesBusy.Load(); got != tt.want {
				t.Errorf("got %d spare handlers, want %d", got, tt.want)
			}
			for _, host := range tt.otherHosts {
				x := f.send(http.MethodGet, host, "/stored", f.newClient())
				if x == nil || !x.Request.StoreOnly {
					t.Errorf("another client of %s got no spare handler", host)
				}
			}
		})
	}
}

func TestPublishedSiteLeavesHandlersForOtherSites(t *testing.T) {
	published := route.Policy{Origin: route.Published}
	hosts := []route.Host{
		{Names: []string{"a.test", "*.a.test"}, Policy: published},
		{Names: []string{"b.test"}, Policy: published},
	}
	if route.HaveSeveralOrigins(hosts[:1], false) || route.HaveSeveralOrigins(hosts, true) {
		t.Error("one site, or a configured origin named published, must keep every handler")
	}
	table, err := route.NewTable(hosts)
	if err != nil {
		t.Fatal(err)
	}
	table.SetVersions(func(*route.Route) func(string) string { return func(string) string { return "1" } })
	f := newShareFixture(t, route.HaveSeveralOrigins(hosts, false))
	f.hooks.Match = table.Match
	f.wantHandlers(40, f.newClient)
	if f.send(http.MethodPost, "www.a.test", "/", f.newClient()) != nil {
		t.Error("another name of the site got a handler beyond the site's share")
	}
	if f.send(http.MethodPost, "b.test", "/", f.newClient()) == nil {
		t.Error("another published site was refused, want a handler")
	}
	blamed := f.stats.HandlerShares.RefusedByOrigin()
	if !maps.Equal(blamed, map[string]uint64{route.Published: 2}) {
		t.Errorf("got the refusals %v, want two of the origin published", blamed)
	}
}

func TestWebSocketsOfOneOrigin(t *testing.T) {
	for severalOrigins, want := range map[bool]int{false: 45, true: 40} {
		f := newShareFixture(t, severalOrigins)
		opens := func(host string) bool {
			_, ok := f.send(http.MethodGet, host, "/", f.newClient()).BeginLasting(relay.WebSocket)
			return ok
		}
		got := 0
		for got <= want && opens("a.test") {
			got++
		}
		if got != want {
			t.Errorf("several origins %v: got %d WebSockets, want %d", severalOrigins, got, want)
		}
		if severalOrigins && !opens("b.test") {
			t.Error("a WebSocket of another origin was refused, want it open")
		}
	}
}
