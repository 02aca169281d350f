//go:build !race

package config

import (
	"encoding/pem"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"edgecdn/origin"
	"edgecdn/request/route"
	"edgecdn/server/stream"
)

// numbered joins count copies of text, with the number of each in place of "#".
func numbered(count int, text string) string {
	var all strings.Builder
	for i := range count {
		all.WriteString(strings.ReplaceAll(text, "#", fmt.Sprint(i)))
	}
	return all.String()
}

const (
	network      = "'2001:db8:#:1::/64'," // these cannot be merged
	passwordHash = "{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M="
	inlineUser   = "user#: '" + passwordHash + "',"
	redirect     = "{path: /old/#, to: /new/#},"
)

// withAliases replaces the first LIST with count items and an anchor, and the others with its alias.
func withAliases(file string, count int, item string) string {
	list := "[" + numbered(count, item) + "]"
	if item == inlineUser {
		list = "{" + numbered(count, item) + "}"
	}
	return strings.ReplaceAll(strings.Replace(file, "LIST", "&list "+list, 1), "LIST", "*list")
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.GC() // for sync.Pool
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// liveBytes returns the memory that a configuration takes, with its routes, origins and streams.
func liveBytes(t *testing.T, file string) int64 {
	before := liveHeap()
	c := mustParse(t, file, "")
	table, err := route.NewTable(c.Hosts)
	if err != nil {
		t.Fatal(err)
	}
	for i := range c.Hosts { // a request merges the rules into a route
		r, _ := table.Match(c.Hosts[i].Names[0], "/")
		_, _ = r.Apply(&route.Request{Method: "GET", Target: "/"})
	}
	origins, err := origin.New(c.Origins, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer origins.Close()
	streams := stream.New(nil, nil, slog.New(slog.DiscardHandler))
	defer streams.Close()
	if err := streams.Apply(c.Streams, nil); err != nil {
		t.Fatal(err)
	}
	defer runtime.KeepAlive([]any{c, table})
	return liveHeap() - before
}

func TestMemoryGrowsWithTheSumOfTwoSizes(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // on a busy machine, each collection would wait for all threads
	server := httptest.NewTLSServer(nil)
	server.Close()
	certificate := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	const user = "user#:" + passwordHash + "\n"
	const restricted = ", routes: [{path: /a/*, access: {allow: [192.0.2.1]}}]"
	const uses = 12
	// Each use is a setting of a host, unless it begins with the name of another block. LIST and FILE have the items.
	for name, tt := range map[string]struct {
		use, item string
		items     int
	}{
		"lists of hosts":      {"access: {allow: LIST, deny: LIST}", network, 500},
		"purge_from":          {"purge_from: LIST, rules: [{body_bytes: 1KiB}]", network, 500},
		"lists of routes":     {"routes: [{path: /a/*, access: {allow: LIST, deny: LIST}, purge_from: LIST}]", network, 500},
		"lists of rules":      {"rules: [{access: {allow: LIST, deny: LIST}, purge_from: LIST}]", network, 500},
		"clients":             {"rules: [{when: {clients: LIST}, respond: {status: 403}}]", network, 500},
		"clients in a key":    {"rules: [{when: {not: {clients: LIST}}, origin: web}]", network, 500},
		"clients of a rate":   {"rules: [{when: {clients: LIST}, access: {rates: [{requests: 1}]}}]", network, 500},
		"clients of redirect": {"redirects: [{when: {clients: LIST}, to: /a}]", network, 500},
		"inherited lists":     {"route {path: /#/*}", network, 500},
		"lists of streams":    {"stream access: {allow: LIST, deny: LIST}", network, 500},
		"redirects":           {"redirects: LIST", redirect, 200},
		"routes":              {"routes: LIST, body_bytes: 1#KiB", "{path: /#/*, cache: {freshness: [{lifetime: 1m}]}},", 200},
		"restricted routes":   {"routes: LIST", "{path: /#/*, access: {allow: [192.0.2.1], rates: [{requests: 1}]}},", 200},
		"narrowed lists":      {"access: {allow: LIST}, routes: [{path: /*, access: {allow: LIST}}, {path: /}]", network, 500},
		"rules":               {"rules: LIST", "{when: {path: [/#/*]}, cache: {freshness: [{lifetime: 1m}]}},", 64},
		"guarded rules":       {"rules: LIST", "{when: {path: [/#/*], query: [a]}, methods: [GET]},", 64},
		"users":               {"access: {users: LIST}" + restricted, inlineUser, 500},
		"users of routes":     {"routes: [{path: /a/*, access: {users: LIST, realm: r#}}]", inlineUser, 500},
		"users and a file":    {"access: {users: LIST, users_file: /dev/null}", inlineUser, 500},
		"password file":       {"access: {users_file: FILE}", user, 200},
		"file and own users":  {"access: {users_file: FILE, users: {own: '" + passwordHash + "'}}", user, 200},
		"error page":          {"fallback: {page: FILE}", strings.Repeat("x", 100), 500},
		"fixed response":      {"rules: [{respond: {file: FILE}}]", strings.Repeat("x", 100), 500},
		"CA file":             {"origin ca: FILE", certificate, 50},
	} {
		t.Run(name, func(t *testing.T) {
			measure := func(items, uses int) int64 {
				path := filepath.Join(t.TempDir(), "shared")
				if err := os.WriteFile(path, []byte(numbered(items, tt.item)), 0o600); err != nil {
					t.Fatal(err)
				}
				file := withAliases(fileWithUses(tt.use, uses), items, tt.item)
				return liveBytes(t, strings.ReplaceAll(file, "FILE", path))
			}
			measure(1, 1) // whatever is initialised on its first use
			once := measure(tt.items, 1) - measure(1, 1)
			shared := measure(tt.items, uses) - measure(1, uses)
			if shared > once+once/2+50_000 {
				t.Errorf("%d items take %d bytes for one use and %d for %d, want about the same", tt.items, once, shared, uses)
			}
		})
	}
}

func TestSharedRoutesInheritFromEachHost(t *testing.T) {
	const item = "{path: /#/*, cache: {freshness: [{lifetime: 1m}]}},"
	c := mustParse(t, withAliases(fileWithUses("routes: LIST, body_bytes: 1#KiB", 2), 3, item), "")
	if &c.Hosts[0].Routes[0] != &c.Hosts[1].Routes[0] {
		t.Error("the hosts have separate lists of routes, want one")
	}
	table, err := route.NewTable(c.Hosts)
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]int64{"h0.test": 10 << 10, "h1.test": 11 << 10} {
		if r, _ := table.Match(name, "/2/a"); r.Pattern != "/2/*" || r.BodyBytes != want {
			t.Errorf("%s has the route %s with a limit of %d bytes, want /2/* with %d", name, r.Pattern, r.BodyBytes, want)
		}
	}
}

// Allocations measure the work, because they do not depend on the machine's load. The rewrite makes edge look for
// other paths to the restricted content.
func TestLoadingRepeatsNoWorkForASharedList(t *testing.T) {
	const restricted = ", routes: [{path: /a/*, rewrite: {add_prefix: /b}, access: {allow: [192.0.2.1]}}, " +
		"{path: /b/*, access: {allow: [192.0.2.1]}}]"
	for use, item := range map[string]string{
		"access: {deny: LIST}": network, "access: {users: LIST}": inlineUser, "redirects: LIST": redirect,
	} {
		work := func(items, uses int) float64 {
			file := withAliases(fileWithUses(use+restricted, uses), items, item)
			return testing.AllocsPerRun(1, func() {
				if _, err := route.NewTable(mustParse(t, file, "").Hosts); err != nil {
					t.Fatal(err)
				}
			})
		}
		once := work(300, 1) - work(1, 1)
		shared := work(300, 20) - work(1, 20)
		if shared > 1.2*once {
			t.Errorf("%s takes %.0f allocations for one host and %.0f for 20, want about the same", use, once, shared)
		}
	}
}

func fileWithUses(use string, uses int) string {
	const file = "server: {http: [':80'], https: [':443']}\n" +
		"origins: {web: {url: 'http://127.0.0.1:9000'}, %s}\nhosts: [%s]\nstreams: {%s}\n"
	const host = "{names: [a.test], origin: web, %s}"
	switch block, settings, _ := strings.Cut(use, " "); block {
	case "origin":
		return fmt.Sprintf(file, numbered(uses, "o#: {url: 'https://127.0.0.1:9000', "+settings+"},"), fmt.Sprintf(host, ""), "")
	case "route":
		lists := "access: {allow: LIST, deny: LIST}, purge_from: LIST, routes: [" + numbered(uses, settings+",") + "]"
		return fmt.Sprintf(file, "", fmt.Sprintf(host, lists), "")
	case "stream":
		const named = "s#: {names: [s#.test], endpoints: [{address: '127.0.0.1:9000'}], "
		return fmt.Sprintf(file, "", fmt.Sprintf(host, ""), numbered(uses, named+settings+"},"))
	}
	return fmt.Sprintf(file, "", numbered(uses, "{names: [h#.test], origin: web, "+use+"},"), "")
}

// Expanded, this file would have more values than a file may have.
func TestEveryHostMayShareALongList(t *testing.T) {
	c := mustParse(t, withAliases(fileWithUses("access: {deny: LIST}", 210), 10_000, network), "")
	table, err := route.NewTable(c.Hosts)
	if err != nil {
		t.Fatal(err)
	}
	r, _ := table.Match("h209.test", "/")
	if !r.Access.Denies(netip.MustParseAddr("2001:db8:9999:1::1")) || r.Access.Denies(netip.MustParseAddr("192.0.2.1")) {
		t.Error("want the last host to deny the last network of the list, and no other address")
	}
}

func TestLongSharedListIsPrintedOnce(t *testing.T) {
	c := mustParse(t, withAliases(fileWithUses("redirects: LIST", 3), repeatedItemsMax+1, redirect), "")
	text, err := c.Effective()
	if n := strings.Count(string(text), "/old/100"); err != nil || n != 1 {
		t.Fatalf("the last redirect is printed %d times (%v), want once", n, err)
	}
	if again := mustParse(t, string(text), ""); !reflect.DeepEqual(again.Hosts, c.Hosts) {
		t.Errorf("got other hosts from\n%s\nwant the same", text)
	}
}

const sharingHosts = `server: {http: [':80']}
origins: {web: {url: 'http://127.0.0.1:9000'}}
hosts:
  - &base
    names: [a.test]
    origin: web
    redirects:
      - {path: /x, to: 'https://c.test/y', when: {not: {clients: &office [192.0.2.1]}}}
      - {path: /y, to: 'https://c.test/x', when: {not: {clients: *office}}}
    rules:
      - when: {query: ['${WORD}']}
        access: {users: {b: &hash '` + passwordHash + `', a: *hash}, rates: [{requests: 1}]}
  - <<: *base
    names: [b.test]
    rules:
      - {when: {query: [own]}, origin: web}
  - <<: [{names: [c.test]}, *base]
`

func parseSharingHosts(t *testing.T) *Config {
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("hidden"), 0o600); err != nil {
		t.Fatal(err)
	}
	return mustParse(t, sharingHosts, "WORD_FILE="+secret)
}

