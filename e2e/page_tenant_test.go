package e2e

// This test uses the dashboard as a site's owner does, and through lost connections.

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"edgecdn/admin"
)

const pageTenantConfig = `data: "{data}"
admin:
  listen: "{admin}"
  tokens:
    - {name: ops, sha256: "%s", scopes: [read, measures]}
    - {name: shop, sha256: "%s", scopes: [history, requests, purge, measures], hosts: [example.com, www.example.com]}
server: {http: ["{http}"]}
origins: {web: {url: "%s"}}
hosts: [{names: [www.example.com, example.com], origin: web}]
`

func TestPageWithASitesToken(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
	}))
	t.Cleanup(origin.Close)
	operatorToken, operatorHash := admin.NewToken()
	siteToken, siteHash := admin.NewToken()
	n, _ := startConfigured(t, fmt.Sprintf(pageTenantConfig, operatorHash, siteHash, origin.URL))
	p := openPage(t, startChromium(t, 20*waitTimeout), &viewCluster{nodes: []*node{n}, operatorToken: operatorToken})
	defer p.reportErrors()
	p.signIn(siteToken)
	p.awaitText("#who", "^shop for example.com, www.example.com$")
	p.awaitText("nav a", `^Now\sRequests\sURL\sPurge\sMeasures$`)
	p.checkWidths()
	p.openScreen("nodes")
	p.awaitText("#notice", "limited to hosts: ask the operator.$")
	p.testPurgeWarningsAndLists()
	p.testMeasuresOfASite()
	p.testLostConnectionsOfASite()

	p.openScreen("url?url=www.example.com/draft")
	p.awaitText("#explanation", "/draft")
	p.focusAndPressEnter("[data-action=signOut]")
	p.await("!location.hash && !text('#who')")
}

func (p *pageTab) testPurgeWarningsAndLists() {
	const targets = "#purge-form [name=targets]"
	p.get(p.t, 0, "/f.css")
	p.get(p.t, 0, "/g.css")
	p.openScreen("purge")
	p.submitWith(targets, "http://www.example.com/f.css,www.example.com/g.css,")
	p.awaitText("#preview", "matches 2 responses")
	p.await("$('[name=kind] [value=all]').hidden")

	p.eval("$('#purge-form [name=kind]').value = 'hosts'")
	p.submitWith(targets, "example.com")
	const warning = "does not cover the host's other names: www.example.com"
	p.awaitText("#preview", warning)
	p.focusAndPressEnter("[data-action=purge]")
	p.awaitText("#receipt", warning)
}

func (p *pageTab) testMeasuresOfASite() {
	p.runEdge(p.t, 0, "block", "192.0.2.1", "--host", "example.com", "--for", "1h")
	p.openScreen("requests")
	p.focusAndPressEnter("#tail button")
	p.focusAndPressEnter("#tail [aria-label^=Block]")
	p.awaitText("#measure-list", `192.0.2.1 on example.com\s+\(hidden\)`)
	p.await("$('#measure-form [name=host]').value === 'www.example.com'")

	p.eval("window.asked = '', window.confirm = (question) => { asked = question; }")
	p.submitWith("#measure-form [name=for]", "168h")
	p.await("/^Apply for 7 days: .*\\n.*other names: example.com/.test(asked)")
	p.submitWith("#measure-form [name=host]", "rival.example")
	p.awaitFieldError("host", "not valid for rival.example")
}

func (p *pageTab) testLostConnectionsOfASite() {
	p.openScreen("requests")
	p.awaitText("#tail-note", "in the last second")
	p.nodes[0].kill()
	p.awaitText("#offline", "No data arrives from the node")
	p.nodes[0].start(p.t)
	p.await("!text('#offline')")

	p.eval(`window.connected = fetch, window.fetch = (url, options) => url.includes("history")
		? Promise.resolve(Response.json({detail: "the node is starting"}, {status: 503})) : connected(url, options)`)
	p.openScreen("history?range=3h")
	p.awaitText("#notice", "The node is starting")
	p.eval("window.fetch = connected")
	p.await("text('#past').includes('Server errors') && !text('#notice')")

	const cut = `window.connected = fetch, window.fetch = (url) => String(url).startsWith("v1/")
		? Promise.reject(new TypeError()) : connected(url)`
	p.must(chromedp.Call(p.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: cut}))
	p.must(nil, chromedp.Do(p.ctx, chromedp.Reload()))
	p.awaitText("#offline", "No data arrives from the node")
	p.eval("window.fetch = connected")
	p.await("text('#who') && !text('#offline')")
}
