package config

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/unit"
)

// minimalConfig is a valid file that tests modify.
const minimalConfig = `server: {http: ["127.0.0.1:80"]}
origins: {web: {url: "http://127.0.0.1:81"}}
hosts: [{names: ["*"], origin: web}]
`

func effectiveYAML(t *testing.T, text, env string) string {
	t.Helper()
	c, err := Parse("edge.yaml", []byte(text), environment(env))
	if err != nil {
		t.Fatalf("%q: %v", text, err)
	}
	out, err := c.Effective()
	if err != nil {
		t.Fatal(err)
	}
	return string(out)
}

// Encoding, line endings, comments and blank lines do not change the result.
func TestEncodingAndLayoutDoNotMatter(t *testing.T) {
	testlevel.SkipRace(t)
	text, err := os.ReadFile("testdata/every-key.yaml")
	if err != nil {
		t.Fatal(err)
	}
	want := effectiveYAML(t, string(text), "")
	rng := rand.New(rand.NewPCG(3, 4))
	for range 20 {
		var b strings.Builder
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSuffix(line, "\n")
			b.WriteString([]string{"", "", "\n", "  \n", "# Größe: x\n", "    # - \"\n"}[rng.IntN(6)])
			b.WriteString(line + []string{"", " ", "  # remark"}[rng.IntN(3)] + "\n")
		}
		saved := b.String()
		if rng.IntN(4) == 0 {
			saved = "%YAML 1.2\n---\n" + saved
		}
		if ends := []string{"\n", "\r\n", "\r"}[rng.IntN(3)]; ends != "\n" {
			saved = strings.ReplaceAll(saved, "\n", ends)
		}
		switch rng.IntN(3) {
		case 0:
			saved = "\ufeff" + saved
		case 1:
			var wide []byte
			for _, u := range utf16.Encode([]rune("\ufeff" + saved)) {
				wide = append(wide, byte(u), byte(u>>8))
			}
			saved = string(wide)
		}
		if got := effectiveYAML(t, saved, ""); got != want {
			t.Fatalf("%.200q...: %s", saved, got)
		}
	}
}

func TestAlternativeSpellings(t *testing.T) {
	for _, s := range []string{"true", "True", "TRUE", "yes", "on", `"true"`} {
		if c, err := Parse("f", []byte(strings.Replace(minimalConfig, "server: {", "server: {http3: "+s+", ", 1)), environment("")); err != nil || !*c.Server.HTTP3 {
			t.Errorf("http3: %s: %v", s, err)
		}
	}
	const more = "store: {memory: {bytes: %s}}\norigins: {web: {url: \"http://127.0.0.1:81\", timeout: %s}}\n"
	for bytes, want := range map[string]unit.Bytes{"10G": 10e9, "10Gi": 10 * unit.GiB, "64000k": 64e6} {
		c, err := Parse("f", fmt.Appendf(nil, `server: {http: ["LOCALHOST:80"]}`+"\n"+more+`hosts: [{names: ["*"], origin: web}]`, bytes, "1h 30m"), environment(""))
		if err != nil || c.Store.Memory.Bytes != want || c.Origins["web"].Timeout != 90*time.Minute {
			t.Errorf("%s: %+v, %v", bytes, c, err)
		}
	}
}

// Errors for common YAML mistakes include the fix.
func TestAdvice(t *testing.T) {
	for _, test := range []struct{ old, replacement, want string }{
		{`"*"`, "*.example.com", `edge.yaml:3: invalid YAML: unknown anchor '.example.com' referenced: a value that starts with * needs quotes around it: write "*.example.com"`},
		{`"127.0.0.1:80"`, "*:80", `edge.yaml:1: invalid YAML: unknown anchor ':80' referenced: a value that starts with * needs quotes around it: write "*:80"`},
		{`"*"`, "*nmaes", `edge.yaml:3: invalid YAML: unknown anchor 'nmaes' referenced: correct the anchor's name, or else a value that starts with * needs quotes around it: write "*nmaes"`},
		{`"127.0.0.1:80"`, "[::1]:80", `edge.yaml:1: server.http[0]: must be a single value, not a block of keys: put quotes around a value that starts with [ or {`},
		{`["127.0.0.1:80"]`, "80", `edge.yaml:1: server.http: must be a list, not a single value: write [":80"]`},
		{`["127.0.0.1:80"]`, "\n\t- a", `edge.yaml:2: invalid YAML: did not find expected node content: indent with spaces, not with tabs`},
		{"server:", "```yaml\nserver:", "edge.yaml:1: invalid YAML: found character that cannot start any token: remove this Markdown code fence"},
		{"hosts: ", "hosts:\u00a0", "edge.yaml:3: invalid YAML: did not find expected key: replace the no-break space (U+00A0) with an ordinary space"},
		{"hosts:", "# Gr\xf6\xdfe\nhosts:", `edge.yaml:3: the byte 0xF6 is not UTF-8: the file is in another encoding, such as Latin-1 or Windows-1252; save it as UTF-8`},
		{"origin: web", `origin: web, routes: [{path: "*.jpg"}]`, `edge.yaml:3: hosts[0].routes[0].path: "*.jpg" is not a valid route path: use an exact path such as /robots.txt, or a prefix such as /images/*`},
	} {
		_, err := Parse("edge.yaml", []byte(strings.Replace(minimalConfig, test.old, test.replacement, 1)), environment(""))
		if err == nil || err.Error() != test.want {
			t.Errorf("%q: %v\nwant %s", test.replacement, err, test.want)
		}
	}
}

