package certs

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/internal/sitefile"
)

func TestACMEValidation(t *testing.T) {
	for _, test := range []struct {
		in   ACME
		want string
	}{
		{ACME{}, ""},
		{ACME{Hosts: true, Delegate: "CDN.example.", Resolvers: []string{"[::1]:53"}}, ""},
		{ACME{Hosts: true, Delegate: "*.cdn.example"}, "delegate:"},
		{ACME{Hosts: true, Resolvers: []string{"127.0.0.1"}}, "resolvers[0]:"},
		{ACME{Names: []string{"a.test", "xn--bcher-kva.example"}, Email: "a@b.test", CA: "https://ca.test/dir"}, ""},
		{ACME{Names: []string{"*.a.test", "a.test"}, Challenge: "dns"}, ""},
		{ACME{Names: []string{"*.*.a.test"}}, "names[0]: \"*.*.a.test\" is not a valid wildcard"},
		{ACME{Names: []string{"w*.a.test"}}, "names[0]: \"w*.a.test\" is not a valid wildcard"},
		{ACME{Names: []string{"*.test"}}, "names[0]: \"*.test\" is not a valid certificate name"},
		{ACME{Names: []string{"a.test"}, Challenge: "http"}, "challenge: \"http\" is not a valid challenge"},
		{ACME{Challenge: "dns"}, "names: is missing"},
		{ACME{Names: []string{"192.0.2.1"}}, "names[0]: \"192.0.2.1\" is not a valid certificate name"},
		{ACME{Names: []string{"localhost"}}, "names[0]: \"localhost\" is not a valid certificate name"},
		{ACME{Names: []string{"A.test"}}, "names[0]: \"A.test\" is not a valid certificate name"},
		{ACME{Names: []string{"a test.org"}}, "names[0]: \"a test.org\" is not a valid certificate name"},
		{ACME{Names: []string{"a.test", "a.test"}}, "names[1]: \"a.test\" is listed twice"},
		{ACME{Names: []string{"a.test"}, Email: "a"}, "email: \"a\" is not an email address"},
		{ACME{Names: []string{"a.test"}, CA: "http://ca.test"}, "ca: \"http://ca.test\" is not a valid directory URL"},
		{ACME{Email: "a@b.test"}, "names: is missing"},
		{ACME{Hosts: true, CA: "https://ca.test", EAB: &EAB{KeyID: "id", SecretFile: "key"}}, ""},
		{ACME{Hosts: true, CA: "https://ca.test", EAB: &EAB{SecretFile: "key"}}, "eab.key_id: is missing"},
		{ACME{Hosts: true, CA: "https://ca.test", EAB: &EAB{KeyID: "id"}}, "eab.secret_file: is missing"},
		{ACME{Hosts: true, EAB: &EAB{KeyID: "id", SecretFile: "key"}}, "ca: is missing"},
		{ACME{Names: make([]string, namesMax+1)}, "names: too many names (20001)"},
	} {
		var got []string
		test.in.Validate(func(path, problem string) { got = append(got, path+": "+problem) })
		if all := strings.Join(got, "\n"); !strings.HasPrefix(all, test.want) || (test.want == "") != (all == "") || len(got) > 1 {
			t.Errorf("%+v: %q", test.in, got)
		}
	}
}

func TestBindingSecretFile(t *testing.T) {
	const key = "c2Vj-mV0_w"
	path := filepath.Join(t.TempDir(), "eab.secret")
	for text, valid := range map[string]bool{
		key: true, "\ufeff " + key + "\r\n\r\n": true, "c2Vj+mV0/w==\n": true, "\xff\xfe" + strings.Join(strings.Split(key, ""), "\x00") + "\x00": true,
		"": false, "==": false, "id\n" + key: false, "b64MacKey: " + key: false, `"` + key + `"`: false, key[:9]: false,
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		s, err := newSettings(Config{ACME: ACME{EAB: &EAB{KeyID: "id", SecretFile: path}}}, nil)
		if valid != (err == nil) || valid && s.externalAccount.MACKey != key {
			t.Errorf("%q: %v", text, err)
		} else if !valid && (!strings.Contains(err.Error(), "eab.secret_file: "+path) || strings.Contains(err.Error(), key[:4])) {
			t.Errorf("%q: the error must name the file and not its content: %v", text, err)
		}
	}
}

// Without its root, the node would trust the system's roots. Without its secret, it would register another account.
func TestNoRequestToTheCAWithoutItsFiles(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing")
	for _, acme := range []ACME{{CARoot: missing}, {EAB: &EAB{KeyID: "id", SecretFile: missing}}} {
		s, err := newSettings(Config{ACME: acme, Tolerance: sitefile.Fault.IsUnreadable}, nil)
		if err != nil {
			t.Fatal(err)
		}
		ca := acmeClient{log: slog.New(slog.DiscardHandler)}.newSession(s)
		_, err = ca.RoundTrip(httptest.NewRequest(http.MethodGet, "https://127.0.0.1:9/", nil))
		ca.close()
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v, want the error of the file", err)
		}
	}
}
