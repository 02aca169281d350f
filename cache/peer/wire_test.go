package peer

import (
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
