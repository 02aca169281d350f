package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"edgecdn/request/route"
)

const includingFile = `server: {http: [":80"]}
include: [sites/*.yaml]
x-rules: &members
  - {when: {cookies: [session]}, cache: {bypass: true}}
`

func siteFile(name string) string {
	return fmt.Sprintf(`origins: {%[1]s: {url: "http://%[1]s.internal"}}
hosts:
  - names: [%[1]s.test]
    origin: %[1]s
    rules: *members
`, name)
}

func tokenEntry(name, digit string) string {
	return "admin: {tokens: [{name: " + name + ", sha256: " + strings.Repeat(digit, 64) + ", scopes: [purge]}]}\n"
}

// inFolder writes files, given as names and contents, into a new working directory. It begins with two sites.
func inFolder(t testing.TB, files ...string) {
	t.Helper()
	t.Chdir(t.TempDir())
	writeAll(t, "edge.yaml", includingFile, "sites/a.yaml", siteFile("a")+tokenEntry("a", "a"), "sites/b.yaml", siteFile("b"))
	writeAll(t, files...)
}

func writeAll(t testing.TB, files ...string) {
	t.Helper()
	for file := range slices.Chunk(files, 2) {
		if err := errors.Join(os.MkdirAll(filepath.Dir(file[0]), 0o700), os.WriteFile(file[0], []byte(file[1]), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

func mustLoad(t testing.TB, file string) *Config {
	t.Helper()
	c, err := Load(file)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestIncludedFilesAddUp(t *testing.T) {
	inFolder(t, "sites/.b.yaml.swp", "[", "sites/.c.yaml", "[", "sites/notes.txt", "[", "one.yaml", `server: {http: [":80"]}
origins: {a: {url: "http://a.internal"}, b: {url: "http://b.internal"}}
hosts:
  - {names: [b.test], origin: b, rules: [{when: {cookies: [session]}, cache: {bypass: true}}]}
  - {names: [a.test], origin: a, rules: [{when: {cookies: [session]}, cache: {bypass: true}}]}`)
	c := mustLoad(t, "edge.yaml")
	if len(c.Hosts) != 2 || len(c.Origins) != 2 || len(c.Admin.Tokens) != 1 || c.Hosts[1].Names[0] != "b.test" {
		t.Fatalf("got the hosts %v", c.Hosts)
	}
	if c.HostsDigest() != mustLoad(t, "one.yaml").HostsDigest() {
		t.Error("the same hosts in one file count as different")
	}
	for path, want := range map[string]string{
		"hosts[1].origin":   "hosts[0].origin at sites/b.yaml:4",
		"hosts[1].rules[0]": "hosts[0].rules[0] at edge.yaml:4",
		"origins.b.url":     "origins.b.url at sites/b.yaml:1",
		"admin.tokens[0]":   "admin.tokens[0] at sites/a.yaml:6",
	} {
		if got := c.Describe(path); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	effective, err := c.Effective()
	if err != nil {
		t.Fatal(err)
	}
	if again := mustParse(t, string(effective), ""); len(again.Hosts) != 2 {
		t.Errorf("the effective configuration has %d hosts, want 2", len(again.Hosts))
	}
}

func TestMistakesInIncludedFiles(t *testing.T) {
	c := siteFile("c")
	for _, tt := range []struct{ file, text, want string }{
		{"sites/c.yaml", c + "    orign: c", "sites/c.yaml:6: hosts[0].orign: unknown key"},
		{"sites/c.yaml", c + "    origin: c", "sites/c.yaml:6: hosts[0].origin: duplicate key, first set on line 4"},
		{"sites/c.yaml", c + "server: {}", "sites/c.yaml:6: server: is not allowed here"},
		{"sites/c.yaml", c + "include: [a]", "sites/c.yaml:6: include: is not allowed here"},
		{"sites/c.yaml", c + "admin: {public: true}", "sites/c.yaml:6: admin.public: is not allowed here"},
		{"sites/c.yaml", c + "\tx: 1", "sites/c.yaml:6: invalid YAML"},
		{"sites/c.yaml", c + "---\na: b", "sites/c.yaml:6: a second YAML document"},
		{"sites/c.yaml", c + "# \xff", "sites/c.yaml:6: the byte 0xFF"},
		{"sites/c.yaml", "# nothing\n", "sites/c.yaml: is empty"},
		{"sites/c.yaml", "[a]", "sites/c.yaml:1: must be a block of keys"},
		{"sites/c.yaml", "hosts: {a: b}", "sites/c.yaml:1: hosts: must be a list"},
		{"sites/c.yaml", "\norigins: {b: {url: 'http://c'}}", "sites/c.yaml:2: origins.b: is already defined at sites/b.yaml:1"},
		{"sites/c.yaml", "hosts: [{names: [B.test], origin: a}]",
			`sites/c.yaml:1: hosts[0].names[0]: "B.test" is already used by hosts[0].names[0] at sites/b.yaml:3`},
		{"sites/c.yaml", tokenEntry("a", "c"),
			`sites/c.yaml:1: admin.tokens[0].name: "a" is already used by admin.tokens[0] at sites/a.yaml:6`},
		{"sites/c.yaml/d", "", "edge.yaml:2: include[0]: sites/c.yaml is not a file"},
		{"edge.yaml", strings.Replace(includingFile, "sites/", "sits/", 1), "edge.yaml:2: include[0]: cannot read the folder"},
		{"edge.yaml", strings.Replace(includingFile, "*.yaml", "z.yaml", 1), "edge.yaml:2: include[0]: stat sites/z.yaml"},
		{"edge.yaml", strings.Replace(includingFile, "*.yaml", "*/a.yaml", 1), `edge.yaml:2: include[0]: "sites/*/a.yaml" is not`},
	} {
		inFolder(t, tt.file, tt.text)
		_, err := Load("edge.yaml")
		if e, ok := errors.AsType[*Error](err); !ok || len(e.Problems) != 1 || !strings.HasPrefix(e.Error(), tt.want) {
			t.Errorf("got  %v\nwant %s", err, tt.want)
		}
	}
}

func TestAnchorsOfIncludedFiles(t *testing.T) {
	inFolder(t, "sites/a.yaml", "x-own: &own [GET]\nx-rules: &members []\n"+siteFile("a"))
	if c := mustLoad(t, "edge.yaml"); len(c.Hosts[0].Rules) != 0 || len(c.Hosts[1].Rules) != 1 {
		t.Error("an anchor of one site has changed another site")
	}
	writeAll(t, "sites/c.yaml", siteFile("c")+"    methods: *own")
	if _, err := Load("edge.yaml"); err == nil || !strings.Contains(err.Error(), "sites/c.yaml:6: invalid YAML: unknown anchor") {
		t.Errorf("got %v, want an unknown anchor", err)
	}
	inFolder(t, "edge.yaml", strings.Replace(includingFile, "bypass", "bypas", 1))
	_, err := Load("edge.yaml")
	if text := fmt.Sprint(err); !strings.HasPrefix(text, "edge.yaml:4: ") || !strings.Contains(text, "(used in sites/b.yaml)") {
		t.Errorf("got %v, want the anchor's line and the files that use it", err)
	}
}

func TestEmptyFolderAndRepeatedPatterns(t *testing.T) {
	inFolder(t, "none/.keep", "", "edge.yaml", strings.Replace(includingFile, "[sites", "[sites/b.yaml, none/*, sites", 1))
	if c := mustLoad(t, "edge.yaml"); len(c.Hosts) != 2 || c.Hosts[0].Names[0] != "b.test" {
		t.Errorf("got the hosts %v, want b.test and a.test", c.Hosts)
	}
}

func TestPatternThatMissesAllFilesOfItsFolderGetsAWarning(t *testing.T) {
	inFolder(t, "none/.keep", "", "more/c.yml", "",
		"edge.yaml", strings.Replace(includingFile, "[sites", "[none/*.yaml, more/*.yaml, sites", 1))
	var got string
	for _, w := range mustLoad(t, "edge.yaml").Warnings() {
		got += w.String()
	}
	if !strings.Contains(got, `include[1]: "more/*.yaml" matches no file, not even more/c.yml`) || strings.Contains(got, "none/") {
		t.Errorf("got the warnings %q", got)
	}
}

func TestWarningsAndRefusalsNameTheIncludedFile(t *testing.T) {
	inFolder(t)
	check := func(next *Config) error {
		_, err := route.NewTable(next.Hosts)
		return errors.Join(err, errors.New("origin b: refused"))
	}
	r := NewReloader("edge.yaml", mustLoad(t, "edge.yaml"), check, nil)
	writeAll(t, "sites/b.yaml", siteFile("b")+"    access: {users_file: gone}")
	if got := fmt.Sprint(mustLoad(t, "edge.yaml").Warnings()); !strings.HasPrefix(got, "[sites/b.yaml:6: hosts[0].access") {
		t.Errorf("got the warnings %s", got)
	}
	text := fmt.Sprint(r.Reload())
	if !strings.Contains(text, "hosts[0].access at sites/b.yaml:6") || !strings.Contains(text, "origin b at sites/b.yaml:1") {
		t.Errorf("got the refusal %s", text)
	}
}

func TestChangedIncludesAreReportedButNotLoaded(t *testing.T) {
	inFolder(t)
	accept := func(*Config) error { return nil }
	r := NewReloader("edge.yaml", mustLoad(t, "edge.yaml"), accept, accept)
	var w includeWatcher
	expect := func(want ...string) {
		t.Helper()
		w.check(r)
		if got := r.ChangedIncludes(); !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	writeAll(t, "sites/b.yaml", siteFile("b")) // only its time changes
	expect()
	writeAll(t, "sites/b.yaml", siteFile("d"), "sites/c.yaml", siteFile("c"))
	if err := os.Remove("sites/a.yaml"); err != nil {
		t.Fatal(err)
	}
	expect("sites/a.yaml", "sites/b.yaml", "sites/c.yaml")
	if err := r.Reload(); err != nil || r.ChangedIncludes() != nil {
		t.Errorf("after the reload: %v, %q", err, r.ChangedIncludes())
	}
	expect()
}

// Allocations measure the work, because they do not depend on the machine's load.
func TestIncludedFilesCostLittleMoreThanOneFile(t *testing.T) {
	main := includingFile + strings.Repeat("  - {when: {cookies: [session]}, cache: {bypass: true}}\n", 10)
	inFolder(t, "edge.yaml", main)
	origins, hosts := "origins:\n", "hosts:\n"
	for i := range 100 {
		name := fmt.Sprint("s", i)
		writeAll(t, "sites/"+name+".yaml", siteFile(name))
		origins += fmt.Sprintf("  %s: {url: 'http://%[1]s.internal'}\n", name)
		hosts += fmt.Sprintf("  - {names: [%s.test], origin: %[1]s, rules: *members}\n", name)
	}
	writeAll(t, "one.yaml", strings.Replace(main, "include:", "#", 1)+origins+hosts)
	work := func(file string) float64 { return testing.AllocsPerRun(1, func() { mustLoad(t, file) }) }
	if one, many := work("one.yaml"), work("edge.yaml"); many > 1.5*one {
		t.Errorf("%.0f allocations for one file, and %.0f for a file for each site", one, many)
	}
}

// A kubelet links each key of a ConfigMap to a hidden folder, which it replaces as a whole.
func TestIncludeFromAConfigMap(t *testing.T) {
	t.Chdir(t.TempDir())
	main := strings.Replace(includingFile, "sites/*", "site-*", 1)
	writeAll(t, "..2027/edge.yaml", main, "..2027/site-a.yaml", siteFile("a"))
	err := errors.Join(
		os.Symlink("..2027", "..data"), os.Symlink("..data/edge.yaml", "edge.yaml"), os.Symlink("..data/site-a.yaml", "site-a.yaml"),
	)
	if err != nil {
		t.Fatal(err)
	}
	if got := mustLoad(t, "edge.yaml").Position("hosts[0]"); got != "site-a.yaml:3" {
		t.Errorf("the host is at %s", got)
	}
}
