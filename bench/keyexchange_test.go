package main

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"
)

// startClassicalServer starts a server that lacks ML-KEM, like OpenSSL 3.0. It reports a connection that uses
// another key exchange than X25519, or needs a second round trip for it.
func startClassicalServer(t *testing.T) string {
	var requests, wrong atomic.Int64
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.TLS.CurveID != tls.X25519 || r.TLS.HelloRetryRequest {
			wrong.Add(1)
		}
	}))
	server.TLS = &tls.Config{CurvePreferences: []tls.CurveID{tls.X25519, tls.CurveP256, tls.CurveP384}}
	server.StartTLS()
	t.Cleanup(func() {
		server.Close()
		if requests.Load() == 0 || wrong.Load() > 0 {
			t.Errorf("%d of %d requests came without X25519 in the first ClientHello; want some requests, and all with it", wrong.Load(), requests.Load())
		}
	})
	return server.URL
}

func TestGoClientsOfferX25519(t *testing.T) {
	if _, _, err := httpGet(t.Context(), startClassicalServer(t)); err != nil {
		t.Fatal(err)
	}
}

func TestGoClientsSupportP256(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.TLS = &tls.Config{MaxVersion: tls.VersionTLS12, CurvePreferences: []tls.CurveID{tls.CurveP256}}
	server.StartTLS()
	defer server.Close()
	if _, _, err := httpGet(t.Context(), server.URL); err != nil {
		t.Fatalf("want a response from a TLS 1.2 server that needs P-256, got %v", err)
	}
}

func TestWrkOffersX25519(t *testing.T) {
	if _, err := exec.LookPath("wrk"); err != nil {
		t.Skip("SKIPPED: wrk is not installed; make bench installs it")
	}
	load := &row{paths: []string{"/"}, connections: 1}
	if _, err := wrk(t.Context(), &suite{dir: t.TempDir()}, startClassicalServer(t), load, time.Millisecond); err != nil {
		t.Fatal(err)
	}
}
