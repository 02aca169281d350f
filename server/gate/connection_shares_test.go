package gate

import (
	"net/http"
	"strings"
	"testing"

	"edgecdn/internal/machine"
	"edgecdn/request/message"
)

// connectionFixture is a node that has room for 1,700 connections.
type connectionFixture struct {
	*memoryFixture
	admissions []*Admission
}

func newConnectionFixture(t *testing.T, limits Limits) *connectionFixture {
	f := &connectionFixture{memoryFixture: newMemoryFixture(t)}
	limits.Connections = 1700
	f.SetLimits(limits)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: 8 << 30})
	t.Cleanup(func() {
		for _, a := range f.admissions {
			a.Release()
		}
		if n := f.Connections.groups.counts.Used(); n != 0 || f.Memory.Promised("a") > len(f.open)*handlerPrice.Bytes {
			t.Errorf("%d connections or their prices remain, want none", n)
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

// named admits a connection as the first request for a host would.
func named(host string) func(*Admission) bool {
	return func(a *Admission) bool {
		return a.admitGroup(group{origin: strings.TrimSuffix(host, ".test")}, tlsConnectionBytes)
	}
}

func (f *connectionFixture) request(a *Admission, method, host string) *Exchange {
	x := f.beginOver(message.HTTP1, method, host, "/", f.newVisitor())
	x.Admission = a
	x.Decide()
	return x
}

func TestOneSiteLeavesConnectionsForOthers(t *testing.T) {
	for _, way := range []string{"request", "stream"} {
		t.Run(way, func(t *testing.T) {
			f := newConnectionFixture(t, Limits{SeveralOrigins: way != "stream", StreamHasNeighbours: way == "stream"})
			admit := map[string]func(*Admission) bool{
				"request": func(a *Admission) bool { return !f.request(a, http.MethodGet, "a.test").DrainsConnection },
				"stream":  func(a *Admission) bool { return a.AdmitStream("b") },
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
			return named(host)(a)
		}
	}
	if got := f.connectUpTo(2000, withFiles("a.test")); got != 800 || f.stats.ConnectionsRefused[TooManyFiles].Load() != 1 {
		t.Errorf("the site got %d connections, want 16/17 of 850 files", got)
	}
	if got := f.connectUpTo(40, withFiles("b.test")); got != 40 {
		t.Errorf("another site got %d connections, want 40", got)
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

func TestOneSitesIdleConnectionsLeaveMemoryForOthers(t *testing.T) {
	f := newConnectionFixture(t, Limits{SeveralOrigins: true})
	f.Memory.Measure(machine.Headroom{Bytes: 851 * tlsConnectionBytes})
	if got := f.connectUpTo(2000, named("a.test")); got != 800 || f.stats.ConnectionsRefused[LowMemory].Load() != 1 {
		t.Errorf("the site got %d connections, want 16/17 of the 850 that fit", got)
	}
	if got := f.connectUpTo(40, named("b.test")); got != 40 {
		t.Errorf("another site got %d connections, want 40", got)
	}
}
