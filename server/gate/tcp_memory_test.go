package gate

import (
	"net/http"
	"testing"
	"time"

	"edgecdn/cache"
	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

// tcpFixture is a node without a cgroup, on a machine whose sockets may take 90 MiB.
type tcpFixture struct {
	*socketFixture
	otherBytes int64 // of other programs
}

func newTCPFixture(t *testing.T, severalOrigins bool) *tcpFixture {
	f := &tcpFixture{socketFixture: newSocketFixture(t, severalOrigins)}
	f.tcpShares.memoryOf = f.surveys.memoryOf
	f.hooks.TCPMemory = func() machine.TCPMemory {
		return machine.TCPMemory{Used: f.headroom().Sockets + f.otherBytes, Low: 45 << 20, Max: 90 << 20}
	}
	f.hooks.Lookup = func(r *message.Request) (cache.Hit, bool) {
		length, isHit := map[string]int64{"/small": smallHitBytes, "/large": smallHitBytes + 1}[r.Target]
		return cache.Hit{Status: http.StatusOK, Length: length}, isHit
	}
	return f
}

func (f *tcpFixture) measure() {
	f.tcpShares.nextAt = time.Time{}
	f.CountSockets(machine.Headroom{Bytes: 1 << 30})
}

func (f *tcpFixture) isServed(method, host, target string) bool {
	x := f.beginOver(message.HTTP1, method, host, target, f.newVisitor())
	x.SocketBuffers = &f.newSocket().SocketBuffers
	return x.Decide() != SendReply
}

func TestOneOriginLeavesTCPMemoryForOthers(t *testing.T) {
	f := newTCPFixture(t, true)
	f.fill("a", 79)
	if f.measure(); !f.isServed("GET", "a.test", "/miss") {
		t.Error("a request was refused below 8/9 of the limit")
	}
	last := f.fill("a", 1)[0]
	f.measure()
	for _, tt := range []struct {
		method, host, target string
		want                 bool
	}{
		{"GET", "a.test", "/miss", false}, {"GET", "a.test", "/large", false}, {"GET", "a.test", "/small", true},
		{"PURGE", "a.test", "/large", true}, {"GET", "b.test", "/miss", true}, {"GET", "b.test", "/large", true},
	} {
		if got := f.isServed(tt.method, tt.host, tt.target); got != tt.want {
			t.Errorf("%s %s%s is served: %t, want %t", tt.method, tt.host, tt.target, got, tt.want)
		}
	}
	if f.Admit(share.Holder[string]{Group: "a"}, 1) {
		t.Error("a request from another node was admitted, want it refused")
	}
	if got := f.stats.TCPMemoryShares.RefusedByOrigin()["a"]; got != 3 || f.stats.TCPMemoryRefused.Load() != 2 || countAborted(f.all) != 0 {
		t.Errorf("got %d refusals, %d of them for clients, and %d ended transfers; want 3, 2 and none", got, f.stats.TCPMemoryRefused.Load(), countAborted(f.all))
	}
	last.bytes = 0
	if f.measure(); !f.isServed("GET", "a.test", "/miss") {
		t.Error("a request was refused after a buffer had emptied")
	}
}

func TestTCPMemoryRefusesOnlyWhoHasTakenItFromOthers(t *testing.T) {
	only := newTCPFixture(t, false)
	only.fill("a", 95)
	if only.measure(); !only.isServed("GET", "a.test", "/miss") {
		t.Error("a node's only origin was refused")
	}
	small := newTCPFixture(t, true)
	small.fill("a", 22)
	small.otherBytes = 80 << 20
	if small.measure(); !small.isServed("GET", "a.test", "/miss") {
		t.Error("an origin was refused for the buffers of another program")
	}
}

// The guard does not run, as in a burst on a large node.
func TestNewTransfersKeepSmallBuffersWhileTCPMemoryIsScarce(t *testing.T) {
	f := newTCPFixture(t, false)
	sockets := f.fill("a", tcpTransfersMax)
	if before, after := sockets[tcpTransfersMax-2], sockets[tcpTransfersMax-1]; before.limitsUnsent || !after.limitsUnsent {
		t.Errorf("limited before the measurement: %t, and after it: %t; want only the latter", before.limitsUnsent, after.limitsUnsent)
	}
	for _, s := range sockets[22:] {
		s.bytes = 0
	}
	if f.measure(); f.fill("a", 1)[0].limitsUnsent {
		t.Error("a transfer is limited although under a quarter of the limit is in use")
	}
}
