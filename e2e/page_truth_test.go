package e2e

// This test checks on a phone that the dashboard reads what people type, puts an error below its field, and says
// what it does not know.

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

func TestPageSaysWhatItKnows(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	p := openPage(t, startChromium(t, 20*waitTimeout), startViewCluster(t, "xy"))
	defer p.reportErrors()
	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(390, 600)))
	p.signIn(p.operatorToken)
	p.testPeriods()
	p.testExplainForm()
	p.testPurgeForm()
	p.testFilterAndBurst()
	p.testMeasureForm()
	p.testAbsentNodes()
}

// submitWith replaces the value of a field, and submits its form.
func (p *pageTab) submitWith(selector, value string) {
	p.t.Helper()
	p.await(fmt.Sprintf("visible(%q).length", selector))
	p.eval(fmt.Sprintf("$(%q).value = %q, $(%[1]q).form.requestSubmit()", selector, value))
}

// awaitFieldError waits for an error that is in view, directly below its field, and read out with it.
func (p *pageTab) awaitFieldError(name, pattern string) {
	p.t.Helper()
	p.awaitInView(fmt.Sprintf("label:has([name=%s][aria-describedby=notice]) + #notice", name), pattern)
}

func (p *pageTab) testPeriods() {
	p.get(p.t, 0, "/a/page")
	p.awaitText("#figures", `Hit ratio\s+0 % of requests\s+last \d+ (s|min)`)
	p.awaitText("#hosts h2", "last 10 seconds")
	p.awaitText("#node-traffic tbody", `\nb\s+serving\s+0\s+–`)

	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(320, 600)))
	p.eval("$('nav').style.fontSize = '24px'")
	p.await("innerWidth === 320 && visible('nav, nav a').every((e) => e.scrollWidth <= e.clientWidth)")
	p.await("visible('nav a').every((e) => e.getBoundingClientRect().right <= 320)")
	p.eval("$('nav').style.fontSize = ''")
	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(390, 600)))
}

func (p *pageTab) testExplainForm() {
	p.openScreen("url")
	p.fill("#explain [name=url]", "www.example.com/closed"+kb.Tab+"Cookie: a=1"+kb.Enter+kb.Tab+"192.0.2.999"+kb.Enter)
	p.awaitFieldError("client", `^Client address\s+"192.0.2.999" is not a valid address`)
	p.submitWith("#explain [name=client]", " 192.0.2.1 ")
	const isExplained = "text('#explanation').includes('no recent GET is recorded') && !$('[aria-invalid]') && " +
		"$('#explain [name=headers]').value.includes('Cookie') && !location.href.includes('Cookie')"
	p.await(isExplained)
	p.openScreen("nodes")
	p.awaitText("#node-list", "2 of 2 answer")
	p.eval("history.back()")
	p.await(isExplained)
	p.must(nil, chromedp.Do(p.ctx, chromedp.Reload()))
	p.await(isExplained)
}

func (p *pageTab) testPurgeForm() {
	const targets = "#purge-form [name=targets]"
	p.openScreen("purge")
	p.submitWith(targets, " ")
	p.awaitFieldError("targets", `^What to purge\s+Nothing is listed`)
	p.submitWith(targets, "www.example.com/"+strings.Repeat("x", 9000))
	p.awaitFieldError("targets", `^What to purge\s+"https://www.{40,60}": is longer than`)
	p.submitWith(targets, "www.example.com/"+strings.Repeat("x", 5000)+"\nwww.example.com/café\nww.example.com/robots.txt")
	p.awaitText("#preview", "does not serve the host ww.example.com")
	p.focusAndPressEnter("[data-action=purge]")
	p.awaitText("#receipt", `does not serve the host ww.example.com[^]*/caf%C3%A9\s+\S+/robots.txt`)
	p.await("text('#receipt').length < 1000")
}

func (p *pageTab) testFilterAndBurst() {
	p.openScreen("requests")
	p.fill("#filter [name=path]", "/b/ "+kb.Tab+kb.Tab+"200, 5xx"+kb.Enter)
	p.awaitText("#top", "only Host applies")
	p.awaitText("#tail-note", "in the last second.*sample")
	for i := range 40 {
		p.get(p.t, 0, fmt.Sprint("/b/", i+1))
	}
	p.awaitText("#tail tbody tr:first-child", "/b/40")
}

func (p *pageTab) testMeasureForm() {
	p.openScreen("measures")
	p.eval("window.asked = 0, window.confirm = () => ++asked")
	p.focusAndPressEnter("#measure-form button")
	p.awaitFieldError("client", "a block needs an address")
	p.await("asked === 0")

	p.get(p.t, 0, "/cart", "User-Agent: Mozilla/5.0 (Windows NT 10.0; Win64; x64) AppleWebKit/537.36 "+
		"(KHTML, like Gecko) Chrome/141.0.0.0 Safari/537.36")
	for i := range 8 {
		p.runEdge(p.t, 0, "block", fmt.Sprint("192.0.2.", i), "--for", "10m")
	}
	p.openScreen("requests")
	p.focusAndPressEnter("#top [aria-label^='Block Mozilla']")
	p.focusAndPressEnter("#measure-form button")
	p.awaitInView("#measure-list tbody tr:last-child", "Chrome/141")
	p.await("visible('[data-action=endMeasure]').every((e) => e.offsetWidth >= 44 && e.offsetHeight >= 44)")

	p.eval(`window.connected = fetch, window.fetch = async (url, options) => {
		const response = await connected(url, options);
		if (options.body && !options.body.includes("dry_run")) throw new TypeError();
		return response;
	}`)
	p.submitWith("#measure-form [name=client]", "198.51.100.1")
	p.awaitText("#notice", "does not respond, so the measure may be in force")
	p.eval("window.fetch = connected")
}

func (p *pageTab) testAbsentNodes() {
	p.nodes[1].signal(p.t, syscall.SIGTERM)
	p.nodes[1].wait(p.t)
	p.awaitText("#measure-list", "Node b is stopped")
	p.openScreen("origins")
	p.awaitText("#origin-list", `from b\s+not known: stopped`)

	p.openScreen("now")
	p.awaitText("#problems", "No problems")
	p.nodes[0].kill()
	p.eval("scrollTo(0, 400)")
	p.awaitInView("#offline", "No data arrives from node a")
	p.await("!/No problems|of 2 answer\\b/.test(text('main'))")
	p.openScreen("history?range=3h")
	p.await("!text('#past') && text('#offline') && !text('#notice')")
	p.nodes[0].start(p.t)
	p.awaitText("#past", "Server errors")
	p.await("!text('#notice') && !text('#offline')")
	p.awaitText("#problems", `started after a crash \(on a\)`)
}
