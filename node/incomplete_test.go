package node

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/config"
	"edgecdn/internal/inplace"
)

// Each "#name" is a place where a case inserts keys.
const incompleteFileConfig = `
node: a
data: DATA
server:
  https: ["127.0.0.1:0"]
  access_log: {format: off}
  #server
admin:
  listen: "127.0.0.1:0"
  #admin
cluster:
  listen: "127.0.0.1:0"
  secrets: ["a secret for this test"]
  #cluster
origins:
  web:
    url: "https://127.0.0.1:9"
    #origin
hosts:
  - names: [a.test]
    origin: web
    #host
dns:
  listen: ["127.0.0.1:0"]
  probe: {kind: "off"}
  #dns
  zones:
    - name: cdn.example
      name_servers: [ns.example.net]
      #zone
`

// A reload is retried only if its error wraps inplace.ErrWriting, so no package may reduce that to text.
func TestIncompleteFilesAreRecognised(t *testing.T) {
	dir := t.TempDir()
	base := strings.Replace(incompleteFileConfig, "DATA", t.TempDir(), 1)
	load := func(text string) (*config.Config, error) {
		path := filepath.Join(dir, "edge.yaml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return config.Load(path)
	}
	cfg, err := load(base)
	if err != nil {
		t.Fatal(err)
	}
	n := startServing(t, cfg, "")
	file := startWriting(t, filepath.Join(dir, "file"))
	t.Setenv("VALUE_FILE", file)
	for _, c := range []struct{ place, keys string }{
		{"#server", "tls: {certificates: [{cert: PATH, key: PATH}]}"},
		{"#server", "tls: {acme: {hosts: true, ca: 'https://127.0.0.1:9', ca_root: PATH}}"},
		{"#server", "tls: {acme: {hosts: true, ca: 'https://127.0.0.1:9', eab: {key_id: a, secret_file: PATH}}}"},
		{"#admin", "tls: {cert: PATH, key: PATH}"},
		{"#cluster", "secret_file: PATH"},
		{"#origin", "ca: PATH"},
		{"#origin", "certificate: PATH\n    key: PATH"},
		{"#origin", "s3: {region: eu-west-1, key: AKIAEXAMPLE, secret_file: PATH}"},
		{"#host", "client_ca: PATH"},
		{"#host", "request: {set: {X-Value: '${VALUE}'}}"},
		{"#host", "fallback: {page: PATH}"},
		{"#host", "rules: [{respond: {file: PATH}}]"},
		{"#host", "access: {users_file: PATH}"},
		{"#host", "rules: [{when: {path: [/a]}, access: {signed: {secret_file: PATH}}}]"},
		{"#host", "routes: [{path: /a/*, access: {signed: {cloudfront_keys: {K1: PATH}}}}]"},
		{"#dns", "places: {map: PATH}"},
		{"#dns", "places: {databases: [PATH]}"},
		{"#dns", "cookies: {secret_file: PATH}"},
		{"#zone", "file: PATH"},
		{"#zone", "dnssec: {keys: PATH}"},
	} {
		next, err := load(strings.Replace(base, c.place, strings.ReplaceAll(c.keys, "PATH", file), 1))
		if err == nil {
			err = n.checkConfig(next)
		}
		if err == nil {
			err = n.apply(next)
		}
		if !errors.Is(err, inplace.ErrWriting) {
			t.Errorf("%s %s: got %v, want it to wrap ErrWriting", c.place, c.keys, err)
		}
	}
}

// startWriting creates a file that stays open for writing until the test ends, and returns its path.
func startWriting(t *testing.T, path string) string {
	if err := cmp.Or(os.WriteFile(path, nil, 0o600), inplace.Start(), inplace.Check(path)); err != nil {
		t.Fatal(err)
	}
	writer, err := os.Create(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { writer.Close() })
	if _, err := writer.WriteString("half"); err != nil {
		t.Fatal(err)
	}
	return path
}