func TestOddSpacesAreNamed(t *testing.T) {
	const noBreak = "replace the no-break space (U+00A0) with an ordinary space"
	for text, want := range map[string]string{
		"data:\u00a0x\nnode: a":                         noBreak,
		"data:\u00a0x\n\n# comment\nnode: a":            noBreak,
		"server:\u00a0\n  http: [':80']":                noBreak,
		"\u00a0\u00a0node: a":                           noBreak,
		"hosts: [{names:\u00a0a.test}]":                 noBreak,
		"hosts: [{names: [a.test],\u00a0origin: web}]":  noBreak,
		"data:\u2009x\nnode: a":                         "replace the typographic space (U+2009)",
		"node: 'a:\u00a0b'\ndata":                       "",
		"node: a # note:\u00a0this is no mistake\ndata": "",
	} {
		_, err := Parse("edge.yaml", []byte(text), environment(""))
		pattern := regexp.MustCompile(`edge.yaml:1: .*` + regexp.QuoteMeta(want))
		if err == nil || pattern.MatchString(err.Error()) != (want != "") {
			t.Errorf("%q: got %v, want %q at line 1", text, err, want)
		}
	}
	text := strings.Replace(minimalConfig, "origin: web", "origin: web, response: {set: {X-A: 'Prix:\u00a05'}}", 1)
	if _, err := Parse("edge.yaml", []byte(text), environment("")); err != nil {
		t.Errorf("got %v, want a no-break space in a value to be accepted", err)
	}
}

func TestMessagesHideSecrets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(file, []byte("\ufeffhunter-\"2\"\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{
		`server: {http: ["${KEY}"], http3: "${KEY}", limits: {streams: "x${KEY}", idle_timeout: "${KEY}", body_bytes: "${KEY}"}}`,
		`log: {level: "${KEY}", format: "${KEY}"}`,
		`hosts: [{names: ["${KEY}"], origin: "${KEY}", request: {set: {X-Pwd: "hunter\n", Authorization: " hunter ", X-Key: "${KEY}\n"}}}]`,
		`origins: {web: {url: "http://user:hunter@127.0.0.1:8 1"}}`,
		`cluster: {listen: ":1", secrets: [hunter]}`,
	} {
		_, err := Parse("edge.yaml", []byte(text), environment("KEY_FILE="+file))
		if err == nil || strings.Contains(err.Error(), "hunter") {
			t.Errorf("%s:\n%v", text, err)
		}
	}
}

func TestShellStylePaths(t *testing.T) {
	text := strings.Replace(minimalConfig, `{url: "http://127.0.0.1:81"}`, "{directory: file:///srv/site}", 1) + "data: ~/edge\nstore: {disk: [{path: ~/cache}]}\n"
	c, err := Parse("edge.yaml", []byte(text), environment("HOME=/h"))
	if err != nil || c.Data != "/h/edge" || c.Store.Disk[0].Path != "/h/cache" || c.Origins["web"].Directory != "/srv/site" {
		t.Errorf("%+v, %v", c, err)
	}
	if _, err := Parse("edge.yaml", []byte(text), environment("")); err == nil || !strings.Contains(err.Error(), "HOME is not set") {
		t.Errorf("without HOME: %v", err)
	}
}

