package node

import (
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/cache/purged"
)

// removeFiles empties a directory.
func removeFiles(t *testing.T, dir string) {
	if err := errors.Join(os.RemoveAll(dir), os.Mkdir(dir, 0o700)); err != nil {
		t.Fatal(err)
	}
}

// A host that is closed for lack of a variable keeps its stored responses, and misses no purge.
func TestClosedHostKeepsItsCacheAndGetsPurges(t *testing.T) {
	const key = "cache: {key: {host: false, query: {deny: [utm], sort: true}}}"
	for name, settings := range map[string]string{
		"default": "cache: {}",
		"host":    key,
		"route":   "routes: [{path: /a/*, " + key + "}]",
		"logins":  "rules: [{when: {headers: [Authorization]}, cache: {bypass: true}}]",
	} {
		t.Run(name, func(t *testing.T) {
			dir, write := setVariableFiles(t)
			write()
			s := startRuleSite(t, `
origins: {web: {url: WEB}, own: {url: "${OWN}"}}
hosts:
  - {names: ["*"], origin: web}
  - {names: [own.test, www.own.test], origin: own, `+settings+`}`)
			const query = "?utm=1&c=1&b=1"
			expect := func(result string, paths ...string) {
				t.Helper()
				for _, path := range paths {
					s.expect("www.own.test", "GET "+path+query+" > 200 | Cache-Status: *"+result+"*")
				}
			}
			expect("stored", "/a/kept", "/a/url", "/a/folder/file")

			removeFiles(t, dir)
			s.mustReload()
			s.mustReload()
			s.expect("www.own.test", "GET /a/kept"+query+" > 503")
			s.applyPurge(purged.Purge{Kind: purged.URL, Host: "www.own.test", Name: "/a/url" + query})
			s.applyPurge(purged.Purge{Kind: purged.Prefix, Host: "www.own.test", Name: "/a/folder"})

			write()
			s.mustReload()
			expect("hit", "/a/kept")
			expect("stored", "/a/url", "/a/folder/file")
		})
	}
}

// A purge to the node's address succeeds only if the node knows that the purge covers all of the sender's hosts.
func TestPurgeToTheAddressAndAClosedHost(t *testing.T) {
	const isPurged, isKept = "stored", "hit"
	for _, tt := range []struct{ name, settings, request, want, closedHostAfterwards string }{
		{"listed", `purge_from: [127.0.0.1, "${PURGER}"], cache: {key: {host: false}}`, "/a", "200", isPurged},
		{"not listed", `purge_from: [192.0.2.1]`, "/a", "200", isKept},
		{"no list", `cache: {}`, "/a", "200", isKept},
		{"unknown entry", `purge_from: [192.0.2.1, "${PURGER}"]`, "/a", "503", isKept},
		{"route", `purge_from: [127.0.0.1], routes: [{path: /b, purge_from: [192.0.2.1]}]`, "/a", "503", isKept},
		{"unknown route", `purge_from: [127.0.0.1], routes: [{path: /b, purge_from: ["${PURGER}"]}]`, "/a", "503", isKept},
		{"tags", `purge_from: [127.0.0.1], cache: {groups: [X-Tags]}`, "/other | X-Tags: news", "200", isPurged},
		{"tags of a route", `purge_from: [127.0.0.1], routes: [{path: /b, cache: {groups: [X-Tags]}}]`, "/a", "503", isKept},
	} {
		t.Run(tt.name, func(t *testing.T) {
			dir, write := setVariableFiles(t)
			write()
			s := startRuleSite(t, `
origins: {web: {url: WEB}, own: {url: "${OWN}"}}
hosts:
  - {names: [open.test], origin: web, purge_from: [127.0.0.1], cache: {groups: [xkey]}}
  - {names: [own.test], origin: own, `+tt.settings+`}`)
			expect := func(host, result string) {
				t.Helper()
				s.expect(host, "GET /a | Say: X-Tags: news; xkey: news > 200 | Cache-Status: *"+result+"*")
			}
			expect("open.test", "stored")
			expect("own.test", "stored")

			removeFiles(t, dir)
			s.mustReload()
			s.expect("own.test", "PURGE /a > 503")
			s.expect("127.0.0.1", "PURGE "+tt.request+" > "+tt.want)
			expect("open.test", isPurged)

			write()
			s.mustReload()
			expect("own.test", tt.closedHostAfterwards)
		})
	}
}

// A signed link stands for the response that its holder gets. A node that cannot find that response says so.
func TestPurgeOfASignedLinkIsNeverMissed(t *testing.T) {
	dir, write := setVariableFiles(t)
	write()
	s := startRuleSite(t, `
admin: {listen: "127.0.0.1:0"}
origins: {web: {url: WEB}}
hosts:
  - {names: [open.test], origin: web}
  - names: [links.test]
    origin: web
    purge_from: [127.0.0.1]
    routes:
      - {path: /files/*, access: {signed: {secrets: ["${LINKS}"]}}}
      - {path: /films/*, access: {signed: {secrets: ["${LINKS}"], signature: path}}}`)
	t.Cleanup(http.DefaultClient.CloseIdleConnections)
	api := newAdminClient(t, s.node, filepath.Join(s.dir, "data"))
	purgeURL := func(url string, status int) {
		t.Helper()
		var result json.RawMessage
		api.call("POST", "/v1/purges", `{"urls": ["http://`+url+`"]}`, "", status, &result)
	}
	const link = "/files/a?size=1&expires=4000000000&sig=secret-signature"
	s.expect("127.0.0.1", "PURGE "+link+" > 400", "PURGE /files/a?size=1 > 200", "PURGE /open?sig=1 > 200")
	s.expect("127.0.0.1", "PURGE /t/4000000000/1/secret-signature/films/a > 400")
	purgeURL("links.test"+link, 202)

	removeFiles(t, dir)
	s.mustReload()
	s.expect("127.0.0.1", "PURGE "+link+" > 503", "PURGE /files/a?size=1 > 200")
	purgeURL("links.test"+link, 503)
	purgeURL("links.test/files/a?size=1&expires=4000000000", 503)
	purgeURL("links.test/files/a?size=1&sig=", 503)
	purgeURL("links.test/files/a?size=1", 202)
	purgeURL("links.test/files/a", 202)
	purgeURL("links.test/t/4000000000/1/secret-signature/films/a", 202)
	purgeURL("open.test/a?sig=1", 202)
	audit, err := os.ReadFile(filepath.Join(s.dir, "data", "audit.log"))
	if err != nil || strings.Contains(string(audit), "secret-signature") || !strings.Contains(string(audit), "sig=***") {
		t.Errorf("the audit log does not mask the signature: %v\n%s", err, audit)
	}
}
