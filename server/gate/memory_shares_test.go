package gate

import (
	"net/http"
	"net/netip"
	"strconv"
	"testing"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// memoryFixture is a gate with roomy limits, on a node that has memoryForRequests.
type memoryFixture struct {
	*shareFixture
	visitors int
}

const memoryForRequests = 90 << 20

func newMemoryFixture(t *testing.T, severalOrigins bool) *memoryFixture {
	f := &memoryFixture{shareFixture: newShareFixture(t, severalOrigins)}
	f.SetLimits(Limits{Handlers: 100_000, Lasting: 100_000, SeveralOrigins: severalOrigins})
	f.measureHeld(0)
	return f
}

// measureHeld gives the gate a measurement without a reserve.
func (f *memoryFixture) measureHeld(held int) {
	f.SetMemoryHeadroom(machine.Headroom{Bytes: int64(memoryForRequests - held), Held: int64(held)})
}

func (f *memoryFixture) newVisitor() netip.AddrPort {
	f.visitors++
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 1, byte(f.visitors >> 8), byte(f.visitors)}), 1000)
}

// heldResponse is a response that has begun, and stays open.
type heldResponse struct {
	length int // 0 if unknown
	kind   relay.Kind
}

func (h heldResponse) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	req := message.FromContext(r.Context())
	if h.kind != 0 {
		req.Server.BeginLasting(h.kind)
	}
	if h.length > 0 {
		w.Header().Set("Content-Length", strconv.Itoa(h.length))
	}
	w.(http.Flusher).Flush()
}

// hold reports whether a request is admitted.
func (f *memoryFixture) hold(host string, client netip.AddrPort, response heldResponse) bool {
	x := f.send(http.MethodGet, host, "/", client)
	if x != nil {
		f.hooks.Handler = response
		x.Serve(f.t.Context(), new(fakeStream))
	}
	return x != nil
}

// fill returns how many requests are admitted until one is refused. After each, a measurement shows measuredEach
// bytes for it. With 0, no collection has finished.
func (f *memoryFixture) fill(host string, client func() netip.AddrPort, response heldResponse, measuredEach int) int {
	admitted := 0
	for admitted < 5000 && f.hold(host, client(), response) {
		admitted++
		f.measureHeld(admitted * measuredEach)
	}
	return admitted
}

func TestOneClientOrOriginLeavesMemoryForOthers(t *testing.T) {
	responses := []struct {
		name     string
		response heldResponse
		kibEach  int
	}{
		{"WebSockets", heldResponse{kind: relay.WebSocket}, 56},
		{"event streams", heldResponse{kind: relay.Events}, 80},
		{"gRPC calls", heldResponse{kind: relay.GRPC}, 80},
		{"small responses", heldResponse{length: smallBodyBytes}, 80},
		{"downloads", heldResponse{length: 20 << 20}, 160},
		{"downloads of unknown length", heldResponse{}, 160},
	}
	holders := []struct {
		name                      string
		severalOrigins, oneClient bool
		shareMiB                  int
		otherHost                 string
	}{
		{"a client", false, true, 80, "a.test"},
		{"a client at one of two origins", true, true, 72, "a.test"},
		{"an origin", true, false, 80, "b.test"},
	}
	for _, r := range responses {
		for _, h := range holders {
			for _, measuredEach := range []int{0, r.kibEach << 10} {
				t.Run(r.name+" of "+h.name, func(t *testing.T) {
					f := newMemoryFixture(t, h.severalOrigins)
					client := f.newVisitor
					if h.oneClient {
						client = sameClient
					}
					got := f.fill("a.test", client, r.response, measuredEach)
					if want := (h.shareMiB<<10 + r.kibEach - 1) / r.kibEach; got != want {
						t.Errorf("with %d bytes measured for each: got %d, want %d", measuredEach, got, want)
					}
					refused := f.stats.MemoryShares.Refused.Load()
					if low := f.stats.MemoryRefused.Load(); refused != 1 || low != 0 {
						t.Errorf("got %d refusals for a share and %d for low memory, want 1 and 0", refused, low)
					}
					if !f.hold(h.otherHost, f.newVisitor(), r.response) {
						t.Errorf("another client of %s was refused", h.otherHost)
					}
				})
			}
		}
	}
}