func TestWarnings(t *testing.T) {
	for _, test := range []struct{ old, replacement, want string }{
		{"", "", ""},
		{`url: "http://127.0.0.1:81"`, `url: "http://127.0.0.1:80"`, "edge.yaml:2: origins.web.url: 127.0.0.1:80 is this node's own listener 127.0.0.1:80: requests would loop"},
		{`url: "http://127.0.0.1:81"`, `url: "https://127.0.0.1:81", connections: 4`, `edge.yaml:2: origins.web.connections: allows only 4 requests and event streams at a time for each endpoint, and more may get 503: raise or remove it, or set protocol: http/1.1 if that is intended`},
		{`url: "http://127.0.0.1:81"`, `url: "http://bücher.example"`, `edge.yaml:2: origins.web.url: "bücher.example" must be in punycode for DNS lookups: write "xn--bcher-kva.example"`},
		{`url: "http://127.0.0.1:81"`, `directory: testdata/none`, "edge.yaml:2: origins.web.directory: testdata/none: file not found"},
		{`{url:`, `{header_timeout: 0s, url:`, "edge.yaml:2: origins.web.header_timeout: 0 is not supported here, so the default applies: 1m"},
		{`origin: web`, `origin: web, body_bytes: 0`, "edge.yaml:3: hosts[0].body_bytes: 0 is not supported here and is ignored"},
		{`origin: web`, `origin: “web”`, "edge.yaml:3: hosts[0].origin: the typographic quotes around this value were removed: use straight quotes"},
		{`server:`, "store: {memory: {bytes: 64k}}\nserver:", "edge.yaml:1: store.memory.bytes: 64kB is too small, so the minimum applies: 8MiB"},
		{`server:`, "store: {memory: {bytes: 900TB}}\nserver:", "edge.yaml:1: store.memory.bytes: 900TB exceeds this machine's memory: "},
		{`origin: web`, `origin: web, routes: [{path: /api/}]`, `edge.yaml:3: hosts[0].routes[0].path: "/api/" matches only this exact path: write "/api/*" to include the paths below it`},
	} {
		c, err := Parse("edge.yaml", []byte(strings.Replace(minimalConfig, test.old, test.replacement, 1)), environment(""))
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, w := range c.Warnings() {
			got = append(got, w.String())
		}
		if text := strings.Join(got, "\n"); !strings.HasPrefix(text, test.want) || test.want == "" && text != "" {
			t.Errorf("%q:\n%s\nwant %s", test.replacement, text, test.want)
		}
	}
}

// An explicit 0 is kept, rejected or warned about. It never silently becomes the default.
func TestZeros(t *testing.T) {
	testlevel.SkipRace(t)
	text, err := os.ReadFile("testdata/every-key.yaml")
	if err != nil {
		t.Fatal(err)
	}
	whole, err := Parse("edge.yaml", text, environment(""))
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(text), "\n")
	tried, kept := 0, map[string]bool{}
	for path, v := range whole.values(true) {
		key, _, found := strings.Cut(lines[max(whole.lineByPath[path], 1)-1], ": ")
		if !found || !isNumber(v.Kind()) || !strings.HasSuffix(path, strings.TrimLeft(key, " -")) {
			continue
		}
		tried++
		with := strings.Split(string(text), "\n")
		with[whole.lineByPath[path]-1] = key + ": 0"
		c, err := Parse("edge.yaml", []byte(strings.Join(with, "\n")), environment(""))
		if err != nil {
			if !strings.Contains(err.Error(), path) {
				t.Errorf("%s: %v", path, err)
			}
			continue
		}
		warned := slices.ContainsFunc(c.Warnings(), func(w Problem) bool { return w.Path == path })
		for at, v := range c.values(true) {
			if at == path && v.IsZero() == warned && !deferredDefaultKeys.MatchString(path) {
				t.Errorf("%s: 0 became %v, told: %v", path, v, warned)
			}
			kept[path] = kept[path] || at == path && !warned
		}
	}
	if tried < 80 {
		t.Errorf("%d keys were tried: the test checks nothing", tried)
	}
	for _, path := range []string{
		"origins.web.endpoints[0].weight", "origins.web.slow_start", "origins.web.queue", "origins.web.retries.max", "origins.web.retries.backoff",
		"origins.web.retries.body_max", "cluster.weight", "dns.nodes[0].weight", "dns.zones[0].ttl", "dns.zones[0].negative_ttl", "dns.zones[0].dynamic[0].ttl",
	} {
		if !kept[path] {
			t.Errorf("%s: 0 has a meaning and is not kept", path)
		}
	}
}
