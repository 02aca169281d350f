package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/heapprofiler"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/cdproto/target"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"edgecdn/admin"
	"edgecdn/internal/testlevel"
)

// pageTab is a browser tab with the admin page. Scripts may use testdata/page-probe.js.
type pageTab struct {
	*viewCluster
	t, parentT       *testing.T // the current step, and the whole test
	ctx              context.Context
	requests, errors output // one line per request or error
}

// pageScreens lists each screen's URL fragment, and an element that it shows once it has data.
var pageScreens = [][2]string{
	{"now", "#missed table"}, {"requests", "#top table"}, {"url?url=http://www.example.com/a/page", "#explanation table"},
	{"purge", "#purges h2"}, {"measures", "#measure-list h2"}, {"origins", "#origin-list table"}, {"nodes", "#node-list table"},
}

// noJIT keeps compiled code, which grows as functions get hot, out of the measured heap.
func noJIT() chromedp.ExecAllocatorOption { return chromedp.Flag("js-flags", "--jitless") }

func openPage(t *testing.T, ctx context.Context, v *viewCluster) *pageTab {
	p := &pageTab{viewCluster: v, t: t, parentT: t, ctx: ctx}
	p.must(nil, chromedp.Listen(ctx, func(event any) {
		switch e := event.(type) {
		case *network.EventRequestWillBeSent:
			fmt.Fprintln(&p.requests, e.Request.URL+e.Request.URLFragment)
		case *runtime.EventExceptionThrown:
			fmt.Fprintln(&p.errors, e.ExceptionDetails.Exception.Description)
		case *log.EventEntryAdded:
			if e.Entry.Level == "error" && e.Entry.Source != "network" { // Content-Security-Policy violations
				fmt.Fprintln(&p.errors, e.Entry.Text)
			}
		}
	}))
	probe, err := os.ReadFile("testdata/page-probe.js")
	p.must(nil, err)
	p.must(chromedp.Call(ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: string(probe)}))
	p.must(nil, chromedp.Do(ctx, chromedp.EmulateViewport(1440, 900)))
	p.must(chromedp.Call(ctx, page.BringToFront, cdp.Empty{}))
	p.load(0)
	p.awaitText("#login", "Admin token")
	return p
}

func (p *pageTab) must(_ any, err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

func (p *pageTab) load(node int) {
	p.must(nil, chromedp.Do(p.ctx, chromedp.Navigate("http://"+p.nodes[node].admin+"/")))
}

func (p *pageTab) eval(script string) string {
	p.t.Helper()
	value, err := chromedp.Run(p.ctx, chromedp.Evaluate[string]("Promise.resolve(("+script+")).then(String)", chromedp.EvalAwaitPromise))
	p.must(nil, err)
	return value
}

// await waits until a JavaScript condition is true, and returns how long that took.
func (p *pageTab) await(condition string) time.Duration {
	p.t.Helper()
	began := time.Now()
	eventually(p.t, condition, func() bool { return p.eval("!!("+condition+")") == "true" })
	return time.Since(began).Round(100 * time.Millisecond)
}

func (p *pageTab) awaitText(selector, pattern string) time.Duration {
	p.t.Helper()
	return p.await(fmt.Sprintf("new RegExp(%q).test(text(%q))", pattern, selector))
}

func (p *pageTab) typeKeys(keys string) { p.must(nil, chromedp.Do(p.ctx, chromedp.KeyEvent(keys))) }

func (p *pageTab) openScreen(screen string) { p.eval(fmt.Sprintf("location.hash = %q", screen)) }

// focusAndPressEnter waits until an element is visible, focuses it and presses Enter.
func (p *pageTab) focusAndPressEnter(selector string) {
	p.t.Helper()
	p.await(fmt.Sprintf("visible(%q)[0]?.focus(), document.activeElement.matches(%[1]q)", selector))
	p.typeKeys(kb.Enter)
}

func (p *pageTab) signIn(token string) {
	p.awaitText("#login", "Admin token")
	p.eval(fmt.Sprintf("$('[name=token]').value = %q", token))
	p.focusAndPressEnter("[name=token]")
}

// The steps depend on each other. Durations are logged but not checked.
func TestPage(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	p := openPage(t, startChromium(t, 30*waitTimeout, noJIT()), startViewCluster(t, "xyz"))
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"wrong token", p.testWrongToken}, {"history and sums on each node", p.testTrafficTotals}, {"second tab, hidden tab", p.testMultipleTabs},
		{"endpoint down and back", p.testEndpointDown}, {"hostile text", p.testHostileText}, {"sizes and schemes", p.testLayouts},
		{"keyboard", p.testKeyboardNavigation}, {"heap", func() { p.checkHeap(100) }}, {"node controls", p.testNodeControls},
		{"errors", p.testServerErrors}, {"no DNS", p.testWithoutDNS}, {"purge, silent node", p.testPurges}, {"read alone, revoked", p.testReadOnlyToken}, {"not live", p.testLostConnection}, {"policy and token", p.testSecurityPolicy},
	} {
		if !t.Run(step.name, func(t *testing.T) { p.t = t; step.run() }) {
			p.t = t
			t.Fatalf("%s\nthe page shows:\n%s", &p.errors, p.eval("text('body')"))
		}
	}
}

