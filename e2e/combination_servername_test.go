package e2e

// server_name: "{host}" in the combination test.

import (
	"net/http"
	"net/url"
	"strings"
)

// addServerNames gives a site more names, and an origin that refuses a request on another name's connection.
func addServerNames(d dice, s *comboSite) {
	serve := func(w http.ResponseWriter, r *http.Request, got *comboRequest) {
		if !strings.EqualFold(r.TLS.ServerName, (&url.URL{Host: r.Host}).Hostname()) {
			http.Error(w, "the connection is for "+r.TLS.ServerName, http.StatusMisdirectedRequest)
			return
		}
		s.serveResource(w, r, got)
	}
	var origin yamlBlock
	for origin["insecure"] == nil { // until the server has TLS
		origin = s.startServer(d, serve)
	}
	s.host.add(`names: ["*.tenants.%s"]`, s.hostname())
	s.mountOrigin("tenants", origin.add(`server_name: "{host}"`), "")
	chooseName := func(d dice, v *comboVisit) { v.host = oneOf(d, "", "a.tenants.", "b.tenants.") + s.hostname() }
	s.serve(comboResource{path: "/tenants/logo.svg"},
		comboResource{path: "/tenants/order", reads: readsHeader("Visitor"), requireExactVariant: true, unstorable: true, prepareRequest: func(d dice, v *comboVisit) {
			chooseName(d, v)
			v.method, v.body = "POST", strings.Repeat(v.id+" ", oneOf(d, 1, 15_000))
		}})
}