func TestOnlyOriginKeepsAllMemory(t *testing.T) {
	f := newMemoryFixture(t, false)
	got := f.fill("a.test", f.newVisitor, heldResponse{kind: relay.Events}, requestBytes)
	if want := (memoryForRequests - assumedRequestBytes) / requestBytes; got < want {
		t.Errorf("got %d event streams, want %d", got, want)
	}
}

// For example, requests with large headers.
func TestShareFollowsAMeasurementAboveTheCounts(t *testing.T) {
	f := newMemoryFixture(t, false)
	if got := f.fill("a.test", sameClient, heldResponse{kind: relay.Events}, 512<<10); got != 160 {
		t.Errorf("got %d event streams, want the 160 of 80 MiB", got)
	}
}

func TestEstimatesForOneOriginRefuseNoOther(t *testing.T) {
	f := newMemoryFixture(t, true)
	download := heldResponse{length: 20 << 20}
	f.fill("a.test", f.newVisitor, download, 0) // no measurement shows them
	if got := f.fill("b.test", f.newVisitor, download, 0); got < 300 {
		t.Errorf("got %d downloads, want the 300 that fit in what was measured", got)
	}
}

// countWaiting sends requests that wait for their origin, and returns how many are admitted.
func (f *memoryFixture) countWaiting(host string, requests int) (admitted int) {
	for range requests {
		if f.send(http.MethodGet, host, "/", f.newVisitor()) != nil {
			admitted++
		}
	}
	return admitted
}

func TestAnotherOriginHasTheRestBesideAWholeShare(t *testing.T) {
	f := newMemoryFixture(t, true)
	f.fill("a.test", sameClient, heldResponse{kind: relay.Events}, requestBytes) // leaves 18 MiB
	if got := f.countWaiting("b.test", 60); got != 60 {
		t.Errorf("got %d waiting requests, want 60", got)
	}
}

func TestShareIncludesWhatTheCacheGivesBack(t *testing.T) {
	f := newMemoryFixture(t, true)
	admitted := 0
	for f.hold("a.test", f.newVisitor(), heldResponse{kind: relay.WebSocket}) {
		admitted++
		held := int64(admitted * webSocketBytes)
		f.SetMemoryHeadroom(machine.Headroom{Bytes: memoryForRequests - held, Reclaimable: memoryForRequests / 2, Held: held})
	}
	if f.stats.MemoryRefused.Load() != 1 {
		t.Errorf("WebSocket %d was refused before memory was low, so the cache would never be halved", admitted+1)
	}
}

func TestEstimatesThatProveTooHighRefuseNobody(t *testing.T) {
	download := heldResponse{length: 20 << 20}
	for _, tt := range []struct {
		name            string
		held, unchecked int64
		want            int
	}{
		{"little was allocated", 0, 0, 1500},
		{"no collection has shown what was allocated", 0, memoryForRequests, 512},
		{"a third of the memory is held", memoryForRequests / 3, 0, 512},
	} {
		f := newMemoryFixture(t, true)
		now := time.Now()
		admitted := 0
		for range 1500 { // 25 a second
			now = now.Add(40 * time.Millisecond)
			f.SetMemoryHeadroom(machine.Headroom{At: now, Bytes: memoryForRequests - tt.held, Held: tt.held, Unchecked: tt.unchecked})
			if f.hold("a.test", f.newVisitor(), download) {
				admitted++
			}
		}
		if admitted != tt.want {
			t.Errorf("%s: got %d downloads, want %d", tt.name, admitted, tt.want)
		}
	}
}

func TestOriginBeyondItsShareKeepsPurgesAndItsPartOfTheReserve(t *testing.T) {
	f := newMemoryFixture(t, true)
	sockets := heldResponse{kind: relay.WebSocket}
	held := int64(f.fill("a.test", f.newVisitor, sockets, webSocketBytes) * webSocketBytes)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: memoryForRequests - held, Reserve: 21 * f.reserve.windowBytes, Held: held})
	for range 20 {
		f.hold("a.test", f.newVisitor(), sockets)
	}
	f.wantReserve(0, 10)
	if f.send("PURGE", "a.test", "/", f.newClient()) == nil {
		t.Error("a purge was refused, want a handler")
	}
}
