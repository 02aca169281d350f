package pemfile

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"edgecdn/internal/textfiletest"
)

const unreadableCertificate = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"

// testCert is a certificate and its key, both parsed and PEM-encoded.
type testCert struct {
	certificate *x509.Certificate
	private     *ecdsa.PrivateKey
	pem, key    string
}

func issue(t *testing.T, name string, issuer *testCert) *testCert {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	parent, signer := template, private
	if issuer != nil {
		parent, signer = issuer.certificate, issuer.private
	}
	der, err := x509.CreateCertificate(rand.Reader, template, parent, &private.PublicKey, signer)
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return &testCert{certificate, private,
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}))}
}

func write(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// fileVariants lists different ways to save the same blocks in a file.
var fileVariants = map[string]func(blocks []string) string{
	"as it is":      func(b []string) string { return strings.Join(b, "") },
	"a mark":        func(b []string) string { return "\ufeff" + strings.Join(b, "") },
	"CRLF":          func(b []string) string { return strings.ReplaceAll(strings.Join(b, ""), "\n", "\r\n") },
	"CR":            func(b []string) string { return strings.ReplaceAll(strings.Join(b, ""), "\n", "\r") },
	"glued":         func(b []string) string { return strings.ReplaceAll(strings.Join(b, ""), "-----\n-----", "----------") },
	"marks between": func(b []string) string { return "\ufeff" + strings.Join(b, "\ufeff") },
	"indented":      func(b []string) string { return "    " + strings.ReplaceAll(strings.Join(b, ""), "\n", "\n    ") },
	"remarks": func(b []string) string {
		return "# Z\xfcrich\nBag Attributes\n    friendlyName: a\n" + strings.Join(b, "\nsubject=CN = x\n\n") + "the end"
	},
	"spaces at the ends": func(b []string) string { return strings.ReplaceAll(strings.Join(b, ""), "\n", "  \n") },
	"UTF-16": func(b []string) string {
		var wide []byte
		for _, u := range utf16.Encode([]rune("\ufeff" + strings.Join(b, ""))) {
			wide = append(wide, byte(u), byte(u>>8))
		}
		return string(wide)
	},
}

func TestFileVariants(t *testing.T) {
	root := issue(t, "root", nil)
	inter := issue(t, "inter", root)
	leaf, other := issue(t, "leaf", inter), issue(t, "other", root)
	for name, save := range fileVariants {
		f, err := Read(write(t, save([]string{root.pem, inter.pem, other.pem})))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		all, err := f.Certificates()
		if err != nil || len(all) != 3 || !all[0].Equal(root.certificate) || !all[2].Equal(other.certificate) || f.MalformedCount() != 0 {
			t.Errorf("%s: %d certificates, %d damaged, %v", name, len(all), f.MalformedCount(), err)
		}
		for _, order := range [][]string{{leaf.pem, inter.pem, root.pem}, {inter.pem, leaf.pem, root.pem}, {root.pem, inter.pem, leaf.pem}} {
			pair, err := Load(write(t, save(order)), write(t, save([]string{other.key, leaf.key})))
			want := [][]byte{leaf.certificate.Raw, inter.certificate.Raw, root.certificate.Raw}
			if err != nil || !slices.EqualFunc(pair.Certificate, want, slices.Equal) || !pair.Leaf.Equal(leaf.certificate) {
				t.Errorf("%s: a chain of %d: %v", name, len(pair.Certificate), err)
			}
		}
	}
	// The certificates and the key may share one file.
	both := write(t, leaf.key+inter.pem+leaf.pem)
	if pair, err := Load(both, both); err != nil || len(pair.Certificate) != 2 {
		t.Errorf("one file: %v", err)
	}
}

func TestSameAsStandardLibrary(t *testing.T) {
	root := issue(t, "root", nil)
	leaf, stray := issue(t, "leaf", root), issue(t, "stray", nil)
	chain := leaf.pem + stray.pem
	want, err := tls.X509KeyPair([]byte(chain), []byte(leaf.key))
	if err != nil {
		t.Fatal(err)
	}
	got, err := Load(write(t, chain), write(t, leaf.key))
	if err != nil || !slices.EqualFunc(got.Certificate, want.Certificate, slices.Equal) {
		t.Errorf("%d certificates, want %d, %v", len(got.Certificate), len(want.Certificate), err)
	}
}

func TestErrorMessages(t *testing.T) {
	leaf, other := issue(t, "leaf", nil), issue(t, "other", nil)
	keyDER, _ := pem.Decode([]byte(leaf.key))
	block := func(name string) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: name, Bytes: []byte("x")}))
	}
	for _, test := range []struct{ certificate, key, want string }{
		{string(leaf.certificate.Raw), leaf.key, "CERT: is a certificate in DER: convert it to PEM with: openssl x509 -inform der -in CERT -out CERT.pem"},
		{leaf.pem, string(keyDER.Bytes), "KEY: is in DER: convert it to PEM with: openssl pkey -inform der -in KEY -out KEY.pem"},
		{"0\x82\x04\x1c\x02\x01\x03more of it", leaf.key, "CERT: is in PKCS #12: convert it to PEM with: openssl pkcs12 -in CERT -nodes -out CERT.pem"},
		{block("PKCS7"), leaf.key, "CERT: is in PKCS #7: convert it with: openssl pkcs7 -in CERT -print_certs -out CERT.pem"},
		{leaf.pem, block("ENCRYPTED PRIVATE KEY"), "KEY: the private key is encrypted with a passphrase: decrypt it with: openssl pkey -in KEY -out KEY.pem"},
		{unreadableCertificate + other.pem, leaf.key, "KEY: the private key does not match any certificate in CERT; an unreadable certificate was skipped: x509: malformed certificate"},
		{leaf.pem, other.key, "KEY: the private key does not match any certificate in CERT"},
		{leaf.key, leaf.pem, "CERT: contains no readable certificate in PEM format, only PRIVATE KEY"},
		{leaf.pem, leaf.pem, "KEY: contains no readable private key in PEM format, only CERTIFICATE"},
		{" \n", leaf.key, "CERT: is empty"},
		{"hello", leaf.key, "CERT: contains no certificate in PEM format"},
	} {
		certificate, key := write(t, test.certificate), write(t, test.key)
		_, err := Load(certificate, key)
		if want := strings.NewReplacer("CERT:", certificate+":", "CERT.pem", certificate+".pem", "CERT ", certificate+" ", "in CERT", "in "+certificate,
			"KEY:", key+":", "KEY.pem", key+".pem", "in KEY", "in "+key).Replace(test.want); err == nil || err.Error() != want {
			t.Errorf("%v\nwant %s", err, want)
		}
	}
}

