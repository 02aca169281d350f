package peer

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"edgecdn/cache"
	"edgecdn/request/message"
)

func TestGuestFetchStaysMarkedAtTheOwner(t *testing.T) {
	for _, guest := range []bool{false, true} {
		sent := &cache.PeerRequest{Level: message.LevelSite, Proto: message.HTTP1, GuestFetch: guest}
		if got, _, err := decodeRequest(encodeRequest(sent, "", nil)); err != nil || got.GuestFetch != guest {
			t.Errorf("decoded %+v, %v, want GuestFetch %v", got, err, guest)
		}
	}
}

func TestSourceTravelsAsSurrogateControl(t *testing.T) {
	sent := []message.Field{{"surrogate-control", "max-age=60"}, message.NewSource("/index.html")}
	w := &writer{ResponseWriter: httptest.NewRecorder()}
	w.writeWrappedHeader(http.StatusOK, http.StatusOK, sent)
	want := []string{"surrogate-control:max-age=60", `surrogate-control:edge-source="L2luZGV4Lmh0bWw"`}
	if got := w.Header()[fieldEncodedHeader]; !slices.Equal(got, want) {
		t.Errorf("sent %q, want %q", got, want)
	}
	if got, ok := decodeHeader(w.Header()); !ok || !slices.Equal(got.Fields, sent) {
		t.Errorf("decoded %q, want %q", got.Fields, sent)
	}
}
