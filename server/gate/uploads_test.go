package gate

import (
	"io"
	"net/http"
	"net/netip"
	"strings"
	"testing"

	"edgecdn/internal/machine"
	"edgecdn/request/message"
)

// uploadFixture returns a gate whose only measurement has left room for this many windows.
func uploadFixture(t *testing.T, windows int) *shareFixture {
	f := newShareFixture(t, true)
	f.SetLimits(Limits{SeveralOrigins: true})
	f.SetMemoryHeadroom(machine.Headroom{Bytes: int64(windows * f.memoryShares.uploadWindow)})
	return f
}

// upload begins a POST that stays open, and returns nil if it is refused.
func (f *shareFixture) upload(length int64, client netip.AddrPort) *Exchange {
	x := f.begin(http.MethodPost, "a.test", "/", client)
	x.Request.HasBody = true
	x.ContentLength = length
	if x.Decide() != Handle {
		return nil
	}
	return x
}

// countUploads returns how many of 60 uploads from one client are admitted. It calls then for each.
func (f *shareFixture) countUploads(length int64, then func(*Exchange)) (admitted int) {
	for range 60 {
		if x := f.upload(length, sameClient()); x != nil {
			admitted++
			then(x)
		}
	}
	return admitted
}

func TestOneClientsUploadsFitInTheHeadroom(t *testing.T) {
	f := uploadFixture(t, 40)
	if got := f.countUploads(20<<20, func(*Exchange) {}); got != 40 {
		t.Fatalf("got %d uploads, want 40", got)
	}
	refused := f.open[len(f.open)-1]
	if refused.Status != http.StatusServiceUnavailable || f.stats.MemoryShares.Refused.Load() != 20 {
		t.Errorf("got status %d and %d refusals, want 503 and 20", refused.Status, f.stats.MemoryShares.Refused.Load())
	}
	if f.upload(20<<20, f.newClient()) == nil {
		t.Error("another client's upload was refused")
	}
	if f.upload(smallBodyBytes, sameClient()) == nil {
		t.Error("the client's small form was refused")
	}
	f.open[0].End()
	f.open = f.open[1:]
	if got := f.countUploads(20<<20, func(*Exchange) {}); got != 1 {
		t.Errorf("got %d more uploads after one has ended, want 1", got)
	}
}

func TestUploadCountsWithWhatItCanBuffer(t *testing.T) {
	window := int64(uploadFixture(t, 0).memoryShares.uploadWindow)
	for _, tt := range []struct {
		name         string
		length, read int64
		want         int
	}{
		{"half a window", window / 2, 0, 40},
		{"unknown length, small", -1, smallBodyBytes, 60},
		{"unknown length, large", -1, smallBodyBytes + 1, 20},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got := uploadFixture(t, 20).countUploads(tt.length, func(x *Exchange) {
				source := strings.NewReader(strings.Repeat("x", int(tt.read)))
				body := &requestBody{x: x, source: source, remaining: 1 << 30}
				if _, err := io.CopyN(io.Discard, body, tt.read); err != nil {
					t.Fatal(err)
				}
			})
			if got != tt.want {
				t.Errorf("got %d uploads, want %d", got, tt.want)
			}
		})
	}
}

// Most windows never fill, so the uploads of a site's many clients are not limited in advance.
func TestUploadsOfManyClientsAreAdmitted(t *testing.T) {
	for _, proto := range []message.Proto{message.HTTP2, message.HTTP3} {
		for _, length := range []int64{20 << 20, -1} {
			f := uploadFixture(t, 40)
			for i := range 60 {
				x := f.beginOver(proto, http.MethodPost, "a.test", "/", f.newClient())
				x.Request.HasBody = true
				x.ContentLength = length
				if x.Decide() != Handle {
					t.Fatalf("%v: upload %d of length %d was refused, want all admitted", proto, i, length)
				}
			}
		}
	}
}

func TestClientKeepsSomeUploadsWithoutHeadroom(t *testing.T) {
	if got := uploadFixture(t, 0).countUploads(20<<20, func(*Exchange) {}); got != uploadWindowsMin {
		t.Errorf("got %d uploads, want %d", got, uploadWindowsMin)
	}
}

func TestUploadWithoutAHandlerCountsForNothing(t *testing.T) {
	f := uploadFixture(t, 100)
	f.SetLimits(Limits{Handlers: 5})
	f.countUploads(20<<20, func(*Exchange) {})
	if got, want := f.memoryShares.uploads.Used(), 5*f.memoryShares.uploadWindow; got != want {
		t.Errorf("uploads count with %d bytes, want %d", got, want)
	}
}