// An outage reads as one sentence. On a phone, each title leads to the details.
func TestPageInAnOutage(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	v := startViewCluster(t, "x")
	p := openPage(t, startChromium(t, 10*waitTimeout), v)
	defer p.reportErrors()
	p.signIn(v.operatorToken)
	v.get(t, 0, "/a/page")
	awaitDuringOutage := func(selector, pattern string) {
		t.Helper()
		eventually(t, selector+" shows "+pattern, func() bool {
			v.get(t, 0, "/dead")
			return p.eval(fmt.Sprintf("new RegExp(%q).test(text(%q))", pattern, selector)) == "true"
		})
	}
	awaitDuringOutage("#problems", `Origin dead is down: 127\S+ refuses connections\n`)
	awaitDuringOutage("#problems", `most responses are 5xx: \d+ of \d+ in the last [^;]+\. Show the requests`)
	p.await("contrast() >= 4.5")

	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(390, 900)))
	p.await("!visible('#problems .more').length")
	p.focusAndPressEnter("#problems [href^='#origins']")
	awaitDuringOutage("#origin-list", `connection_refused: dial tcp`)
	p.awaitText("#problems", "refuses connections")
	p.await("visible('html, .scroll').every((e) => e.scrollWidth <= e.clientWidth)")
	p.focusAndPressEnter("#problems [href^='#requests']")
	p.awaitText("#tail", "/dead")
	p.await("$('#filter [name=host]').value === 'www.example.com' && !text('#tail').includes('/a/page')")
}

// A stream is no request until it ends, but its bytes are traffic.
func TestPageShowsAnOpenStream(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	v := startViewCluster(t, "x")
	p := openPage(t, startChromium(t, 10*waitTimeout), v)
	defer p.reportErrors()
	p.signIn(v.operatorToken)
	req := must(http.NewRequest("GET", "http://"+v.nodes[0].http+"/events", nil))
	req.Host = "www.example.com"
	stream := must(http.DefaultClient.Do(req))
	defer stream.Body.Close()
	p.awaitText("#hosts tbody", `^www.example.com\s+0\s+–\s+–\s+–\s+[1-9][\d.]* B`)
	p.awaitText("#figures", `Hit ratio\s+–[^]*Byte hit ratio\s+0 %`)
	v.get(t, 0, "/new", prefetchHeader+": "+edgesTag)
	p.awaitText("#figures", `Hit ratio\s+–[^]*Prefetches\s+0 served, 1 refused`)
}

// The test sends five minutes of traffic, opens the page, and then replays an hour of events.
func TestSoakPage(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	v, tick := startViewCluster(t, "x"), time.Tick(100*time.Millisecond)
	for range 3000 {
		<-tick
		v.get(t, 0, "/a/page")
	}
	p := openPage(t, startChromium(t, time.Hour, noJIT()), v)
	p.signIn(v.operatorToken)
	p.awaitText("#traffic", `(2,\d\d\d|3,000) in 5 minutes`)
	p.eval("$('#traffic').focus()")
	p.typeKeys(kb.ArrowRight)
	p.awaitText("#traffic", `at \S+\s+from cache [1-9]`) // the oldest second
	p.checkHeap(3600)
}

