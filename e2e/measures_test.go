package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
)

// numberingOrigin responds with the number of requests that it has got, cacheable for an hour.
func numberingOrigin(t *testing.T) *httptest.Server {
	var requests atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "max-age=3600")
		fmt.Fprint(w, requests.Add(1))
	}))
	t.Cleanup(origin.Close)
	return origin
}

// operate runs an edge command against the node.
func (n *node) operate(t *testing.T, command string) string {
	t.Helper()
	return edge(t, append(strings.Fields(strings.ReplaceAll(command, "'", "")), "--data", n.dataDir)...)
}

// operateByGuide runs each line of a block of the manual.
func (n *node) operateByGuide(t *testing.T, block string) (output string) {
	t.Helper()
	for line := range strings.Lines(block) {
		output += n.operate(t, strings.TrimPrefix(line, "edge "))
	}
	return output
}

// visitAs returns the response to a request such as "GET /".
func (n *node) visitAs(t *testing.T, request, agent string) string {
	return rawHTTP1(t, n.http, request+" HTTP/1.1\r\nHost: www.example.com\r\nUser-Agent: "+agent+"\r\nConnection: close\r\n\r\n")
}

func (n *node) awaitVisit(t *testing.T, want string) {
	t.Helper()
	eventually(t, "a response has "+want, func() bool { return strings.Contains(n.visitAs(t, "GET /", "a"), want) })
}

func TestMeasuresOnOneNode(t *testing.T) {
	n, _ := startConfigured(t, fmt.Sprintf(`{data: "{data}", admin: {listen: "{admin}"}, server: {http: ["{http}"]}, origins: {o: {url: %q}},
  hosts: [{names: [www.example.com], origin: o, fallback: {pages: {"503": %q}}}]}`, numberingOrigin(t).URL, filepath.Join(siteDir(t, "503.html", "Back soon"), "503.html")))
	n.awaitVisit(t, "; hit")
	n.operateByGuide(t, readManual(t).take(t, "measures.md", "edge block"))
	wantAll(t, n.visitAs(t, "GET /new", "a"), "fwd=bypass")
	wantAll(t, n.operate(t, "explain www.example.com/"), "edge bypass is active")
	n.operate(t, "bypass www.example.com --end")
	wantAll(t, n.visitAs(t, "GET /", "a"), "; hit")
	wantAll(t, n.visitAs(t, "GET /new", "a"), "fwd=uri-miss")

	n.operate(t, "maintenance www.example.com --for 1h")
	n.kill()
	n.start(t)
	t.Cleanup(n.killAll)
	n.restart(t)
	wantAll(t, n.visitAs(t, "GET /", "BadBot/2"), "403 Forbidden")
	for range 30 {
		wantAll(t, strings.ToLower(n.visitAs(t, "GET /", "a")), " 503 ", "retry-after: 300", "no-store", "back soon")
	}
	n.operate(t, "probe www.example.com/")
	n.operate(t, "block 127.0.0.1 --for 2s")
	n.awaitVisit(t, "Back soon") // by now the 503s have been counted
	wantAll(t, n.operate(t, "status --check"), "maintenance on www.example.com", "block 198.51.100.66 on all hosts")
}

func TestBlockWhileANodeAndTheOriginAreDown(t *testing.T) {
	full(t)
	origin := numberingOrigin(t)
	nodes := startCluster(t, origin.URL, 3)
	awaitCluster(t, nodes)
	for _, n := range nodes {
		n.awaitVisit(t, "; hit")
	}
	origin.Close()
	nodes[2].kill()
	start := time.Now()
	wantAll(t, nodes[0].operate(t, "block 127.0.0.1 --for 1h"), "not confirmed by node n2")
	nodes[0].awaitVisit(t, "403 Forbidden")
	nodes[1].awaitVisit(t, "403 Forbidden")
	t.Log("blocked after", time.Since(start))
	nodes[2].start(t)
	nodes[2].awaitVisit(t, "403 Forbidden")
	nodes[1].operate(t, "block 127.0.0.1 --for 1s")
	nodes[0].awaitVisit(t, "; hit")
	nodes[1].awaitVisit(t, "; hit")
}

