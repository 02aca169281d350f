package config

import (
	"os"
	"strings"
	"testing"
)

func TestHostsDigest(t *testing.T) {
	digest := func(hosts string) string {
		t.Helper()
		c, err := Parse("edge.yaml", []byte("server: {http: [':80']}\norigins: {web: {url: 'http://127.0.0.1:9000'}}\nhosts: "+hosts), os.LookupEnv)
		if err != nil {
			t.Fatal(err)
		}
		return c.HostsDigest()
	}
	const a, b = "{names: [a.test], origin: web, body_bytes: 1KiB, request: {set: {X-Key: one}}}", "{names: [b.test], origin: web}"
	const hosts = "[" + a + ", " + b + "]"
	// Releases must agree on these lines, which contain no defaults.
	want := digestSet([]string{
		digestSet([]string{"", ".names", `.names.0="a.test"`, `.origin="web"`, ".body_bytes=1024", ".request", ".request.set", `.request.set."X-Key"="one"`}),
		digestSet([]string{"", ".names", `.names.0="b.test"`, `.origin="web"`}),
	})
	for _, same := range []string{hosts, hosts + "\nnode: other", "\r\n- origin: 'web' # comment\r\n  names: [b.test]\r\n- " + a} {
		if digest(same) != want {
			t.Errorf("different digest for %s", same)
		}
	}
	for old, changed := range map[string]string{"one": "two", "1KiB": "2KiB", "web}": "web, access: {allow: [192.0.2.0/24]}}", "web,": "web, purge: false,", ", " + b: ""} {
		if digest(strings.Replace(hosts, old, changed, 1)) == want {
			t.Errorf("same digest with %q instead of %q", changed, old)
		}
	}
}