func (p *pageTab) testWrongToken() {
	p.await("performance.getEntriesByType('navigation')[0].responseStatus === 200 && !/example|127/.test(text('body'))")
	p.signIn("wrong")
	p.awaitText("#login-error", "token is unknown")
	p.eval("new Promise((done) => setTimeout(done, 1500))") // longer than the pause before a retry
	if n := strings.Count(p.requests.String(), "/v1/"); n != 1 {
		p.t.Errorf("%d requests to the API:\n%s", n, &p.requests)
	}
}

// testTrafficTotals expects exact request counts, which shows that the nodes' self-probes are not
// counted.
func (p *pageTab) testTrafficTotals() {
	for i := range 30 {
		p.get(p.t, i%3, "/a/page")
	}
	for _, node := range []int{2, 1, 0} {
		p.load(node)
		p.signIn(p.operatorToken)
		p.awaitText("#traffic", `\s30 in 5 minutes`)
		p.await("$('#traffic path.hit').getBBox().height > 0 && visible('#map circle').length === 3")
	}
	for range 1000 {
		p.get(p.t, 1, "/a/page")
	}
	p.t.Log("1,000 hits shown after", p.awaitText("#traffic", `\s1,030 in 5 minutes`))
	p.awaitText("#figures", `99\.\d % of requests`)
}

func (p *pageTab) testMultipleTabs() {
	writeFile(p.t, filepath.Join(p.nodes[0].dataDir, admin.TokenFile), p.operatorToken)
	streams := func(n string) {
		eventually(p.t, n+" streams are open", func() bool { return strings.Contains(p.nodes[0].metrics(p.t), "\nedge_admin_viewers "+n+"\n") })
	}
	p.openScreen("requests")
	streams("2")
	p.eval("$('[name=path]').value = '/typed'")
	tab, err := chromedp.CallBrowser(p.ctx, target.CreateTarget, target.CreateTargetParams{URL: "about:blank"}) // in the same window
	p.must(nil, err)
	second, closeTab := chromedp.NewContext(p.ctx, chromedp.WithTargetID(tab.TargetID))
	defer closeTab()
	openPage(p.t, second, p.viewCluster) // the new tab shows the sign-in form
	p.await("document.hidden")
	streams("0")
	p.must(chromedp.Call(p.ctx, page.BringToFront, cdp.Empty{}))
	streams("2")
	p.await("$('[name=path]').value === '/typed'")
}

func (p *pageTab) testEndpointDown() {
	address := p.secondEndpoint.Listener.Addr().String()
	p.openScreen("now")
	p.secondEndpoint.Close()
	p.t.Log("shown after", p.awaitText("#problems li:first-child", address+" is down"))
	p.awaitText("#problems li:first-child", ` is down: it refuses connections; 1 of 2 endpoints left \(on `)
	p.await("document.title.includes('" + address + " is down')")
	p.awaitOutput(p.t, "^DEGRADED +origin web: "+address+" is down", "status")
	p.secondEndpoint = p.listen(p.parentT, address)
	p.await("text('#problems') === 'No problems.' && document.title === 'edge'")
}

func (p *pageTab) testHostileText() {
	const markup = `<img/src=x/onerror=alert(1)>"'`
	for _, path := range []string{"/" + markup, "/long" + strings.Repeat("x", 8<<10), "/bad\xff\xfe"} {
		rawHTTP1(p.t, p.nodes[0].http, "GET "+path+" HTTP/1.1\r\nHost: www.example.com\r\nUser-Agent: "+path+"\r\nReferer: javascript:"+path+"\r\nConnection: close\r\n\r\n")
	}
	p.get(p.t, 0, "/bad%FF%FE", "User-Agent: /bad\xff\xfe", "Referer: /bad\xff\xfe") // the unescaped target above was refused
	p.get(p.t, 0, "/from-ipv6", "X-Forwarded-For: 2001:db8:1234:5678:9abc:def0:1234:5678")
	p.openScreen("requests")
	p.awaitText("#tail", `400\slocal`)
	for _, list := range []string{"#tail", "[aria-label='Most requested']", "[aria-label='User agents']", "[aria-label=Referrers]"} {
		for _, want := range []string{`<img/src=x/onerror=alert\(1\)>"'`, "/longx+…", "/bad%FF%FE"} {
			p.awaitText(list, want)
		}
	}
	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(390, 900)))
	p.await("visible('#tail .narrow').length > 0 && visible('.narrow').every((e) => e.scrollWidth <= e.clientWidth)") // reasons are not cut off
	p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(1440, 900)))
	p.openScreen("url?url=" + url.QueryEscape("http://www.example.com/"+markup))
	p.awaitText("#explanation", "<img")
	p.await(`!$('img') && !$('a:not([href^="#"])')`)
}

