package gate

import (
	"net/http"
	"net/netip"
	"testing"

	"edgecdn/cache"
	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// The parts of the floor that one origin gets, and one client at one origin.
const (
	floorHandlersOfOrigin = 28
	floorHandlersOfClient = 25
	floorHitsOfOrigin     = 113
)

// overrunFixture returns a gate whose reserve has been overrun by requests to a.test from sameClient.
func overrunFixture(t *testing.T) *shareFixture {
	f := filledFixture(t)
	f.endTransfers(100)
	f.overrun()
	return f
}

func (f *shareFixture) endTransfers(count int) { f.memoryShares.floor.ended += count }

func (f *shareFixture) overrun() { f.overrunAfter(0) }

// overrunAfter measures memory beyond the reserve, after this many collections in total.
func (f *shareFixture) overrunAfter(collections int64) {
	f.SetMemoryHeadroom(machine.Headroom{
		Bytes: -60 << 20, Reserve: 32 << 20, Held: heldRequests * requestBytes, Collections: collections,
	})
}

// What the floor admitted in a real shortage would get established connections closed.
func TestFloorHasOnlyWhatEndedTransfersHaveLeft(t *testing.T) {
	f := newShareFixture(t, true)
	for _, step := range []struct {
		ended       int
		collections int64
		wantPlaces  int
	}{
		{0, 1, 0},
		{10, 2, 10},
		{5, 2, 15},
		{4, 3, 19},
		{0, 4, 19},
		{0, 5, 4},
		{0, 6, 0},
		{1000, 50, 32},
		{0, 90, 0},
	} {
		f.endTransfers(step.ended)
		f.overrunAfter(step.collections)
		wantConnections := int64(max(step.wantPlaces*assumedRequestBytes/assumedConnectionBytes, minAdmittedCount))
		places := f.memoryShares.floor.bytes / assumedRequestBytes
		if connections := f.memoryLimits.connectionsMax(); places != step.wantPlaces || connections != wantConnections {
			t.Errorf("after %d collections: got %d places and %d connections, want %d and %d",
				step.collections, places, connections, step.wantPlaces, wantConnections)
		}
	}
}

// Otherwise a flood could keep the floor open, with the requests that the floor admits.
func TestTransfersOfBystandersAddNothingToTheFloor(t *testing.T) {
	const ended = 20
	for origin, wantPlaces := range map[string]int{"a": ended, "b": 0} {
		f := overrunFixture(t)
		for range 200 { // b.test holds enough to lose its transfers, but far less than half
			f.SetMemoryHeadroom(machine.Headroom{Bytes: 1 << 40})
			f.send(http.MethodPost, "b.test", "/", f.newClient())
		}
		f.overrunAfter(10)
		for range ended {
			window := share.Window{Memory: f.Gate, Holder: share.Holder[string]{Group: origin}}
			if window.Add(1 << 20) {
				t.Fatalf("a window of %s grew, want its transfer ended", origin)
			}
			window.Close()
		}
		f.overrunAfter(11)
		if got := f.memoryShares.floor.bytes / assumedRequestBytes; got != wantPlaces {
			t.Errorf("transfers of %s left %d places, want %d", origin, got, wantPlaces)
		}
	}
}

func TestFloorIsForThoseWhoHaveNotCausedTheShortage(t *testing.T) {
	otherClient := func() netip.AddrPort { return netip.MustParseAddrPort("192.0.2.2:1000") }
	for _, tt := range []struct {
		name, host string
		client     func() netip.AddrPort // nil for many clients
		want       int
	}{
		{"the holder", "a.test", sameClient, 0},
		{"other clients of its origin", "a.test", nil, 0},
		{"the holder at another origin", "b.test", sameClient, 0},
		{"one other client of another origin", "b.test", otherClient, floorHandlersOfClient},
		{"many other clients of another origin", "b.test", nil, floorHandlersOfOrigin},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := overrunFixture(t)
			if tt.client == nil {
				tt.client = f.newClient
			}
			if got := len(f.uploadUntilRefused(tt.host, tt.client)); got != tt.want {
				t.Errorf("got %d handlers, want %d", got, tt.want)
			}
			f.wantReserve(uint64(tt.want), 0)
		})
	}
}

