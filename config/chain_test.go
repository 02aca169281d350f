package config

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Only the served certificate gets the warning, and a reload repeats it although the file is also a valid key.
func TestMissingIntermediateWarning(t *testing.T) {
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	leaf := &x509.Certificate{DNSNames: []string{"a.test"}, IssuingCertificateURL: []string{"http://ca.test/issuer"}}
	issuer := &x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}}
	der, err := x509.CreateCertificate(rand.Reader, leaf, issuer, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "leaf.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	text := fmt.Appendf(nil, `server: {https: [":443"], tls: {certificates: [{cert: %[1]q, key: %[1]q}]}}
origins: {web: {url: "https://origin.test", ca: %[1]q}}
hosts: [{names: [a.test], origin: web}]
`, file)
	noEnv := func(string) (string, bool) { return "", false }
	isOther := func(p Problem) bool { return !strings.Contains(p.Text, "issuer's") }
	previous := new(Config)
	for _, load := range []string{"start", "reload"} {
		previous, err = parse("edge.yaml", text, noEnv, referenceMachine, previous)
		if err != nil {
			t.Fatal(err)
		}
		got := slices.DeleteFunc(previous.Warnings(), isOther)
		if len(got) != 1 || got[0].Path != "server.tls.certificates[0].cert" {
			t.Errorf("%s: got %v, want one warning about the issuer of the served certificate", load, got)
		}
	}
}