func (p *pageTab) testLayouts() {
	for _, screen := range pageScreens {
		p.openScreen(screen[0])
		p.awaitText(screen[1], ".")
		for _, size := range [][2]int64{{390, 1}, {720, 2}, {1440, 1}} { // the second is 1440 px at 200 % zoom
			p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(size[0], 900, chromedp.EmulateScale(float64(size[1])))))
			p.await(fmt.Sprintf("innerWidth === %d && visible('html, nav, .scroll').every((e) => e.scrollWidth <= e.clientWidth)", size[0]))
		}
		for scheme, ground := range map[string]string{"light": "251", "dark": "20"} {
			p.must(chromedp.Call(p.ctx, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: scheme}}}))
			p.await("getComputedStyle($('html')).backgroundColor.startsWith('rgb(" + ground + ",') && contrast() >= 4.5")
		}
	}
}

func (p *pageTab) testKeyboardNavigation() {
	p.eval("addEventListener('focusin', (e) => { e.target.reached = true; })")
	for _, screen := range pageScreens {
		p.openScreen(screen[0])
		p.awaitText(screen[1], ".")
		p.eval("$('.skip').focus()")
		eventuallyWithin(p.t, 4*waitTimeout, "Tab reaches all of "+screen[0], func() bool {
			p.typeKeys(kb.Tab + kb.Tab + kb.Tab)
			return p.eval(`visible('a, button, input, select, textarea, [tabindex="0"]').every((e) => e.reached)`) == "true"
		})
	}
	p.focusAndPressEnter("nav [href='#now']")
	for plot, want := range map[string]string{"#traffic": `at \d\d:`, "#times": "up to 100 µs"} {
		p.focusAndPressEnter(plot)
		p.typeKeys(kb.ArrowRight)
		p.awaitText(plot+" [aria-live]", want)
	}
	p.get(p.t, 0, "/cart")
	p.typeKeys("/")
	p.eval("document.activeElement.select()") // chromedp types the slash even if the page prevents it
	p.typeKeys("http://www.example.com/cart" + kb.Enter)
	p.awaitText("#explanation", "origin says private")
	p.focusAndPressEnter("#explanation [href^='#requests']")
	p.await("visible('#tail button').length === 1")
	p.focusAndPressEnter("#tail button")
	p.awaitText("#tail .facts", `Attempt \d\s+127\S+ 200`)
}

// checkHeap replays the given seconds of events on the two screens that change most, and checks that
// the JavaScript heap grows by at most 10 %.
func (p *pageTab) checkHeap(seconds int) {
	after := func(seconds int) float64 {
		p.eval(fmt.Sprintf("replay(%d)", seconds))
		var sizes []float64
		for range 5 { // a live event may arrive between a collection and the reading
			p.must(chromedp.Call(p.ctx, heapprofiler.CollectGarbage, cdp.Empty{}))
			usage, err := chromedp.Call(p.ctx, runtime.GetHeapUsage, cdp.Empty{})
			p.must(nil, err)
			sizes = append(sizes, usage.UsedSize)
		}
		return slices.Min(sizes)
	}
	for i, screen := range []string{"now", "requests"} {
		p.openScreen(screen)
		p.await(fmt.Sprintf("taps.size === %d && [...taps].every((tap) => tap.events.length === 3)", i+1))
		warm := after(100)
		end := after(seconds)
		p.t.Logf("%s: %.0f bytes, and %.0f after %d more events", screen, warm, end, seconds)
		if end > 1.1*warm {
			p.t.Error("the heap grows")
		}
	}
}

func (p *pageTab) testNodeControls() {
	p.openScreen("nodes")
	p.awaitText("#node-list", `hosts (\w{8}), loaded[^]*hosts \1, loaded[^]*hosts \1, loaded`)
	p.await("!$('[data-action=takeOut]')") // no node is a name server
	p.runEdge(p.t, 0, "nodes", "out", "b")
	p.focusAndPressEnter("[data-action=drain]")
	p.awaitText("#node-list", `draining[^]*out of DNS`)
	p.focusAndPressEnter("[data-action=putIn]")
	p.focusAndPressEnter("[data-action=undrain]")
	p.await("!/draining|out of DNS/.test(text('#node-list'))")
}

