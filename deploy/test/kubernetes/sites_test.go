package kubernetes

import (
	"fmt"
	"os"
	"testing"
)

// writeSite writes the file of the site NAME.example, which has its own origin, and a version at /version.
func writeSite(t *testing.T, o *operator, name, version string) {
	t.Helper()
	check(t, writeFiles(o.path("site-"+name+".yaml"), fmt.Sprintf(`origins:
  %[1]s: {url: %[3]q}
hosts:
  - names: [%[1]s.example]
    origin: %[1]s
    rules: [{when: {path: [/version]}, respond: {text: %[2]s}}]
`, name, version, o.origin.URL)))
}

// includeSites adds the files of two sites to the overlay.
func includeSites(t *testing.T, o *operator) {
	writeSite(t, o, "bakery", "first")
	writeSite(t, o, "florist", "first")
	o.replace(t, "edge.yaml", "\norigins:\n", "\n"+o.fragment(t, "include:")+"origins:\n")
	o.merge(t, "kustomization.yaml", o.fragment(t, "configMapGenerator:"))
}

// wantSite checks that all pods respond to /version of a site with a text, and fetch from the origin.
func wantSite(t *testing.T, lb *balancer, name, text string) {
	t.Helper()
	for _, address := range lb.addresses {
		check(t, getFromHost(address, name+".example", "/version", text))
		check(t, getFromHost(address, name+".example", "/uncached", "/uncached"))
	}
}

// changeSites adds, changes and removes a site's file in one update. edge.yaml stays the same.
func changeSites(t *testing.T, o *operator, lb *balancer) {
	const fromCatchAll = "/version" // the host "*" passes the request to the origin, which responds with the path
	wantSite(t, lb, "bakery", "first")
	wantSite(t, lb, "florist", "first")
	wantSite(t, lb, "butcher", fromCatchAll)

	writeSite(t, o, "butcher", "first")
	writeSite(t, o, "bakery", "second")
	check(t, os.Remove(o.path("site-florist.yaml")))
	o.replace(t, "kustomization.yaml", "site-florist.yaml", "site-butcher.yaml")
	o.run(t, o.take(t, "kubernetes.md", "EDGE_NODE=check edge check"), "statefulset.apps/edge configured")
	lb.awaitAll(t)

	wantSite(t, lb, "butcher", "first")
	wantSite(t, lb, "bakery", "second")
	wantSite(t, lb, "florist", fromCatchAll)
}
