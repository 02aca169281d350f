package e2e

// Features of the combination test: affinity cookies, tunnels and message streams.

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/zeebo/xxh3"
)

const affinityPrefix = "pin_site"

// addAffinity leaves the origin one endpoint, so that a valid cookie is never replaced.
func addAffinity(_ dice, s *comboSite) {
	s.origin.add(`affinity: {cookie: pin_%s}`, s.name)
	s.affinity = fmt.Sprintf("pin_%s=%016x", s.name, xxh3.HashString(sure(url.Parse(s.origin["url"].(string))).Host))
}

func (v *comboVisit) addAffinityCookie() {
	if v.site.affinity != "" && v.visits%2 == 0 {
		v.header.Set("Cookie", strings.TrimSuffix(v.site.affinity+"; "+v.header.Get("Cookie"), "; "))
	}
}

// foreignAffinityCookie finds a cookie that was not made for this request.
func (v *comboVisit) foreignAffinityCookie(got *comboResponse, head string) string {
	switch status := fmt.Sprint(got.Header["Cache-Status"]); {
	case !strings.Contains(head, affinityPrefix):
	case strings.Contains(v.header.Get("Cookie"), affinityPrefix):
		return "an affinity cookie for a visitor who has one"
	case strings.Contains(status, "; hit"), strings.Contains(status, "; collapsed"):
		return "an affinity cookie on a shared response"
	}
	return ""
}

// addTunnel adds a personal page that HTTP/1.1 visitors receive through a tunnel.
func addTunnel(d dice, s *comboSite) {
	if s.origin["protocol"] == "h2" || s.has("fallback") { // that server may not speak HTTP/1.1
		return
	}
	s.scope(d.percent(50), "/tunnel", `upgrade: [document]`)
	s.serve(comboResource{
		path: "/tunnel", header: []string{"Cache-Control", "private"}, reads: readsHeader("X-Visitor"), exact: true, unstorable: true,
		respond: sendThroughTunnel,
		prepare: func(d dice, v *comboVisit) {
			if strings.HasPrefix(v.client.name, "h1") {
				v.header.Set("Connection", "Upgrade")
				v.header.Set("Upgrade", oneOf(d, "document", "h2c, document"))
			}
		},
	})
}

func sendThroughTunnel(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	if r.Method != http.MethodGet || r.Header.Get("Upgrade") != "document" {
		sendDocument(w, r, doc)
	} else if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
		defer conn.Close()
		doc.site.round.seen.of("tunnel").Add(1)
		fmt.Fprint(conn, "HTTP/1.1 101 \r\nConnection: Upgrade\r\nUpgrade: document\r\nCache-Control: private\r\n\r\n", doc.body)
	}
}

func addMessageStreams(_ dice, s *comboSite) {
	s.serve(comboResource{path: "/export", header: []string{"Content-Type", "application/x-ndjson"}, size: 10_000, respond: sendWithTrailer},
		comboResource{path: "/feed", header: []string{"Content-Type", "application/x-ndjson", "Cache-Control", "private"}, size: 10_000,
			respond: sendWithTrailer, reads: readsHeader("X-Visitor"), exact: true, unstorable: true})
}