func (p *pageTab) testServerErrors() {
	p.openScreen("now")
	p.get(p.t, 1, "/dead")
	p.await("$('#traffic path.failed')?.getBBox().height > 0")
	p.awaitText("#traffic", "errors")
	p.openScreen("requests")
	p.awaitText("main", `502\serror`)
}

func (p *pageTab) testWithoutDNS() {
	p.await("!visible('#dns-tab').length")
	p.openScreen("dns")
	p.awaitText("#notice", "does not serve DNS")
	p.await("!visible('#locate, #world').length")
}

func (p *pageTab) testPurges() {
	purge := func(prefix, want string) {
		p.openScreen("purge")
		p.awaitText("#purge-form", "Preview")
		p.eval("$('[name=kind]').value = 'prefixes', $('[name=targets]').value = '" + prefix + "'")
		p.focusAndPressEnter("#purge-form > button")
		p.focusAndPressEnter("[data-action=purge]")
		p.awaitText("#receipt", prefix+want)
	}
	purge("www.example.com/a", `[^]*a\sapplied[^]*b\sapplied[^]*c\sapplied`)
	if status := p.get(p.t, 1, "/a/page").Get("Cache-Status"); strings.Contains(status, "; hit") {
		p.t.Errorf("after the purge: %s", status)
	}
	p.openScreen("now")
	p.nodes[2].kill()
	p.t.Log("silent after", p.awaitText("#node-traffic", `a\sserving[^]*b\sserving[^]*c\sunreachable`))
	p.awaitText("#problems", "Node c is unreachable")
	purge("www.example.com/b", `[^]*a\sapplied[^]*b\sapplied[^]*c\sunreachable`)
}

func (p *pageTab) testReadOnlyToken() {
	p.focusAndPressEnter("[data-action=signOut]")
	p.openScreen("now")
	p.signIn(p.readOnlyToken)
	const hint = `" to its scopes at \S+edge.yaml:7`
	p.awaitText("#missed", `add "requests`+hint)
	p.openScreen("requests")
	p.awaitText("#notice", `add "requests`+hint)
	p.await("!document.body.textContent.includes('example.com/')")
	p.openScreen("purge")
	p.awaitText("#notice", `add "purge`+hint)
	p.await("!visible('#purge-form').length")
	if status := p.eval("fetch('v1/tail', {headers: {Authorization: 'Bearer ' + sessionStorage.token}}).then((r) => r.status)"); status != "403" {
		p.t.Errorf("the tail: %s", status)
	}
	p.openScreen("nodes")
	p.awaitText("#node-list", `add "drain`+hint)
	p.runEdge(p.t, 0, "token", "revoke", "reader")
	p.t.Log("signed out after", p.awaitText("#login-error", "revoked"))
	p.await("!$('table') && !$('#live').textContent && !sessionStorage.length")
}

func (p *pageTab) testLostConnection() {
	p.signIn(p.operatorToken)
	p.awaitText("#live", "^live on a")
	if strings.Contains(p.nodes[0].output.String(), p.operatorToken) {
		p.t.Error("the token is in the node's log")
	}
	p.nodes[0].kill()
	p.awaitText("#live", "not live since")
	p.nodes[0].start(p.parentT)
	p.awaitText("#live", "^live on a")
}

func (p *pageTab) testSecurityPolicy() {
	for line := range strings.Lines(p.requests.String()) {
		if !slices.ContainsFunc(p.nodes, func(n *node) bool { return strings.HasPrefix(line, "http://"+n.admin+"/") }) {
			p.t.Errorf("a request to %s", line)
		}
	}
	audit, err := os.ReadFile(filepath.Join(p.nodes[0].dataDir, admin.AuditFile))
	p.must(nil, err)
	if strings.Contains(p.requests.String()+string(audit), p.operatorToken) || p.eval("document.cookie + localStorage.length") != "0" {
		p.t.Error("the token is in a URL, the audit log, a cookie or localStorage")
	}
	if errors := p.errors.String(); errors != "" {
		p.t.Error(errors)
	}
	p.eval("document.body.setAttribute('style', 'color: red')")
	eventually(p.t, "a violation of the policy is noticed", func() bool { return strings.Contains(p.errors.String(), "style-src") })
}
