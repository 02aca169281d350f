package e2e

// Tests of docs/guides/deploy.md, with its own configurations and commands.

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

func TestDeployGuideShowsTheExample(t *testing.T) {
	if shown := yamlFromGuide(t, "deploy.md", "/_next/static"); !strings.HasSuffix(readText(t, "../deploy/examples/nextjs.yaml"), shown) {
		t.Error("want the same host in the guide and in deploy/examples/nextjs.yaml")
	}
}

// The route for SvelteKit serves the scripts of both builds after a deploy, and leaves the rest to the application.
func TestDeployGuideKeepsOldScripts(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "application") }))
	defer app.Close()
	n, _ := startConfigured(t, publishedConfig+fmt.Sprintf("origins: {web: {url: %q}}\n", app.URL)+yamlFromGuide(t, "deploy.md", "/_app/immutable/*"))
	guide := readManual(t)
	for _, build := range []string{"1", "2"} {
		project := siteDir(t, "build/client/_app/immutable/"+build+".js", "build "+build)
		if out := n.runScript(t, 0, "cd "+project+"\n"+guide.take(t, "deploy.md", "_app/immutable")); strings.Contains(out, "index.html") {
			t.Errorf("want no note about index.html, since the application serves the pages:\n%s", out)
		}
		n.runScript(t, 0, "cd "+project+"\n"+guide.take(t, "deploy.md", "purge --host"))
	}
	for path, want := range map[string]string{"/_app/immutable/1.js": "build 1", "/_app/immutable/2.js": "build 2", "/_app/immutable/3.js": "application", "/": "application"} {
		if got := n.statusAndBody(t, path); got != "200 "+want {
			t.Errorf("%s: %q, want 200 %s", path, got, want)
		}
	}
	wantAll(t, n.publish(t, 0, siteDir(t, "a.js", "a whole site")), "no top-level index.html")
}

// nextTTL is the TTL that the example forces.
const nextTTL = 10 * time.Second

// nextSite is testdata/npm/nextjs behind two nodes, which a load balancer uses in turn.
type nextSite struct {
	cdn      *siteCDN
	balancer *httptest.Server
	onlyNode atomic.Pointer[member] // if set, the balancer uses no other
	address  string                 // of next start
	server   *process
}

// Two builds of a real Next.js application are deployed while Chromium uses it.
func TestSoakNextJS(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	first, second := buildNext(t, "1"), buildNext(t, "2")
	s, guide := startNextSite(t), readManual(t)
	deploy := func(project string) {
		s.cdn.nodes[0].runScript(t, 0, "cd "+project+"\n"+guide.take(t, "deploy.md", "edge publish .next/static"))
		s.startBuild(t, project)
		s.cdn.nodes[1].runScript(t, 0, "cd "+project+"\n"+guide.take(t, "deploy.md", "purge --host"))
	}
	deploy(first)
	tab, guest := s.startVisitor(t), s.startVisitor(t)
	guest.wantAt(t, "/", "build 1: ready")
	tab.wantAt(t, "/", "build 1: ready")
	deploy(second)

	t.Run("an open tab keeps working", func(t *testing.T) {
		guest.wantAt(t, "/", "build 2: ready")
		tab.click(t, "button")
		tab.want(t, "build 1: script of build 1")
		script := must(tab.evaluate(`performance.getEntriesByType("resource").map(r => new URL(r.name).pathname).findLast(p => p.endsWith(".js"))`))
		if _, err := os.Stat(filepath.Join(second, strings.Replace(script, "_next", ".next", 1))); err == nil {
			t.Errorf("the new build has %s too, want a script that only edge has kept", script)
		}
		tab.click(t, `a[href="/news"]`)
		tab.want(t, "news: first")
	})
	t.Run("an edit shows within the TTL", func(t *testing.T) { s.testEdit(t, guest, second) })
	t.Run("a purge by prefix shows an edit at once", func(t *testing.T) {
		s.edit(t, guest, "second", "third")
		s.cdn.nodes[0].runScript(t, 0, "cd "+second+"\n"+guide.take(t, "deploy.md", "purge --prefix"))
		s.wantNews(t, guest, "third")
	})
	t.Run("members and guests", func(t *testing.T) { testNextMember(t, tab, guest) })
	for _, n := range s.cdn.nodes {
		if strings.Contains(n.output.String(), "deploy.md") {
			t.Errorf("want no warning with the example:\n%s", n.output)
		}
	}
}