// The flood's transfers have ended, but their buffers are still measured.
func TestFloorServesTheOnlyHolderThatIsLeft(t *testing.T) {
	f := newShareFixture(t, true)
	f.SetLimits(Limits{Handlers: heldRequests, SeveralOrigins: true})
	for range 100 {
		f.send(http.MethodPost, "b.test", "/", f.newClient())
	}
	f.endTransfers(100)
	f.overrun()
	if got := len(f.uploadUntilRefused("b.test", f.newClient)); got != floorHandlersOfOrigin {
		t.Errorf("got %d handlers, want %d", got, floorHandlersOfOrigin)
	}
}

func TestHitsInTheFloor(t *testing.T) {
	for host, want := range map[string]int{"a.test": 0, "b.test": floorHitsOfOrigin} {
		f := overrunFixture(t)
		f.hooks.Lookup = func(*message.Request) (hit cache.Hit, found bool) {
			hit.Status = http.StatusOK
			hit.Length = 1 << 20
			return hit, true
		}
		got := 0
		for got <= want && f.begin(http.MethodGet, host, "/", f.newClient()).Decide() == SendHit {
			got++
		}
		if got != want {
			t.Errorf("%s: got %d hits, want %d", host, got, want)
		}
	}
}

func TestUploadCountsWithItsWindowInTheFloor(t *testing.T) {
	f := overrunFixture(t)
	f.memoryShares.uploadWindow = 1 << 20
	for _, tt := range []struct {
		proto  message.Proto
		length int64
		want   int
	}{
		{message.HTTP1, 9 << 20, assumedRequestBytes},
		{message.HTTP2, 9 << 20, assumedRequestBytes + 1<<20},
		{message.HTTP3, 1000, assumedRequestBytes + 1000},
		{message.HTTP3, 9 << 20, assumedRequestBytes + 1<<20},
		{message.HTTP3, -1, assumedRequestBytes + 1<<20},
	} {
		x := f.beginOver(tt.proto, http.MethodPost, "b.test", "/", f.newClient())
		x.Request.HasBody = true
		x.ContentLength = tt.length
		if x.Decide(); x.floor.bytes != tt.want {
			t.Errorf("%d bytes over %v: counted as %d, want %d", tt.length, tt.proto, x.floor.bytes, tt.want)
		}
	}
}

func TestFloorIsRenewedOnlyByEndsAndByRecovery(t *testing.T) {
	f := overrunFixture(t)
	wantAdmitted := func(when string, want int) []*Exchange {
		t.Helper()
		f.overrun()
		got := f.uploadUntilRefused("b.test", f.newClient)
		if len(got) != want {
			t.Fatalf("%s: got %d handlers, want %d", when, len(got), want)
		}
		return got
	}
	admitted := wantAdmitted("at first", floorHandlersOfOrigin)
	for _, x := range admitted {
		x.BeginLasting(relay.WebSocket)
	}
	wantAdmitted("beside WebSockets", 0)
	admitted[0].releaseMemory()
	wantAdmitted("after an end", 1)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: smallFloorBytes})
	wantAdmitted("after memory was nearly low", 0)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: smallFloorBytes + 1})
	wantAdmitted("after memory has recovered", floorHandlersOfOrigin)
	admitted[1].releaseMemory()
	wantAdmitted("after the end of a request from the earlier shortage", 0)
}

func TestFloorOfConnectionsDoesNotRiseWhileMemoryIsLow(t *testing.T) {
	const floor = smallFloorBytes / assumedConnectionBytes
	f := newShareFixture(t, true)
	f.SetLimits(Limits{Connections: 10_000})
	f.endTransfers(100)
	var open []*Admission
	wantOpen := func(when string, want int) {
		t.Helper()
		f.overrun()
		for a, ok := f.Connections.Admit(); ok; a, ok = f.Connections.Admit() {
			open = append(open, a)
		}
		if got := f.Connections.OpenCount(); got != want {
			t.Errorf("%s: got %d connections, want %d", when, got, want)
		}
	}
	for range 1000 {
		a, _ := f.Connections.Admit()
		open = append(open, a)
	}
	f.SetMemoryHeadroom(machine.Headroom{})
	wantOpen("at first", 1000+floor)
	wantOpen("after another measurement", 1000+floor)
	for _, a := range open[100:] {
		a.Release()
	}
	wantOpen("after most have closed", 100+floor)
}