func TestDamaged(t *testing.T) {
	a, b := issue(t, "a", nil), issue(t, "b", nil)
	lines := strings.SplitAfter(a.pem, "\n")
	f, err := Read(write(t, b.pem+strings.Join(slices.Delete(lines, 2, 3), "")))
	if err != nil {
		t.Fatal(err)
	}
	if all, err := f.Certificates(); err != nil || len(all) != 1 || f.MalformedCount() != 1 {
		t.Errorf("%d certificates, %d damaged, %v", len(all), f.MalformedCount(), err)
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte("0\x84\x04\x1c\x02\x01\x03"))
	f.Add([]byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----"))
	f.Fuzz(func(t *testing.T, content []byte) {
		file, err := Read(write(t, string(content)))
		if err != nil {
			return
		}
		_, _ = file.Certificates()
		_, _ = KeyPair(file, file)
		if file.MalformedCount() < 0 {
			t.Error("fewer than no blocks are damaged")
		}
	})
}

func TestRandomFileVariants(t *testing.T) {
	r := mathrand.New(mathrand.NewPCG(1, 2))
	root := issue(t, "root", nil)
	leaf := issue(t, "leaf", root)
	blocks := []string{strings.TrimSpace(root.pem), strings.TrimSpace(leaf.pem), strings.TrimSpace(leaf.key)}
	for range 100 {
		r.Shuffle(len(blocks), func(i, j int) { blocks[i], blocks[j] = blocks[j], blocks[i] })
		text := textfiletest.FormatRandomly(r, blocks, textfiletest.CommentSyntax{Prefix: "#", BeforeFirstEntry: true, Inline: true})
		file := write(t, text)
		if pair, err := Load(file, file); err != nil || len(pair.Certificate) != 2 || !pair.Leaf.Equal(leaf.certificate) {
			t.Fatalf("%q: %v", text, err)
		}
	}
}

func TestErrorForUnreadableCAGivesCause(t *testing.T) {
	const want = "x509: malformed certificate"
	_, err := File{Name: "ca.pem", Text: []byte(unreadableCertificate)}.Certificates()
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want an error with %q", err, want)
	}
}
