package server

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"log/slog"
	"os"
	"strings"
	"testing"
)

func TestRenewalWithoutIntermediateIsLoadedAndLogged(t *testing.T) {
	files := writeCertificate(t, "old", false, "a.test")
	config := Config{HTTPS: []string{"127.0.0.1:0"}, TLS: TLS{Certificates: []Certificate{files}}}
	o := setup{config: config}
	var log strings.Builder
	s, err := New(config, o.fillDefaults(t), slog.New(slog.NewTextHandler(&log, nil)))
	if err != nil {
		t.Fatal(err)
	}
	old := s.liveConfig.Load().certificates.pairs[0].certificate
	leaf := &x509.Certificate{DNSNames: []string{"a.test"}, IssuingCertificateURL: []string{"http://ca.test/issuer"}}
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}}
	der, err := x509.CreateCertificate(rand.Reader, leaf, issuer, old.Leaf.PublicKey, old.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
	if err := os.WriteFile(files.Cert, text, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 4 {
		s.reloadChangedCertificates()
	}
	if s.Stats().TLS.Reloaded.Load() != 1 || strings.Count(log.String(), "http://ca.test/issuer") != 1 {
		t.Errorf("want one reload, and one warning with the issuer's URL. The log:\n%s", &log)
	}
}
