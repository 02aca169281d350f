package gate

import (
	"net/http"
	"net/netip"
	"testing"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

// connectionFixture is a node that has room for 1,700 connections.
type connectionFixture struct {
	*memoryFixture
	admissions []*Admission
}

func newConnectionFixture(t *testing.T, limits Limits) *connectionFixture {
	f := &connectionFixture{memoryFixture: newMemoryFixture(t, false)}
	limits.Connections = 1700
	f.SetLimits(limits)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: 1 << 30})
	t.Cleanup(func() {
		for _, a := range f.admissions {
			a.Release()
		}
		if ledgers := &f.memoryShares.connections; ledgers.count.Used() != 0 || ledgers.bytes.Used() != 0 || len(ledgers.bytesMax) != 0 {
			t.Errorf("%d connections and %d bytes remain, want none", ledgers.count.Used(), ledgers.bytes.Used())
		}
	})
	return f
}

// accept returns nil if the node is full.
func (f *connectionFixture) accept() *Admission {
	a, ok := f.Connections.Admit()
	if ok {
		f.admissions = append(f.admissions, a)
	}
	return a
}

// connectUpTo opens connections until one is refused, and returns their number.
func (f *connectionFixture) connectUpTo(count int, admit func(*Admission) bool) int {
	for opened := range count {
		a := f.accept()
		if a == nil {
			return opened
		}
		if !admit(a) {
			a.Release()
			return opened
		}
	}
	return count
}

func named(host string) func(*Admission) bool {
	return func(a *Admission) bool { return a.AdmitServerName(host, false) }
}

func (f *connectionFixture) request(a *Admission, method, host string) *Exchange {
	x := f.beginOver(message.HTTP1, method, host, "/", f.newVisitor())
	x.Admission = a
	x.Decide()
	return x
}

func TestOneSiteLeavesConnectionsForOthers(t *testing.T) {
	for _, way := range []string{"server name", "request", "stream"} {
		t.Run(way, func(t *testing.T) {
			f := newConnectionFixture(t, Limits{SeveralOrigins: way != "stream", StreamHasNeighbours: way == "stream"})
			admit := map[string]func(*Admission) bool{
				"server name": named("a.test"),
				"request":     func(a *Admission) bool { return !f.request(a, http.MethodGet, "a.test").DrainsConnection },
				"stream":      func(a *Admission) bool { return a.AdmitStream("b") },
			}[way]
			if got := f.connectUpTo(2000, admit); got != 1600 {
				t.Errorf("the site got %d connections, want 16/17 of 1,700", got)
			}
			if !f.Connections.NearlyFull() {
				t.Error("the site's idle HTTP/1.1 connections do not make way")
			}
			refused, blamed := f.stats.ConnectionsRefused[TooManyConnections].Load(), f.stats.ConnectionShares.RefusedByOrigin()
			if refused != 1 || blamed["a"]+blamed["stream b"] != 1 {
				t.Errorf("got %d refusals, blamed on %v; want 1, blamed on the site", refused, blamed)
			}
			if got := f.connectUpTo(2000, named("b.test")); got != 95 {
				t.Errorf("a second flood got %d connections, want 16/17 of the other 100", got)
			}
			if got := f.connectUpTo(2000, func(a *Admission) bool { return a.AdmitStream("third") }); got != 5 {
				t.Errorf("a third site got %d connections, want the last 5", got)
			}
		})
	}
}

func TestOnlyOriginGetsAllConnections(t *testing.T) {
	if got := newConnectionFixture(t, Limits{}).connectUpTo(2000, named("a.test")); got != 1700 {
		t.Errorf("got %d connections, want 1,700", got)
	}
}

func TestFullShareOfConnectionsRefusesOnlyNewOnes(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	f.connectUpTo(2000, named("a.test"))
	if x := f.request(f.admissions[0], http.MethodGet, "a.test"); x.Status != 0 {
		t.Errorf("an established connection got %d, want a handler", x.Status)
	}
	a := f.accept()
	if !a.AdmitServerName("unknown.test", false) {
		t.Error("a connection was refused for a name without a site")
	}
	f.hooks.MayPurge = func(netip.Addr) bool { return true }
	if !a.AdmitServerName("a.test", false) {
		t.Error("the handshake of a client that may purge was refused")
	}
	if x := f.request(a, "PURGE", "a.test"); x.Status != 0 || !x.DrainsConnection {
		t.Errorf("a purge got %d, want a handler and the connection's end", x.Status)
	}
	if x := f.request(a, http.MethodGet, "a.test"); x.Status != http.StatusServiceUnavailable || !x.DrainsConnection {
		t.Errorf("a new connection got %+v, want 503 and its end", x.Reply)
	}
	if x := f.request(a, http.MethodGet, "b.test"); x.Status != 0 || x.DrainsConnection {
		t.Errorf("another site's request on that connection got %d, want a handler", x.Status)
	}
}

