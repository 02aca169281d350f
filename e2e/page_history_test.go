package e2e

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
)

// drag moves the pressed mouse between two points of a plot, given in pixels from its right edge.
func (p *pageTab) drag(plot string, from, to float64) {
	edgeOf := func(side string) float64 {
		return must(strconv.ParseFloat(p.eval(fmt.Sprintf("$(%q).getBoundingClientRect().%s", plot, side)), 64))
	}
	x, y := edgeOf("right"), edgeOf("bottom")-60
	for _, event := range []input.DispatchMouseEventParams{{Type: "mousePressed", X: x - from}, {Type: "mouseMoved", X: x - to}, {Type: "mouseReleased", X: x - to}} {
		event.Y, event.Button = y, "left"
		p.must(chromedp.Call(p.ctx, input.DispatchMouseEvent, event))
	}
}

func TestPageHistory(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	v := startViewCluster(t, "xy")
	v.causeIncident(t)
	v.stopAll(t)
	v.startAll(t)
	v.awaitOutput(t, `total +70 `, "usage", "--since", "1h")
	p := openPage(t, startChromium(t, 30*waitTimeout), v)
	p.signIn(v.operatorToken)
	p.focusAndPressEnter("#ranges [href$='24h']")
	p.await("$('#past-requests path.failed')?.getBBox().height > 10")
	p.await("$('#past-requests svg').textContent.includes('last bar unfinished')")
	p.awaitText("#past-requests figcaption", `totals of the range[^]*errors [1-9]\d*\s+4xx 0$`)
	p.awaitText("#past", `Server errors[^]*\nHosts\n[^]*\nNodes\n[^]*Origin dead is down[^]*Most requested`)
	p.awaitText("[aria-label=Events]", "Start of version")

	for _, width := range []int64{1440, 390} {
		p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(width, 1400)))
		p.await(fmt.Sprintf("innerWidth === %d && visible('html, nav, .scroll').every((e) => e.scrollWidth <= e.clientWidth) && contrast() >= 4.5", width))
		p.drag("#past-requests", 200, 100)
		p.awaitText("#past", `Clear the selection\s+Requests\s+0\s`)
		p.drag("#past-bytes", 3, 3) // a click beside the spike
		p.awaitText("[aria-label='Clients by bytes'] tbody", `^198.51.100.66.*Block`)
		p.drag("#past-requests", 1, 50)
		p.awaitText("#past", `Clear the selection\s+Requests\s+70\s`)
		for list, first := range map[string]string{"Clients": "198.51.100.66", "Most errors": `\S+/dead`, "Most bytes": `\S+/large`, "User agents": "<img"} {
			p.awaitText("[aria-label='"+list+"'] tbody", "^"+first)
		}
		p.await(`$('.selection') && !$('img') && !$('a:not([href^="#"])')`)
	}
	p.eval("$('#past-requests').focus()")
	p.typeKeys(kb.Escape + kb.ArrowRight + kb.Enter)
	p.awaitText("#past", `Requests\s+0\s`)

	v.nodes[1].kill()
	p.focusAndPressEnter("#ranges [href$='month']")
	p.awaitText("#past", "Node b is not included")
	p.focusAndPressEnter("[data-action=signOut]")
	p.signIn(v.readOnlyToken)
	p.focusAndPressEnter("#ranges [href$='7d']")
	p.awaitText("#past", `Requests\s+10\s[^]*No top lists`)
	if errors := p.errors.String(); errors != "" {
		t.Error(errors)
	}
}
