package server

import (
	"crypto/tls"
	"testing"

	"edgecdn/server/gate"
)

// TestChallengesOfOthers: what looks like a challenge and is not ours goes on as
// any request, in the clear and over TLS.
func TestUnknownChallengesAreOrdinaryRequests(t *testing.T) {
	e := start(t, setup{})
	for _, c := range []*client{e.h1(), e.h1s()} {
		if _, body := c.get(t, gate.ChallengePath+"token"); body != "made by the handler" {
			t.Errorf("%s: %q", c.name, body)
		}
	}
	// Nor does the protocol of TLS-ALPN-01 open anything.
	if c, err := tls.Dial("tcp", e.https, e.tls("acme-tls/1")); err == nil {
		_ = c.Close()
		t.Error("acme-tls/1 was agreed on without a challenge")
	}
}