func (s *nextSite) testEdit(t *testing.T, guest nextVisitor, project string) {
	build := readText(t, filepath.Join(project, ".next/BUILD_ID"))
	for _, path := range []string{"/posts/latest", "/posts/second", "/archive", "/_next/data/" + build + "/archive.json"} {
		c := &client{Client: &http.Client{CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}, baseURL: "http://" + s.cdn.nodes[0].http}
		request := c.request(t, "GET", path, nil)
		request.Host = "www.example.com"
		if status := c.do(t, request).Header.Get("Cache-Status"); !regexp.MustCompile(`ttl=(10|\d); stored`).MatchString(status) {
			t.Errorf("%s: Cache-Status is %q, want it stored for at most %v", path, status, nextTTL)
		}
	}
	s.edit(t, guest, "first", "second")
	for edited := time.Now(); time.Since(edited) < nextTTL+time.Second; {
		guest.newsByLink(t)
	}
	s.wantNews(t, guest, "second")
	guest.wantAt(t, "/posts/second", "post: second")
	guest.wantAt(t, "/posts/latest", "post: second")
}

// edit lets the visitor read the old news, so that both nodes have them, and then changes them.
func (s *nextSite) edit(t *testing.T, v nextVisitor, old, news string) {
	t.Helper()
	s.wantNews(t, v, old)
	v.wantFetch(t, `"/api/edit", {method: "POST", body: "`+news+`"}`, "saved")
}

// wantNews checks the news that each node shows, by link and by address.
func (s *nextSite) wantNews(t *testing.T, v nextVisitor, news string) {
	t.Helper()
	defer s.onlyNode.Store(nil)
	for _, n := range s.cdn.nodes {
		s.onlyNode.Store(n)
		if byLink, byAddress := v.newsByLink(t), v.headingAt(t, "/news"); byLink != "news: "+news || byAddress != byLink {
			t.Errorf("node %s shows %q by link and %q by address, want news: %s", n.name, byLink, byAddress, news)
		}
	}
}

func testNextMember(t *testing.T, member, guest nextVisitor) {
	must(member.evaluate(`document.cookie = "_ga=GA1.1.7; path=/"`))
	member.wantAt(t, "/api/signin?token=ann", "members only")
	member.wantFetch(t, `"/api/cart", {method: "POST", body: "drill"}`, `["drill"]`)
	for range 3 {
		guest.wantFetch(t, `"/api/cart"`, `[]`)
		member.wantFetch(t, `"/api/cart"`, `["drill"]`)
		for v, want := range map[nextVisitor]string{member: "members only", guest: "please sign in"} {
			v.wantAt(t, "/members", want)
			v.wantAt(t, "/", "build 2: ready")
			v.click(t, `a[href="/members"]`)
			v.want(t, want)
		}
	}
	guest.wantAt(t, "/api/signin?token=ann", "please sign in") // the link is used up
}

// buildNext builds the application with this name, and returns the project's directory.
func buildNext(t *testing.T, name string) string {
	t.Helper()
	project := npmProject(t, "nextjs")
	modules := filepath.Join(project, "node_modules")
	installed := must(os.Readlink(modules))
	noError(t, os.Remove(modules))
	mustRun(t, "cp", "-a", installed, modules) // Turbopack refuses a link that leaves the project
	build := exec.Command("nice", "node_modules/.bin/next", "build")
	build.Dir, build.Env = project, append(os.Environ(), "NEXT_TELEMETRY_DISABLED=1", "NEXT_PUBLIC_BUILD="+name)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("next build: %v\n%s", err, out)
	}
	return project
}

