package signedurl

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var cloudFrontAlphabet = strings.NewReplacer("+", "-", "=", "_", "/", "~")

func encodeCloudFront(b []byte) string {
	return cloudFrontAlphabet.Replace(base64.StdEncoding.EncodeToString(b))
}

// newCloudFront returns a Verifier, and a function that returns the parameters that sign a policy for it.
func newCloudFront(t *testing.T) (*Verifier, func(policy string) string) {
	key, err := rsa.GenerateKey(rand.Reader, 1024)
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "key.pem")
	config := &Config{CloudFrontKeys: map[string]string{"K": file}}
	if _, err := Load(config); err == nil {
		t.Error("want an error for a missing key file")
	}
	public, err := x509.MarshalPKIXPublicKey(&key.PublicKey)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public}), 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := Load(config)
	if err != nil {
		t.Fatal(err)
	}
	return s, func(policy string) string {
		h := crypto.SHA1.New()
		h.Write([]byte(policy))
		signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA1, h.Sum(nil))
		if err != nil {
			t.Fatal(err)
		}
		return "&Key-Pair-Id=K&Signature=" + encodeCloudFront(signature)
	}
}

func TestCloudFrontSignatures(t *testing.T) {
	s, sign := newCloudFront(t)
	const policy = `{"Statement":[{"Resource":"http://a.test/a?w=1","Condition":{"DateLessThan":{"AWS:EpochTime":100}}}]}`
	for _, link := range []string{"/a?w=1&Expires=100" + sign(policy), "/a?w=1&Policy=" + encodeCloudFront([]byte(policy)) + sign(policy)} {
		if got, err := s.Verify(get(link), time.Unix(99, 0)); got != "/a?w=1" || err != nil {
			t.Errorf("%s: got %q, %v, want /a?w=1", link, got, err)
		}
		if _, err := s.Verify(get(link), time.Unix(100, 0)); err != ErrExpired {
			t.Errorf("%s at its expiry: got %v, want %v", link, err, ErrExpired)
		}
		for _, changed := range []string{
			"/b" + link, link + "&x=1", link + "!", link + "&Hash-Algorithm=MD5", link + "&Hash-Algorithm=SHA256",
			strings.Replace(link, "Id=K", "Id=L", 1), strings.Replace(link, sign(policy), sign("other"), 1),
		} {
			if _, err := s.Verify(get(changed), time.Unix(99, 0)); err != ErrSignature {
				t.Errorf("%s: got %v, want %v", changed, err, ErrSignature)
			}
		}
	}
}

func TestCloudFrontConditions(t *testing.T) {
	s, sign := newCloudFront(t)
	until := func(more string) string { return `{"Condition":{"DateLessThan":{"AWS:EpochTime":100},` + more + `}}` }
	from := func(source string) string { return until(`"IpAddress":{"AWS:SourceIp":"` + source + `"}`) }
	for statements, want := range map[string]error{
		until(`"DateGreaterThan":{"AWS:EpochTime":50}`): nil,
		until(`"DateGreaterThan":{"AWS:EpochTime":51}`): ErrSignature,
		from("2001:db8::/64"):                           nil, from("2001:db8::1"): nil, from("0.0.0.0/0"): nil,
		from("192.0.2.0/24"): ErrSignature, from("2001:db8::2"): ErrSignature, from("any"): ErrSignature,
		"": ErrSignature, "{},{}": ErrSignature, "{}": ErrExpired,
	} {
		policy := `{"Statement":[` + statements + `]}`
		r := get("/a?Policy=" + encodeCloudFront([]byte(policy)) + sign(policy))
		r.Client = netip.MustParseAddr("2001:db8::1")
		if _, err := s.Verify(r, time.UnixMilli(50_500)); err != want {
			t.Errorf("%s: got %v, want %v", policy, err, want)
		}
	}
	if coversClient("any", netip.Addr{}) {
		t.Error("an invalid source covers a client without an address")
	}
}

func TestCloudFrontResources(t *testing.T) {
	for _, c := range []struct {
		resource, target string
		want             bool
	}{
		{"*", "/a?b", true},
		{"http://A.test/a/*", "/a/b?c", true},
		{"http://a.test/a/*", "/b", false},
		{"http://a.test/a/*", "/a/../b", false},
		{"https://a.test/*", "/a", false},
		{"http://b.test/*", "/a", false},
		{"http://a.test", "/a", false},
		{"http://a.test/*.jpg", "/secret?.jpg", false},
		{"http://a.test/a", "/a?b", false},
		{`http://a.test/a\?b=*`, "/a?b=1", true},
		{`http://a.test/a\?b=*`, "/a?c=1", false},
	} {
		if got := coversURL(c.resource, get(c.target), c.target); got != c.want {
			t.Errorf("%s covers %s: got %v, want %v", c.resource, c.target, got, c.want)
		}
	}
}
