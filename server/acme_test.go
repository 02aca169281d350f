package server

import (
	"crypto/tls"
	"testing"

	"edgecdn/server/gate"
)

// A request for an unknown ACME challenge reaches the handler, with and without TLS.
func TestUnknownChallengesAreOrdinaryRequests(t *testing.T) {
	e := start(t, setup{})
	for _, c := range []*client{e.h1(), e.h1TLS()} {
		if _, body := c.get(t, gate.ChallengePath+"token"); body != "made by the handler" {
			t.Errorf("%s: %q", c.name, body)
		}
	}
	// Without a pending challenge, a TLS-ALPN-01 handshake fails.
	if c, err := tls.Dial("tcp", e.httpsAddr, e.clientTLSConfig("acme-tls/1")); err == nil {
		_ = c.Close()
		t.Error("acme-tls/1 was agreed on without a challenge")
	}
}
