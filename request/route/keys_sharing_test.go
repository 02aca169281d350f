package route

import (
	"encoding/json"
	"testing"
)

// If an upgrade computes other digests than were saved, it discards responses, and old and new nodes share none.
func TestSharingDigestsAreStable(t *testing.T) {
	bypass := Policy{Cache: Cache{Bypass: new(true)}}
	h := Host{
		Cache:  Cache{Key: Key{Cookies: []string{"b", "a"}}},
		Routes: []Path{{Path: "/a", Cache: Cache{Key: Key{Only: new(true)}}}},
		Rules: []Rule{
			{When: When{Conditions: Conditions{Cookies: []string{"session"}, Path: []string{"/b"}}}, Policy: bypass},
			{When: When{Conditions: Conditions{Headers: []string{"Authorization"}}}, Policy: bypass},
			{Cache: Cache{Key: Key{Only: new(false)}}},
		},
	}
	const want = `{"Routes":{"/*":{"Digest":1838130379975834558},"/a":{"Digest":12664803161807970179}},` +
		`"Members":{"11827947124110681798":0},"Logins":{"3664063871375848607":0}}`
	got, err := json.Marshal(sharingLimitsOf(&h))
	if err != nil || string(got) != want {
		t.Errorf("the limits are saved as %s (%v), want %s: %s", got, err, want, keepStoredValues)
	}
}
