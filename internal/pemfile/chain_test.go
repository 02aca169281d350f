package pemfile

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"strings"
	"testing"
)

// issueLeaf returns a leaf in PEM that names the given URLs for its issuer. Without an issuer, it signs itself.
func issueLeaf(t *testing.T, issuer *testCert, urls ...string) string {
	t.Helper()
	private := issue(t, "key", nil).private
	template := &x509.Certificate{Subject: pkix.Name{CommonName: "leaf"}, IssuingCertificateURL: urls}
	if issuer == nil {
		issuer = &testCert{certificate: template, private: private}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.certificate, &private.PublicKey, issuer.private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: certificateBlock, Bytes: der}))
}

func TestChainWarning(t *testing.T) {
	const url = "http://ca.example/issuer.der"
	root := issue(t, "root", nil)
	middle := issue(t, "middle", root)
	leaf := issueLeaf(t, middle, url)
	for _, c := range []struct {
		name, text string
		warns      bool
	}{
		{"the leaf alone", leaf, true},
		{"the root instead of the intermediate", root.pem + leaf, true},
		{"an intermediate with another key", leaf + issue(t, "middle", root).pem, true},
		{"an unreadable intermediate", leaf + unreadableCertificate, true},
		{"the full chain", leaf + middle.pem, false},
		{"the chain in reverse, with a key", middle.key + root.pem + middle.pem + leaf, false},
		{"a self-signed leaf", issueLeaf(t, nil, url), false},
		{"a private CA", issueLeaf(t, root), false},
		{"a private CA with a URL", issueLeaf(t, root, url), true},
		{"the same with its root appended", issueLeaf(t, root, url) + root.pem, false},
		{"no leaf", middle.pem, false},
		{"no certificate", "", false},
	} {
		got := ChainWarning(File{Text: []byte(c.text)}.Chain())
		if (got != "") != c.warns || strings.Contains(got, url) != c.warns {
			t.Errorf("%s: got %q, want a warning with the URL: %v", c.name, got, c.warns)
		}
	}
}
