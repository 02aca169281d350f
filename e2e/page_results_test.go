package e2e

// These tests use the dashboard by keyboard on a phone. A result belongs to the action that caused it, a form
// starts clean, and an error appears where the user is looking.

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestPageResults(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	p := openPage(t, startChromium(t, 20*waitTimeout), startViewCluster(t, "xy"))
	defer p.reportErrors()
	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(390, 600)))
	p.signIn("  ")
	p.awaitText("#login-error", "^Enter a token")
	p.signIn(p.operatorToken)
	p.await("document.activeElement.id === 'main'")
	p.testCauseAndRemedy()
	p.testRequestLists()
	p.testHistoryAgain()
	p.testMeasuresGoOn()
	p.testFailedPurge()
	p.testPurgeStartsClean()
	p.testStoppedNode()
}

// fill types into an empty field.
func (p *pageTab) fill(selector, keys string) {
	p.t.Helper()
	p.await(fmt.Sprintf("visible(%q)[0]?.focus(), document.activeElement.matches(%[1]q)", selector))
	p.typeKeys(keys)
}

// awaitInView waits until an element with that text is wholly within the window.
func (p *pageTab) awaitInView(selector, pattern string) {
	p.t.Helper()
	p.awaitText(selector, pattern)
	const inView = "({top, bottom}) => top >= 0 && bottom <= innerHeight"
	p.await(fmt.Sprintf("(%s)($(%q).getBoundingClientRect())", inView, selector))
}

func (p *pageTab) testCauseAndRemedy() {
	p.openScreen("url")
	p.fill("#explain [name=headers]", "Cookie: a=1"+kb.Enter)
	p.fill("#explain [name=url]", "http://www.example.com/a"+kb.Enter)
	p.awaitInView("#explanation h2", "example.com/a")
	p.await("$('#explain [name=headers]').value.includes('Cookie')")

	p.get(p.t, 1, "/cart")
	p.get(p.t, 1, "/cart")
	p.openScreen("now")
	p.focusAndPressEnter("#missed [title='www.example.com/cart']")
	p.awaitText("#explanation", `omit the query[^]*Cause\s+origin says private\s+Remedy\s+None needed for personal`)
	p.awaitText("#explanation tbody", "^a.*origin says private, as seen on b")
	p.await("!$('#explain [name=headers]').value.includes('Cookie')")
}

func (p *pageTab) testRequestLists() {
	p.get(p.t, 0, "/products/category/lamps/desk-lamp-101")
	p.openScreen("requests")
	p.awaitText("#top", `Most requested\s+estimates[^]*desk-lamp-101`)
	p.awaitText("#tail", "desk-lamp-101")
	p.await("visible('html, .scroll, td.url').every((e) => e.scrollWidth <= e.clientWidth)")
	p.fill("#filter [name=status]", "many"+kb.Enter)
	p.awaitInView("#filter #notice", "is not a code")
	p.await("!text('#tail')")
}

func (p *pageTab) testHistoryAgain() {
	p.awaitOutput(p.t, `total +3 `, "usage", "--since", "1h")
	p.openScreen("history?range=3h")
	p.awaitText("#past", `as of[^]*\nRequests\s+3\s`)
	p.awaitText("#live", "^connected to a$")
	p.get(p.t, 0, "/a/page")
	p.awaitOutput(p.t, `total +4 `, "usage", "--since", "1h")
	p.focusAndPressEnter("#ranges [href$='3h']")
	p.awaitText("#past", `\nRequests\s+4\s`)
}

func (p *pageTab) testMeasuresGoOn() {
	p.runEdge(p.t, 0, "block", "192.0.2.1", "--for", "1h")
	p.openScreen("measures")
	p.fill("#measure-form [name=client]", "192.0.2.2"+kb.Enter)
	p.awaitInView("#measure-list", "192.0.2.2")
	p.await("!$('#measure-form [name=client]').value")
	p.typeKeys(kb.Tab)
	p.await("getComputedStyle($('#measure-list h2'), '::after').content.includes('paused')")
	p.typeKeys(kb.Enter)
	p.await("visible('[data-action=endMeasure]').length === 1")
	p.runEdge(p.t, 0, "block", "192.0.2.3", "--for", "1h")
	p.awaitText("#measure-list", "192.0.2.3")
}

func (p *pageTab) testFailedPurge() {
	const page = "http://www.example.com/a/page"
	p.openScreen("purge?url=" + page)
	p.focusAndPressEnter("[data-action=purge]")
	p.awaitInView("#receipt:focus", `^Hard purge of \S+\s+applied on all nodes`)

	p.fill("#purge-form [name=targets]", page+kb.Tab+kb.Tab+kb.Enter)
	p.awaitInView("#preview", "a hard purge of")
	p.eval("window.connected = fetch, window.fetch = () => Promise.reject(new TypeError())")
	p.focusAndPressEnter("[data-action=purge]")
	const failed = `^The hard purge of \S+ has failed.*does not respond`
	p.awaitInView("#purge-form #notice:focus", failed)
	p.eval("window.fetch = connected, document.dispatchEvent(new Event('visibilitychange'))") // the page reconnects
	p.runEdge(p.t, 0, "purge", "http://www.example.com/later")
	p.awaitText("#purges", "/later")
	p.awaitText("#notice", failed)
	p.await("!text('#receipt')")

	p.focusAndPressEnter("nav [href='#purge']")
	p.await("!$('#purge-form [name=targets]').value && !text('#notice')")
	p.fill("#purge-form [name=kind]", kb.ArrowDown+kb.Tab+"/assets"+kb.Tab+kb.Tab+kb.Enter)
	p.awaitInView("#purge-form #notice", `"/assets": has no host`)
}

func (p *pageTab) testPurgeStartsClean() {
	p.openScreen("purge?url=http://www.example.com/soft")
	p.awaitText("#preview", "/soft")
	p.fill("#purge-form [name=mode]", kb.ArrowDown+kb.Tab+"a new price"+kb.Enter)
	p.awaitText("#preview", "a soft purge of")
	p.focusAndPressEnter("[data-action=purge]")
	p.awaitText("#receipt", "^Soft purge of[^]*a new price")
	p.openScreen("url?url=http://www.example.com/other")
	p.focusAndPressEnter("#explanation [href^='#purge?url']")
	p.awaitInView("#preview", `a hard purge of \S+/other`)
	p.await("!$('#purge-form [name=reason]').value")
}

// testStoppedNode continues with the preview of testPurgeStartsClean.
func (p *pageTab) testStoppedNode() {
	p.nodes[1].signal(p.t, syscall.SIGTERM)
	p.nodes[1].wait(p.t)
	p.focusAndPressEnter("[data-action=purge]")
	p.awaitText("#receipt", `applied on 1 of 2[^]*b\s+stopped[^]*when it returns`)
	p.awaitText("#purges tbody", `^\S+/other\s+applied on 1 of 2`)
	p.checkWidths()
	p.openScreen("now")
	p.awaitText("#problems", `Node b was stopped on \w+ \d+ at \d\d:\d\d, \d+ s ago`)
	p.await("document.title === 'edge'")
	p.openScreen("url?url=http://www.example.com/other")
	p.awaitText("#explanation tbody", `b\s+unknown: stopped`)
	p.openScreen("history?range=3h")
	p.awaitText("#past", "Node b is not included: stopped")
	p.openScreen("requests")
	p.awaitText("#tail-note", "b: stopped")
}
