package gate

import (
	"net/http"
	"testing"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const testWindowBytes = 512 << 10 // counts as 768 KiB

// fillWindows fills windows until one is refused, and returns how many it has filled. With client 0, each has its own.
func (f *memoryFixture) fillWindows(origin string, client uint64) (filled int) {
	for ; filled < 1000; filled++ {
		h := share.Holder[string]{Client: client, Group: origin}
		if client == 0 {
			h.Client = share.ClientHash(f.newVisitor().Addr())
		}
		w := &share.Window{Memory: f.Gate, Holder: h}
		f.t.Cleanup(w.Close)
		if !w.Add(testWindowBytes) {
			w.Close()
			break
		}
	}
	return filled
}

// No measurement shows the windows, as in a burst.
func TestWindowsGrowOnlyWithinAShare(t *testing.T) {
	const reserve = 6 << 20
	for _, tt := range []struct {
		name           string
		severalOrigins bool
		client         uint64
		reclaimable    int64
		want           int
	}{
		{"16/17 for an origin", true, 0, 0, 112},
		{"16/17 for a client", false, 1, 0, 112},
		{"8/9 for a client at one of several origins", true, 1, 0, 106},
		{"one and a half reserves more for the only origin", false, 0, 0, 132},
		{"nothing of a cache that is still full", true, 0, 50 << 20, 112},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newMemoryFixture(t, tt.severalOrigins)
			f.SetMemoryHeadroom(machine.Headroom{Bytes: memoryForRequests, Reserve: reserve, Reclaimable: tt.reclaimable})
			if got := f.fillWindows("a", tt.client); got != tt.want {
				t.Errorf("got %d windows, want %d", got, tt.want)
			}
			if got := f.stats.WindowsEnded.Load(); got != 1 {
				t.Errorf("got %d ended transfers, want 1", got)
			}
			if tt.severalOrigins && f.send(http.MethodGet, "b.test", "/", f.newVisitor()) == nil {
				t.Error("a request to another origin was refused")
			}
		})
	}
}

func TestFullWindowsRefuseFurtherRequests(t *testing.T) {
	f := newMemoryFixture(t, true)
	f.countWaiting("a.test", minAdmittedCount)
	filled := f.fillWindows("a", 0)
	if got, want := f.RequestBytes(), int64(minAdmittedCount*requestBytes+filled*windowCount(testWindowBytes)); got != want {
		t.Errorf("the requests count for %d bytes, want %d", got, want)
	}
	if f.send(http.MethodGet, "a.test", "/", f.newVisitor()) != nil {
		t.Error("the origin got another request, want 503")
	}
}

func TestUploadBeyondItsShareIsRefusedInsteadOfEnded(t *testing.T) {
	for _, tt := range []struct {
		proto           message.Proto
		length          int64
		includesSockets bool
		want            Decision
	}{
		{message.HTTP2, 20 << 20, false, SendReply},
		{message.HTTP3, -1, false, SendReply},
		{message.HTTP1, 20 << 20, true, SendReply},
		{message.HTTP1, 20 << 20, false, Handle}, // nothing would end it
		{message.HTTP3, smallBodyBytes, true, Handle},
	} {
		f := newMemoryFixture(t, true)
		f.countWaiting("b.test", minAdmittedCount)
		f.SetMemoryHeadroom(machine.Headroom{Bytes: memoryForRequests, Reserve: 32 << 20, IncludesSockets: tt.includesSockets})
		f.fillWindows("a", 0)
		x := f.beginOver(tt.proto, http.MethodPost, "a.test", "/", f.newVisitor())
		x.Request.HasBody = true
		x.ContentLength = tt.length
		if got := x.Decide(); got != tt.want || (got == SendReply && x.Status != http.StatusServiceUnavailable) {
			t.Errorf("%+v: got the decision %d with status %d", tt, got, x.Status)
		}
	}
}

// The buffers of ended transfers stay in the measurement until the next collection, and count for nobody.
func TestSmallOriginKeepsItsTransfersAfterAnothersBurst(t *testing.T) {
	f := newMemoryFixture(t, true)
	f.SetMemoryHeadroom(machine.Headroom{Bytes: -1 << 20, Reserve: 6 << 20, Held: memoryForRequests + 1<<20})
	if got := f.fillWindows("b", 0); got != 14 {
		t.Errorf("got %d windows, want the 14 of an eighth of the memory", got)
	}
}

func TestUploadEndedForItsShareIsNotBlamedOnTheClient(t *testing.T) {
	f := newMemoryFixture(t, true)
	var status int
	var reason string
	f.hooks.Observe = func(x *Exchange, _ time.Time, _ time.Duration) { status, reason = x.Status, x.RefusalReason }
	x := f.beginOver(message.HTTP2, http.MethodPost, "a.test", "/", f.newVisitor())
	f.open = nil
	x.Request.HasBody = true
	x.ContentLength = 20 << 20
	if x.Decide() != Handle || x.UploadWindow.Add(memoryForRequests) {
		t.Fatal("want a handler whose window cannot take all memory")
	}
	x.UploadOutgrewShare = true
	x.End()
	if status != http.StatusServiceUnavailable || reason != share.ErrOverMemoryShare.Error() {
		t.Errorf("got status %d and the reason %q, want 503 for the share", status, reason)
	}
}
