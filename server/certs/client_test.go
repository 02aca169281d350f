package certs

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// Released versions have stored records under these names.
func TestStoredNamesDoNotChange(t *testing.T) {
	for ca, want := range map[string]string{
		defaultCA:                          "acme-v02.api.letsencrypt.org-directory",
		"https://acme.zerossl.com/v2/DV90": "acme.zerossl.com-v2-dv90",
		"https://[::1]:14000/dir/":         "--1-14000-dir",
		"https://ca.example":               "ca.example",
	} {
		if got := caDirectoryName(ca); got != want {
			t.Errorf("caDirectoryName(%q) = %q, want %q", ca, got, want)
		}
	}
	if got, want := storageName(" Ops+Edge..é@Example.com"), "ops_plus_edge@example.com"; got != want {
		t.Errorf("storageName = %q, want %q", got, want)
	}
}

func TestAccountKeyEncodings(t *testing.T) {
	ecKey, _, err := generateKey()
	if err != nil {
		t.Fatal(err)
	}
	for label, der := range map[string][]byte{
		"EC PRIVATE KEY":  must(x509.MarshalECPrivateKey(ecKey)),
		"PRIVATE KEY":     must(x509.MarshalPKCS8PrivateKey(ecKey)),
		"RSA PRIVATE KEY": x509.MarshalPKCS1PrivateKey(must(rsa.GenerateKey(rand.Reader, 1024))),
	} {
		if _, err := parseAccountKey(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der})); err != nil {
			t.Errorf("%s: %v, want a key", label, err)
		}
		if _, err := parseAccountKey(pem.EncodeToMemory(&pem.Block{Type: label, Bytes: der[1:]})); err == nil {
			t.Errorf("a damaged %s was accepted, want an error", label)
		}
	}
}

func TestOrdersArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, began := newACMEClient(Node{}, nil), time.Now()
		for i := range 25 {
			err := c.waitForTurn(t.Context(), new(order))
			if got, want := time.Since(began), time.Duration(i/10)*10*time.Second; err != nil || got != want {
				t.Fatalf("order %d began after %v with error %v, want %v", i, got, err, want)
			}
		}
	})
}

func TestOnly429IsARateLimit(t *testing.T) {
	for status, want := range map[int]bool{http.StatusTooManyRequests: true, http.StatusServiceUnavailable: false} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", "60")
			w.WriteHeader(status)
		}))
		defer server.Close()
		ca := &caSession{transport: server.Client().Transport}
		must(ca.RoundTrip(must(http.NewRequest(http.MethodPost, server.URL, nil)))).Body.Close()
		cause, unavailable := errors.AsType[unavailableError](ca.simplifyError(errors.New("refused")))
		equal(t, http.StatusText(status)+" makes the CA unavailable", unavailable, true)
		equal(t, http.StatusText(status)+" is a rate limit", cause.isRateLimit, want)
	}
}

func TestInternalNamesNeedAPrivateCA(t *testing.T) {
	for name, want := range map[string]bool{
		"db.internal": true, "*.app.localhost": true, "nas.local": true, "tv.home.arpa": true, "*.lan": true,
		"internal.example.com": false, "*.example.com": false, "example.nonlocal": false,
	} {
		if got := needsPrivateCA(defaultCA, name); got != want {
			t.Errorf("%s is withheld from a public CA: %v, want %v", name, got, want)
		}
		if needsPrivateCA("https://ca.internal/directory", name) {
			t.Errorf("%s is withheld from a private CA, want an order", name)
		}
	}
}
