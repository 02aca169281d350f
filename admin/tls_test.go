package admin

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"edgecdn/internal/textfiletest"
)

// Handshakes and renewal are tested by cmd/edge/testdata/script/admintls.txtar.
func TestPlainHTTPIsLocalOnlyWithTLS(t *testing.T) {
	s, token, _ := newTestServer(t, &fakeNode{})
	s.activeConfig.Load().keyPair = new(keyPair)
	ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP("192.0.2.1")})
	for _, test := range []struct {
		client, method, path string
		want                 int
	}{
		{"127.0.0.1", "GET", "/v1/me", 200},
		{"[::1]", "GET", "/", 200},
		{"192.0.2.1", "GET", "/v1/me", 200},
		{"192.0.2.2", "GET", "/healthz", 200},
		{"192.0.2.2", "GET", "/v1/me", 400},
		{"192.0.2.2", "GET", "/", 400},
		{"192.0.2.2", "PURGE", "/healthz", 400},
	} {
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, test.method, "http://localhost"+test.path, nil)
		r.RemoteAddr = test.client + ":1234"
		r.Header.Set("Authorization", "Bearer "+token)
		if s.http.Handler.ServeHTTP(w, r); w.Code != test.want {
			t.Errorf("%+v: status %d", test, w.Code)
		}
	}
}

// keyPairPEM returns a self-signed certificate followed by its key.
func keyPairPEM(t *testing.T, serial int64) string {
	t.Helper()
	public, private, errKey := ed25519.GenerateKey(nil)
	template := &x509.Certificate{SerialNumber: big.NewInt(serial)}
	cert, errCert := x509.CreateCertificate(nil, template, template, public, private)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(errKey, errCert, err); err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert})) + string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))
}

func TestCertificateReloadWithEqualSizeAndModTime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "admin.pem")
	if err := os.WriteFile(path, []byte(keyPairPEM(t, 1)), 0o600); err != nil {
		t.Fatal(err)
	}
	k, err := TLS{Cert: path, Key: path}.load(slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		text            string
		inPlace, broken bool
		serial          int64
	}{{keyPairPEM(t, 2), false, false, 2}, {"broken", true, true, 2}, {keyPairPEM(t, 3), true, false, 3}} {
		textfiletest.Replace(t, path, step.text, step.inPlace)
		for range 2 {
			k.lastCheck = time.Time{}
			if pair, err := k.get(); pair.Leaf.SerialNumber.Int64() != step.serial || (err != nil) != step.broken {
				t.Errorf("serial %v, error %v; want serial %d, an error: %v", pair.Leaf.SerialNumber, err, step.serial, step.broken)
			}
		}
	}
}
