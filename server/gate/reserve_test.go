package gate

// These tests give the gate measurements of memory, and use none up.

import (
	"net/http"
	"net/netip"
	"sync"
	"testing"

	"edgecdn/cache"
	"edgecdn/internal/machine"
	"edgecdn/request/message"
	"edgecdn/request/relay"
)

const (
	// reserveRequests is the number of handlers that fit in the reserve of these tests.
	reserveRequests = 40
	// heldRequests is so large that what a test adds to it changes nobody's part by a whole request.
	heldRequests = 2000
)

// filledFixture returns a gate whose headroom is used up by uploads to a.test from sameClient.
func filledFixture(t *testing.T) *shareFixture {
	f := newShareFixture(t, true)
	f.SetLimits(Limits{Handlers: 10 * heldRequests, Lasting: 10 * heldRequests, SeveralOrigins: true})
	for range heldRequests {
		f.send(http.MethodPost, "a.test", "/", sameClient())
	}
	f.measure(0)
	return f
}

// reserveBytes has room for reserveRequests, and for the rounding of a part.
func (f *shareFixture) reserveBytes() int64 {
	each := f.reserve.windowBytes + assumedRequestBytes
	return reserveRequests*each + each*3/4
}

func (f *shareFixture) measure(headroom int64) {
	f.SetMemoryHeadroom(machine.Headroom{Bytes: headroom, Reserve: f.reserveBytes()})
}

// uploadUntilRefused returns the uploads that are admitted.
func (f *shareFixture) uploadUntilRefused(host string, client func() netip.AddrPort) (admitted []*Exchange) {
	for len(admitted) <= 2*reserveRequests {
		x := f.send(http.MethodPost, host, "/", client())
		if x == nil {
			break
		}
		admitted = append(admitted, x)
	}
	return admitted
}

// getsHit begins a request for a cached body that stays open, and reports whether it is served.
func (f *shareFixture) getsHit(length int64, client netip.AddrPort) bool {
	f.hooks.Lookup = func(*message.Request) (cache.Hit, bool) {
		var hit cache.Hit
		hit.Status = http.StatusOK
		hit.Length = length
		return hit, true
	}
	f.send(http.MethodGet, "a.test", "/", client)
	return f.open[len(f.open)-1].Status == http.StatusOK
}

func (f *shareFixture) wantReserve(admitted uint64, handlers int64) {
	f.t.Helper()
	gotAdmitted := f.stats.ReserveAdmitted.Load()
	gotHandlers := f.stats.ReserveHandlers.Load()
	if gotAdmitted != admitted || gotHandlers != handlers {
		f.t.Errorf("the reserve has admitted %d requests and counts %d windows, want %d and %d",
			gotAdmitted, gotHandlers, admitted, handlers)
	}
}

func TestReserveIsForThoseWhoHoldLittle(t *testing.T) {
	for _, tt := range []struct {
		name, host string
		sameClient bool
		want       int
	}{
		{"the holder", "a.test", true, 0},
		{"other clients of its origin", "a.test", false, reserveRequests / 2},
		{"the holder at another origin", "b.test", true, reserveRequests / 2},
		{"other clients of another origin", "b.test", false, reserveRequests},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := filledFixture(t)
			client := f.newClient
			if tt.sameClient {
				client = sameClient
			}
			if got := len(f.uploadUntilRefused(tt.host, client)); got != tt.want {
				t.Errorf("got %d handlers, want %d", got, tt.want)
			}
			f.wantReserve(uint64(tt.want), int64(tt.want))
			if refused := f.stats.MemoryRefused.Load(); refused != 1 {
				t.Errorf("got %d refusals for memory, want 1", refused)
			}
		})
	}
}

func TestHandlerWeighsFourLongLivedRequests(t *testing.T) {
	f := filledFixture(t)
	f.measure(1 << 40)
	streamer := f.newClient()
	for range 4 * heldRequests {
		f.send(http.MethodGet, "b.test", "/", streamer).BeginLasting(relay.Events)
	}
	f.measure(0)
	got := len(f.uploadUntilRefused("b.test", func() netip.AddrPort { return streamer }))
	if got != reserveRequests/2 {
		t.Errorf("a client and an origin that each hold half got %d handlers, want %d", got, reserveRequests/2)
	}
}

func TestReserveIsNotUsedWhileMemoryIsFree(t *testing.T) {
	f := filledFixture(t)
	f.measure(11 * assumedRequestBytes)
	if !f.getsHit(1<<20, sameClient()) {
		t.Error("a hit was refused, want it served")
	}
	for range 10 {
		if f.send(http.MethodPost, "b.test", "/", f.newClient()) == nil {
			t.Fatal("a request was refused, want the 10 of the headroom admitted")
		}
	}
	f.wantReserve(0, 0)
}

func TestHitsInTheReserve(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		usedEighths                int64 // of the reserve
		length                     int64
		servesHolder, servesOthers bool
	}{
		{"under half is used", 3, 1 << 20, true, true},
		{"over half is used", 5, 1 << 20, false, true},
		{"all is used", 9, 1 << 20, false, false},
		{"all is used, and the hit is small", 9, smallHitBytes, true, true},
	} {
		f := filledFixture(t)
		f.measure(-f.reserveBytes() * tt.usedEighths / 8)
		holder := f.getsHit(tt.length, sameClient())
		others := f.getsHit(tt.length, f.newClient())
		if holder != tt.servesHolder || others != tt.servesOthers {
			t.Errorf("%s: the holder is served: %v, and others: %v; want %v and %v",
				tt.name, holder, others, tt.servesHolder, tt.servesOthers)
		}
	}
}