func TestLaterUseOfAListHasItsLinesAndSecrets(t *testing.T) {
	c := parseSharingHosts(t)
	for path, want := range map[string]string{
		"hosts[1].rules[0].when":                    "edge.yaml:16",
		"hosts[1].rules[0].access":                  "edge.yaml",
		"hosts[2].rules[0].access.users.a":          "edge.yaml:12",
		"hosts[2].redirects[1]":                     "edge.yaml:9",
		"hosts[2].redirects[1].when.not.clients[0]": "edge.yaml:8",
	} {
		if got := c.Position(path); got != want {
			t.Errorf("%s is at %s, want %s", path, got, want)
		}
	}
	text, _ := c.Effective()
	if strings.Contains(string(text), "hidden") || !strings.Contains(string(text), "[own]") {
		t.Errorf("got\n%s\nwant the secret masked, and not the value that overrides it", text)
	}
}

func TestSharedRedirectsMayLoopForOneHost(t *testing.T) {
	got := parseSharingHosts(t).Warnings()
	if len(got) != 1 || !strings.HasPrefix(got[0].String(), "edge.yaml:8: hosts[2].redirects[0]: leads to a redirect loop") {
		t.Errorf("got %v, want a loop for the third host alone", got)
	}
}

func TestHostsWithSharedRulesHaveTheirOwnRates(t *testing.T) {
	table, err := route.NewTable(parseSharingHosts(t).Hosts)
	if err != nil {
		t.Fatal(err)
	}
	ids := map[uint64]bool{}
	for _, name := range []string{"a.test", "c.test"} {
		r, _ := table.Match(name, "/")
		r, _ = r.Apply(&route.Request{Method: "GET", Target: "/?hidden"})
		if r.Host != name || !r.Credentials.Passwords.Verify([]byte("a"), []byte("test")) {
			t.Errorf("%s has a route of %s, want its own, which accepts the rule's user", name, r.Host)
		}
		ids[r.Access.Rates[0].ID] = true
	}
	if len(ids) != 2 {
		t.Error("the hosts have one rate limit, want one each")
	}
}

func TestSharedListKeepsItsProblemsAndSecrets(t *testing.T) {
	parse := func(list, variables string) (*Config, error) {
		file := strings.Replace(fileWithUses("access: {deny: *list}", 3), "*list", "&list "+list, 1)
		return Parse("edge.yaml", []byte(file), environment(variables))
	}
	_, err := parse("[192.0.2.1, wrong]", "")
	if err == nil || strings.Count(err.Error(), `"wrong"`) != 1 || !strings.Contains(err.Error(), "hosts[0].access.deny[1]") {
		t.Errorf("got %v, want one problem at the first use", err)
	}
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("192.0.2.77"), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := parse("['${OFFICE}']", "OFFICE_FILE="+secret)
	if err != nil {
		t.Fatal(err)
	}
	if text, _ := c.Effective(); strings.Count(string(text), mask) != 3 {
		t.Errorf("got\n%s\nwant the address masked for each host", text)
	}
}