func TestOneSiteLeavesFilesForOthers(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	withFiles := func(host string) func(*Admission) bool {
		return func(a *Admission) bool {
			open := f.Connections.OpenCount() - 1
			a.files = machine.Files{Open: open, Free: 850 - open}
			return a.AdmitServerName(host, false)
		}
	}
	if got := f.connectUpTo(2000, withFiles("a.test")); got != 800 || f.stats.ConnectionsRefused[TooManyFiles].Load() != 1 {
		t.Errorf("the site got %d connections, want 16/17 of 850 files", got)
	}
	if got := f.connectUpTo(40, withFiles("b.test")); got != 40 {
		t.Errorf("another site got %d connections, want 40", got)
	}
}

func TestOneSitesIdleConnectionsLeaveMemoryForOthers(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	got := f.connectUpTo(2000, func(a *Admission) bool {
		f.measureHeld((f.Connections.OpenCount() - 1) * quicConnectionBytes)
		return a.AdmitServerName("a.test", true)
	})
	if got != 1280+20 || f.stats.ConnectionsRefused[LowMemory].Load() != 1 {
		t.Errorf("the site got %d connections, want those that take 80 of 90 MiB, and 1/64 more", got)
	}
	// These requests count for 8 MiB, so they would be blamed for all measured memory that nothing else explains.
	for range 103 {
		f.memoryShares.requests.Take(holder{Group: group{origin: "b"}}, requestBytes)
		defer f.Release(share.Holder[string]{Group: "b"}, requestBytes)
	}
	f.measureHeld(82 << 20)
	if f.connectUpTo(10, named("b.test")) != 10 || !f.Admit(share.Holder[string]{Group: "b"}, 0) {
		t.Error("another site was refused for the idle connections")
	}
}

func TestSiteWithManyIdleVisitorsIsServedBesideAFlood(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	overQUIC := func(a *Admission) bool { return a.AdmitServerName("b.test", true) }
	f.connectUpTo(960, overQUIC) // 60 MiB
	flood := share.Holder[string]{Group: "a"}
	f.Admit(flood, 28<<20)
	defer f.Release(flood, 28<<20)
	f.measureHeld(88 << 20)
	for _, leaving := range f.admissions[:500] {
		if f.connectUpTo(1, overQUIC) != 1 || !f.Admit(share.Holder[string]{Group: "b"}, 0) {
			t.Fatal("a visitor was refused, want those who leave replaced")
		}
		leaving.Release()
	}
	if got := f.connectUpTo(100, overQUIC); got != 960/turnoverDivisor {
		t.Errorf("the site grew by %d connections, want %d", got, 960/turnoverDivisor)
	}
}

func TestConnectionsThatNameNoSite(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	f.connectUpTo(1200, func(*Admission) bool { return true })
	if got := f.connectUpTo(2000, named("b.test")); got != 471 || len(f.stats.ConnectionShares.RefusedByOrigin()) != 0 {
		t.Errorf("beside silent connections, a site got %d, want 16/17 of the other 500, and no blame", got)
	}

	f = newConnectionFixture(t, Limits{SeveralOrigins: true})
	var last *Exchange
	got := f.connectUpTo(2000, func(a *Admission) bool {
		last = f.request(a, http.MethodGet, "removed.test")
		return !last.DrainsConnection
	})
	if got != 1600 || last.Status != http.StatusMisdirectedRequest {
		t.Errorf("an unknown host kept %d connections and then got %d, want 1,600 and still 421", got, last.Status)
	}
}

func TestConnectionsAreNotRefusedForTheMemoryOfRequests(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	f.connectUpTo(1000, named("a.test")) // 16 MiB
	for _, origin := range []string{"a", "b"} {
		h := share.Holder[string]{Group: origin}
		f.measureHeld(0)
		f.Admit(h, 74<<20)
		f.measureHeld(memoryForRequests)
		if f.connectUpTo(1, named("a.test")) != 1 {
			t.Errorf("a connection was refused for the requests of %s, want it admitted for hits", origin)
		}
		f.Release(h, 74<<20)
	}
}

func TestStreamAndOnlyOriginShareTheMemory(t *testing.T) {
	for hasNeighbours, want := range map[bool]int{true: 80, false: 90} {
		f := newConnectionFixture(t, Limits{StreamHasNeighbours: hasNeighbours})
		h, got := share.Holder[string]{Group: share.StreamGroup("s")}, 0
		for f.measureHeld(0); got < 90 && f.Admit(h, 1<<20); f.measureHeld(got << 20) {
			got++
		}
		if f.Release(h, got<<20); got != want {
			t.Errorf("with neighbours: %t: the stream got %d MiB, want %d", hasNeighbours, got, want)
		}
	}
}

func TestIdleConnectionsDoNotMakeAFloodLookSmall(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	f.connectUpTo(1280, func(a *Admission) bool { return a.AdmitServerName("a.test", true) }) // 80 MiB
	f.measureHeld(80 << 20)
	h, grown := share.Holder[string]{Group: "a"}, 0
	for ; grown < 20 && f.GrowWindow(h, 2<<20/3); grown++ { // counts as 1 MiB
		f.measureHeld((81 + grown) << 20)
	}
	defer f.memoryShares.requests.Release(fromOutside(h), int(f.RequestBytes()))
	if grown > 10 || f.memoryShares.floor.ended != 1 {
		t.Errorf("windows took %d of the last 10 MiB, and %d ended transfers fill the floor; want them ended in time", grown, f.memoryShares.floor.ended)
	}
}