func TestHitInTheReserveIsCountedWithoutAWindow(t *testing.T) {
	f := filledFixture(t)
	f.getsHit(1<<20, f.newClient())
	f.wantReserve(1, 0)
}

// A measurement does not show windows that have yet to fill.
func TestMeasurementsDoNotRenewTheReserve(t *testing.T) {
	f := filledFixture(t)
	for range 100 {
		f.SetMemoryHeadroom(machine.Headroom{Reserve: 11 * f.reserve.windowBytes})
		f.send(http.MethodPost, "b.test", "/", f.newClient())
	}
	f.wantReserve(10, 10)
	f.SetMemoryHeadroom(machine.Headroom{Reserve: 10 * f.reserve.windowBytes})
	if f.getsHit(1<<20, f.newClient()) {
		t.Error("a hit was served in the room of those windows, want a refusal")
	}
}

func TestOnlyAWebSocketLeavesTheReserveBeforeItsEnd(t *testing.T) {
	for kind, want := range map[relay.Kind]int64{relay.WebSocket: 0, relay.Events: 1, relay.GRPC: 1, relay.Stream: 1} {
		f := filledFixture(t)
		f.send(http.MethodGet, "b.test", "/", f.newClient()).BeginLasting(kind)
		f.wantReserve(1, want)
	}
}

// Its reply may wait long for a client that does not read.
func TestRequestWithoutAHandlerHoldsNoReserve(t *testing.T) {
	f := filledFixture(t)
	f.SetLimits(Limits{Handlers: heldRequests})
	if f.send(http.MethodPost, "b.test", "/", f.newClient()) != nil {
		t.Fatal("got a handler beyond the limit, want a refusal")
	}
	f.wantReserve(0, 0)
}

func TestPurgeNeedsNoReserve(t *testing.T) {
	f := filledFixture(t)
	f.measure(-1 << 30)
	if f.send("PURGE", "a.test", "/", f.newClient()) == nil {
		t.Error("a purge was refused, want a handler")
	}
	f.wantReserve(0, 0)
}

func TestConcurrentRequestsDoNotOverfillTheReserve(t *testing.T) {
	f := filledFixture(t)
	var senders sync.WaitGroup
	for range 2 * reserveRequests {
		x := f.begin(http.MethodPost, "b.test", "/", f.newClient())
		senders.Go(func() { x.Decide() })
	}
	senders.Wait()
	admitted := f.stats.HandlersBusy.Load() - heldRequests
	if admitted == 0 || admitted > reserveRequests {
		t.Errorf("got %d handlers, want 1 to %d", admitted, reserveRequests)
	}
	f.wantReserve(uint64(admitted), admitted)
}

// A visitor needs a connection before the reserve can admit its request.
func TestConnectionsAreAdmittedBeyondTheReserve(t *testing.T) {
	const mib = 1 << 20
	for _, tt := range []struct{ headroom, reserve, want int64 }{
		{-32 * mib, 32 * mib, 16 * mib / assumedConnectionBytes},
		{-8 * mib, 4 * mib, 8 * mib / assumedConnectionBytes},
		{-49 * mib, 32 * mib, minAdmittedCount},
		{-100 * mib, 100 * mib, 16 * mib / assumedConnectionBytes},
	} {
		f := newShareFixture(t, true)
		f.SetMemoryHeadroom(machine.Headroom{Bytes: tt.headroom, Reserve: tt.reserve})
		for range 1000 {
			f.Connections.Admit()
		}
		if got := int64(f.Connections.OpenCount()); got != tt.want {
			t.Errorf("with a headroom of %d MiB and a reserve of %d: got %d connections, want %d",
				tt.headroom/mib, tt.reserve/mib, got, tt.want)
		}
	}
}

// Otherwise idle connections would make memory low, and use up the reserve before any of them closed.
func TestReserveDoesNotDelayCrowding(t *testing.T) {
	const (
		mib  = 1 << 20
		open = 4800 // a third of them count as 100 MiB, and a fifteenth as 20 MiB
	)
	f := newShareFixture(t, true)
	f.SetLimits(Limits{Connections: 10 * open})
	for range open {
		f.Connections.Admit()
	}
	for _, tt := range []struct {
		headroom            int64
		crowded, nearlyFull bool
	}{
		{85 * mib, false, false},
		{83 * mib, true, false},
		{3 * mib, true, true},
		{-40 * mib, true, true},
		{-49 * mib, false, false}, // a client that lost its connection could not open another
	} {
		f.SetMemoryHeadroom(machine.Headroom{Bytes: tt.headroom, Reserve: 32 * mib})
		crowded := f.Connections.IdleTimeout(true).Shortened
		nearlyFull := f.Connections.NearlyFull()
		if crowded != tt.crowded || nearlyFull != tt.nearlyFull {
			t.Errorf("with a headroom of %d MiB: crowded is %v and nearly full is %v, want %v and %v",
				tt.headroom/mib, crowded, nearlyFull, tt.crowded, tt.nearlyFull)
		}
	}
}
