package admin

// page.go serves the dashboard. Its static files contain no node data, so they need no token.

import (
	"cmp"
	"embed"
	"fmt"
	"net/http"
	"path"
)

//go:embed page
var pageFiles embed.FS

var pageTypes = map[string]string{".html": "text/html", ".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml", ".txt": "text/plain"}

const pageContentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self'; " +
	"form-action 'none'; base-uri 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

func (s *Server) servePage(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(r.PathValue("file"), "index.html")
	content, err := pageFiles.ReadFile("page/" + name)
	if err != nil {
		writeProblem(w, http.StatusNotFound, fmt.Sprintf("the dashboard has no file %.80q", name))
		return
	}
	h := w.Header()
	h.Set("Content-Type", pageTypes[path.Ext(name)]+"; charset=utf-8")
	h.Set("Content-Security-Policy", pageContentSecurityPolicy)
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
	w.Write(content) // fails only if the client has disconnected
}

// CurrentToken is the response to GET /v1/me. It describes the request's token.
type CurrentToken struct {
	Name   string  `json:"name"`
	Scopes []Scope `json:"scopes"`
	// The hosts that the token is limited to. Absent if the token covers all hosts.
	Hosts []string `json:"hosts,omitempty"`
	// For each scope that the token lacks, how to add it.
	Missing map[Scope]string `json:"missing"`
	// Present if the node only serves DNS.
	DNSOnly bool `json:"dns_only,omitempty"`
}

func (s *Server) currentToken(w http.ResponseWriter, r *http.Request) {
	c := credentialOf(r)
	me := CurrentToken{Name: c.name, Scopes: c.scopes, Hosts: c.hosts, Missing: map[Scope]string{}, DNSOnly: s.sources.DNSOnly}
	for _, scope := range allScopes {
		if !c.hasAnyScope([]Scope{scope}) {
			me.Missing[scope] = s.missingScopeMessage(c, scope)
		}
	}
	writeJSON(w, http.StatusOK, me)
}
