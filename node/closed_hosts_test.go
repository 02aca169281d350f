package node

import (
	"errors"
	"os"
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

// The sender of a purge to the node's address gets a success, so the purge must cover all its hosts.
func TestPurgeToTheAddressCoversAClosedHost(t *testing.T) {
	dir, write := setVariableFiles(t)
	write()
	s := startRuleSite(t, `
origins: {web: {url: WEB}, own: {url: "${OWN}"}}
hosts:
  - {names: [open.test], origin: web, purge_from: [127.0.0.1]}
  - {names: [own.test, "*.own.test"], origin: own, purge_from: [127.0.0.1, "${PURGER}"], cache: {key: {host: false}}}
  - {names: [narrow.test], origin: own, purge_from: [127.0.0.1], routes: [{path: /a, purge_from: [192.0.2.1]}]}`)
	const get = "GET /a > 200 | Cache-Status: *"
	s.expect("own.test", get+"stored*")
	s.expect("narrow.test", get+"stored*")
	removeFiles(t, dir)
	s.mustReload()
	s.expect("127.0.0.1", "PURGE /a > 200")
	write()
	s.mustReload()
	s.expect("own.test", get+"stored*")
	s.expect("narrow.test", get+"hit*")
}