func startNextSite(t *testing.T) *nextSite {
	t.Helper()
	s := &nextSite{address: freeAddress(t)}
	s.cdn = &siteCDN{hosts: fmt.Sprintf("origins: {web: {url: \"http://%s\"}}\n", s.address) + yamlFromGuide(t, "deploy.md", "/_next/static")}
	s.cdn.addNode(t)
	s.cdn.addNode(t)
	s.cdn.awaitMembership(t)
	var turn atomic.Int64
	s.balancer = httptest.NewTLSServer(&httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", cmp.Or(s.onlyNode.Load(), s.cdn.nodes[turn.Add(1)%2]).http
	}})
	t.Cleanup(s.balancer.Close)
	return s
}

// startBuild replaces the running application.
func (s *nextSite) startBuild(t *testing.T, project string) {
	t.Helper()
	if s.server != nil {
		s.server.kill()
	}
	host, port, _ := strings.Cut(s.address, ":")
	s.server = startIn(t, project, "env", "NEXT_TELEMETRY_DISABLED=1", "node", "node_modules/.bin/next", "start", "-H", host, "-p", port)
	eventuallyWithin(t, 3*waitTimeout, "Next.js responds", func() bool {
		resp, err := http.Head("http://" + s.address)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
}

// nextVisitor is a browser with one tab and its own cookies.
type nextVisitor struct{ ctx context.Context }

func (s *nextSite) startVisitor(t *testing.T) nextVisitor {
	pin := sha256.Sum256(s.balancer.Certificate().RawSubjectPublicKeyInfo)
	return nextVisitor{startChromium(t, 10*time.Minute,
		chromedp.Flag("host-resolver-rules", "MAP www.example.com "+s.balancer.Listener.Addr().String()+", MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
		chromedp.Flag("ignore-certificate-errors-spki-list", base64.StdEncoding.EncodeToString(pin[:])))}
}

func (v nextVisitor) evaluate(script string) (string, error) {
	return chromedp.Run(v.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
}

// heading returns the page's heading, or "" during a navigation.
func (v nextVisitor) heading() string {
	text, _ := v.evaluate(`document.querySelector("h1")?.textContent ?? ""`)
	return text
}

func (v nextVisitor) headingAt(t *testing.T, path string) string {
	t.Helper()
	noError(t, chromedp.Do(v.ctx, chromedp.Navigate("https://www.example.com"+path)))
	return v.heading()
}

func (v nextVisitor) want(t *testing.T, heading string) {
	t.Helper()
	var got string
	defer func() {
		if got != heading {
			t.Logf("the heading is %q", got)
		}
	}()
	eventually(t, "the heading is "+heading, func() bool { got = v.heading(); return got == heading })
}

func (v nextVisitor) wantAt(t *testing.T, path, heading string) {
	t.Helper()
	v.headingAt(t, path)
	v.want(t, heading)
}

func (v nextVisitor) wantFetch(t *testing.T, arguments, body string) {
	t.Helper()
	if got, err := v.evaluate(`fetch(` + arguments + `).then(r => r.text())`); got != body {
		t.Errorf("fetch(%s): %q, %v; want %q", arguments, got, err, body)
	}
}

func (v nextVisitor) click(t *testing.T, selector string) {
	t.Helper()
	_, err := v.evaluate(`document.querySelector('` + selector + `').click(), ""`)
	noError(t, err)
}

// newsByLink loads the home page, and returns the heading to which its link leads without a new page load.
func (v nextVisitor) newsByLink(t *testing.T) (heading string) {
	t.Helper()
	v.wantAt(t, "/", "build 2: ready")
	v.click(t, `a[href="/news"]`)
	eventually(t, "the link leads to the news", func() bool { heading = v.heading(); return strings.HasPrefix(heading, "news") })
	if loaded := must(v.evaluate(`performance.getEntriesByType("navigation")[0].name`)); loaded != "https://www.example.com/" {
		t.Errorf("the link loaded %s, want only its data to be fetched", loaded)
	}
	return heading
}