func TestWriteDuringBypassInvalidatesOtherNodes(t *testing.T) {
	full(t)
	nodes := startOperatedCluster(t, numberingOrigin(t).URL, "", "", "")
	var old string
	for _, n := range nodes {
		n.awaitVisit(t, "; hit")
		_, old, _ = strings.Cut(n.visitAs(t, "GET /", "a"), "\r\n\r\n")
	}
	nodes[0].operate(t, "bypass www.example.com --for 1h")
	nodes[0].visitAs(t, "DELETE /", "a")
	nodes[0].operate(t, "bypass www.example.com --end")
	eventually(t, "the other node serves a new response", func() bool {
		got := nodes[1].visitAs(t, "GET /", "a")
		return strings.Contains(got, "; hit") && !strings.HasSuffix(got, "\n"+old)
	})
}

// startOperatedCluster starts a node for each program. "" is this release, whose configuration also gets settings.
func startOperatedCluster(t *testing.T, origin, settings string, programs ...string) (nodes []*clusterNode) {
	for i := range programs {
		nodes = append(nodes, &clusterNode{node: newNode(t), name: fmt.Sprint("n", i), listen: freeAddress(t), client: http.DefaultClient})
	}
	configureCluster(t, nodes, origin)
	for i, n := range nodes {
		n.editConfig(t, "preset: local", "preset: local\n  site: fra\n  share_timeout: 20s")
		if programs[i] != "" {
			n.program = programs[i]
		} else {
			n.editConfig(t, "origins:", settings+"\norigins:")
		}
		n.start(t)
	}
	awaitCluster(t, nodes)
	return nodes
}

func TestMeasuresPage(t *testing.T) {
	requireProgram(t, "chromium")
	p := openPage(t, startChromium(t, 10*waitTimeout), startViewCluster(t, "x"))
	n := p.nodes[0]
	p.signIn(p.operatorToken)
	p.awaitText("#live", "^live")
	p.openScreen("requests")
	n.awaitVisit(t, "200 OK")
	p.focusAndPressEnter("#top [aria-label='Block 127.0.0.1']")
	p.focusAndPressEnter("#measure-form button")
	p.awaitText("#measure-list", `Block 127.0.0.1 on all hosts\s+ops\s+(59|60) min`)
	n.awaitVisit(t, "403 Forbidden")

	p.runEdge(t, 0, "block", "--agent", "<img/src=x/onerror=alert(1)>"+strings.Repeat("x", 70), "--for", "24h")
	p.eval("$('#measure-form').kind.value = 'maintenance', $('#measure-form').oninput(), $('#measure-form').host.value = 'typo.example'")
	p.focusAndPressEnter("#measure-form button")
	p.awaitText("#notice", "does not serve the host typo.example")
	p.eval("$('#measure-form').host.value = ' www.example.com '")
	p.focusAndPressEnter("#measure-form button")
	p.awaitText("#measure-list", "Maintenance on www.example.com[^]*<img")
	for _, screen := range [][3]string{{"requests", "#in-force", "3 temporary measures: Maintenance"}, {"measures", "#measure-list", "<img"}} {
		p.openScreen(screen[0])
		p.awaitText(screen[1], screen[2])
		for _, width := range []int64{1440, 390} {
			p.must(nil, chromedp.Do(p.ctx, chromedp.EmulateViewport(width, 900)))
			p.await(fmt.Sprintf("innerWidth === %d && !$('img') && visible('html, nav, .scroll').every((e) => e.scrollWidth <= e.clientWidth)", width))
		}
	}
	p.focusAndPressEnter("[data-action=endMeasure]")
	n.awaitVisit(t, "down for maintenance")

	p.focusAndPressEnter("[data-action=signOut]")
	p.signIn(p.readOnlyToken)
	p.focusAndPressEnter("nav [href='#measures']")
	p.awaitText("#measure-list", "Maintenance")
	p.await("!visible('#measure-form, [data-action=endMeasure]').length")
	if errors := p.errors.String(); errors != "" {
		t.Error(errors)
	}
}
