package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const twoSites = `
server: {http: [":80"], https: [":443"]}
origins:
  web: {url: "http://10.0.0.1"}
  shop.eu: {url: "http://10.0.0.2"}
hosts:
  - {names: ["*"], origin: web}
  - {names: [shop.test], origin: shop.eu}
`

func parseWithoutFile(t *testing.T, text string) (*Config, error) {
	return Parse("edge.yaml", []byte(text), environment("X_FILE="+filepath.Join(t.TempDir(), "missing")))
}

func closedHosts(c *Config) (names []string) {
	for i := range c.Hosts {
		if c.Hosts[i].IsClosed() {
			names = append(names, c.Hosts[i].Names[0])
		}
	}
	return names
}

func TestMissingVariableFileClosesOnlyItsHosts(t *testing.T) {
	const shop = "origin: shop.eu"
	for _, c := range []struct{ old, new, closed string }{
		{shop, shop + `, request: {set: {X-Api-Key: "Bearer ${X}"}}`, "shop.test"},
		{shop, shop + `, access: {users: {alice: "${X}"}}`, "shop.test"},
		{shop, shop + `, access: {deny: ["${X}"]}`, "shop.test"},
		{shop, shop + `, access: {signed: {secrets: ["${X:-a-default-for-an-unset-variable}"]}}`, "shop.test"},
		{shop, shop + `, routes: [{path: "${X}", access: {allow: [192.0.2.1]}}]`, "shop.test"},
		{shop, shop + `, cache: {stale_if_error: "${X}"}`, "shop.test"},
		{shop, `origin: "${X}"`, "shop.test"},
		{shop, `origin: published, access: {users: {alice: "${X}"}}`, "shop.test"},
		{"http://10.0.0.2", "${X}", "shop.test"},
		{"http://10.0.0.1", "${X}", "*"},
		{shop, shop + `, rules: &r [{when: {headers: ["K=${X}"]}, respond: {status: 403}}]}
  - {names: [open.test], origin: web}
  - {names: [alias.test], origin: web, rules: *r`, "shop.test alias.test"},
	} {
		cfg, err := parseWithoutFile(t, strings.Replace(twoSites, c.old, c.new, 1))
		if err != nil {
			t.Errorf("%s: %v", c.new, err)
			continue
		}
		want := strings.Fields(c.closed)
		if got := closedHosts(cfg); !slices.Equal(got, want) {
			t.Errorf("%s: the closed hosts are %v, want %v", c.new, got, want)
		}
		faults := slices.Collect(cfg.VariableFaults)
		if len(faults) == 0 || !slices.Equal(cfg.SiteFiles()[faults[0].Path], want) {
			t.Errorf("%s: got the faults %v and the files %v, want a file of %v", c.new, faults, cfg.SiteFiles(), want)
		}
		warnings := cfg.Warnings()
		isOther := func(w Problem) bool { return !strings.HasPrefix(w.Text, "X_FILE: open ") || w.Line == 0 }
		if len(warnings) != len(want) || slices.ContainsFunc(warnings, isOther) {
			t.Errorf("%s: got the warnings %v, want one for each use of the variable", c.new, warnings)
		}
	}
}

func TestMissingVariableFileClosesAStreamOrZone(t *testing.T) {
	cfg, err := parseWithoutFile(t, twoSites+`
streams:
  db: {listen: [":5432"], endpoints: [{address: 10.0.0.3}], access: {allow: ["${X}"]}}
  mail: {listen: [":25"], endpoints: [{address: 10.0.0.4}]}
dns:
  listen: [":53"]
  zones:
    - {name: a.test, name_servers: [ns.test], records: ["@ TXT ${X}"]}
    - {name: b.test, name_servers: [ns.test]}`)
	if err != nil {
		t.Fatal(err)
	}
	_, hasDB := cfg.Streams["db"]
	if hasDB || len(cfg.Streams) != 1 || !cfg.DNS.Zones[0].IsClosed || cfg.DNS.Zones[1].IsClosed {
		t.Errorf("got the streams %v and the zones %v, want only mail and b.test open", cfg.Streams, cfg.DNS.Zones)
	}
}

func TestMissingVariableFileOfTheWholeNodeIsAnError(t *testing.T) {
	withoutOrigin := strings.Replace(twoSites, "http://10.0.0.2", "${X}", 1)
	for name, text := range map[string]string{
		"cluster secret": twoSites + `node: a` + "\n" + `cluster: {listen: ":7946", secrets: ["${X}"]}`,
		"admin token":    twoSites + `admin: {tokens: [{name: a, sha256: "${X}", scopes: [read]}]}`,
		"listener":       strings.Replace(twoSites, ":80", "${X}", 1),
		"host name":      strings.Replace(twoSites, "shop.test", `"${X}"`, 1),
		"signature":      twoSites + `  - {names: [a.test], origin: web, access: {signed: {secrets: [k], signature: "${X}"}}}`,
		"expiry":         twoSites + `  - {names: [a.test], origin: web, routes: [{path: /a/*, access: {signed: {secrets: [k], expires: "${X}"}}}]}`,
		"token prefix":   twoSites + `  - {names: [a.test], origin: web, access: {signed: {secrets: [k], signature: path, prefix: "${X}"}}}`,
		"zone name":      twoSites + `dns: {listen: [":53"], zones: [{name: "${X}", name_servers: [ns.test]}]}`,
		"stream by name": twoSites + `streams: {db: {names: [db.test], endpoints: [{address: "${X}"}]}}`,
		"all hosts":      strings.Replace(withoutOrigin, "origin: web", "origin: shop.eu", 1),
		"log collector":  strings.Replace(withoutOrigin, "https:", "access_log: {send: [{origin: shop.eu}]}, https:", 1),
	} {
		_, err := parseWithoutFile(t, text)
		if err == nil || !strings.Contains(err.Error(), "X_FILE: open ") || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: got %v, want only an error that names the variable", name, err)
		}
	}
}

// The reload that opens the host again must not take one of these files for a new, wrong path.
func TestClosedHostStillNamesItsFiles(t *testing.T) {
	dir := t.TempDir()
	if err := os.Mkdir(dir+"/x", 0o700); err != nil { // as Docker creates for a missing file
		t.Fatal(err)
	}
	const settings = `origin: shop.eu, request: {set: {A: "${X}${Y}"}}, access: {users_file: /users}`
	env := func(name string) (string, bool) {
		path, ok := map[string]string{"X_FILE": dir + "/x", "Y_FILE": dir + "/y"}[name]
		return path, ok
	}
	cfg, err := Parse("edge.yaml", []byte(strings.Replace(twoSites, "origin: shop.eu", settings, 1)), env)
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir + "/x", dir + "/y", "/users"} {
		if !slices.Equal(cfg.SiteFiles()[path], []string{"shop.test"}) {
			t.Errorf("%s is not a file of shop.test: %v", path, cfg.SiteFiles())
		}
	}
	open := mustParse(t, twoSites, "")
	if names := append(open.HostsToPurge(cfg), cfg.HostsToPurge(open)...); len(names) > 0 {
		t.Errorf("closing or opening advises a purge of %v", names)
	}
}
