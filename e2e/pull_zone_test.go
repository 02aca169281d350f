package e2e

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

// pullZoneNginx has a default site, and a site with a hotlink rule that sets a cookie for the CDN too.
const pullZoneNginx = `daemon off; master_process off; pid nginx.pid; error_log stderr;
events {}
http {
	client_body_temp_path body; proxy_temp_path proxy;
	fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi; scgi_temp_path scgi;
	types { text/html html; text/css css; text/javascript js; image/png png; font/ttf ttf; application/pdf pdf; }
	log_format fetches escape=none '$uri $http_cookie$http_authorization$http_forwarded$http_x_forwarded_host';
	access_log fetches.log fetches if=$http_via;
	server { listen %[1]s default_server; return 200 "another site"; }
	server {
		listen %[1]s; server_name 127.0.0.1 www.edge.test; root %[2]q; expires 1h;
		add_header Set-Cookie "session=1; Domain=edge.test; Path=/";
		location ~ \.png$ { valid_referers server_names; if ($invalid_referer) { return 200 "no hotlinking"; } }
		location /assets/secure { return 301 https://$http_host$request_uri; }
	}
}`

// pullZone is a node that was set up as docs/guides/pull-zone.md says, in front of nginx.
type pullZone struct {
	*node
	manual                 *manual
	site                   string // nginx's address
	root, file, fetchesLog string
}

func TestPullZone(t *testing.T) {
	t.Parallel()
	requireProgram(t, "curl")
	z := startPullZone(t)
	t.Run("hit and purge", z.testHitAndPurge)
	t.Run("requests", z.testRequests)
	t.Run("bypass", z.testBypass)
	t.Run("hotlinks", z.testHotlinks)
	t.Run("browser", z.testBrowser)

	guestFetch := regexp.MustCompile(`^/(assets|media)/[\w.]+ $`)
	for line := range strings.SplitSeq(strings.TrimSuffix(readText(t, z.fetchesLog), "\n"), "\n") {
		if !guestFetch.MatchString(line) {
			t.Errorf("nginx got %q, want a public file, without credentials or the CDN's name", line)
		}
	}
}

// pullZoneFiles returns the site's directory. The font and the image come from the sample origin.
func pullZoneFiles(t *testing.T) string {
	sample := startOrigin(t)
	download := func(path string) string {
		resp := must(http.Get(sample.url + path))
		defer resp.Body.Close()
		return string(must(io.ReadAll(resp.Body)))
	}
	linked := func(text, extension string) string {
		return download(regexp.MustCompile(`/[\w/.-]+\.` + extension).FindString(text))
	}
	page := download("/")
	return siteDir(t,
		"index.html", `<!doctype html><link rel=stylesheet href="//cdn.edge.test/assets/page.css">
			<script type=module src="//cdn.edge.test/assets/page.js"></script><body>text`,
		"assets/page.css", `@font-face { font-family: cells; src: url(font.ttf) }
			body { font-family: cells; background: url(../media/back.png) }`,
		"assets/page.js", `window.part = fetch("//cdn.edge.test/media/book.pdf",
			{headers: {Range: "bytes=2-4", "X-Requested-With": "reader"}})
			.then(async r => r.headers.get("Content-Range") + " " + await r.text())`,
		"assets/font.ttf", linked(linked(page, "css"), "ttf"),
		"media/back.png", linked(page, "png"),
		"media/book.pdf", "0123456789",
		"media/photo.png", "photo",
		"assets/app.css", "first",
		"assets-old/plan.txt", "secret",
		"team/plan.txt", "secret")
}

func startPullZone(t *testing.T) *pullZone {
	nginx := findSystemProgram(t, "nginx")
	dir, port := t.TempDir(), loopbackPort(t)
	z := &pullZone{
		node: newNode(t), manual: readManual(t), site: "127.0.0.1:" + port, root: pullZoneFiles(t),
		file: filepath.Join(dir, "edge.yaml"), fetchesLog: filepath.Join(dir, "fetches.log"),
	}
	writeFile(t, filepath.Join(dir, "nginx.conf"), fmt.Sprintf(pullZoneNginx, z.site, z.root))
	start(t, nginx, "-p", dir, "-c", "nginx.conf")
	awaitPort(t, port)

	z.dataDir = filepath.Join(dir, "data")
	z.shell(t, z.manual.take(t, "pull-zone.md", "--folder /media"), "--data", z.dataDir)
	text := strings.NewReplacer(
		`":80"`, `"{http}"`, `":8080"`, `"{http}"`, `":443"`, `"{https}"`, `":8443"`, `"{https}"`,
		"127.0.0.1:8081", "{admin}", "10GiB", "256MiB",
	).Replace(readText(t, z.file))
	// The node keeps its development certificate, so only check that the guide's edit is possible.
	for line := range strings.Lines(pullZoneBlock(t, "diff")) {
		if line[0] == '-' && !strings.Contains(text, line[1:]) {
			t.Errorf("want the guide's line %q in:\n%s", line[1:], text)
		}
	}
	writeFile(t, z.file, z.expandPlaceholders(text))
	z.args = []string{"serve", "--config", z.file}
	z.start(t)
	return z
}

// pullZoneBlock returns the guide's code block of a kind, with the test's host names.
func pullZoneBlock(t *testing.T, kind string) string {
	names := strings.NewReplacer("https:", "http:", ".example.com", ".edge.test")
	for _, block := range fencedBlock.FindAllStringSubmatch(readText(t, "../docs/guides/pull-zone.md"), -1) {
		if block[1] == kind {
			return names.Replace(block[2])
		}
	}
	t.Fatalf("want a block of %s in the guide", kind)
	return ""
}

// shell runs a command of the guide with the test's names and additional arguments.
func (z *pullZone) shell(t *testing.T, command string, more ...string) string {
	t.Helper()
	command = strings.NewReplacer(
		"https://www.example.com", "http://"+z.site, ".example.com", ".edge.test", "/etc/edge", filepath.Dir(z.file),
	).Replace(strings.TrimSpace(command))
	args := []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "EDGE_DATA=" + z.dataDir, "no_proxy=*"}
	args = append(args, "sh", "-ec", command+` "$@"`, "sh")
	return mustRun(t, "env", append(args, more...)...)
}

// send requests a target from the CDN's name, as a member of the site who follows a link in a forum.
func (z *pullZone) send(t *testing.T, c *client, method, target string) fullResponse {
	t.Helper()
	req := c.request(t, method, target, nil)
	req.Host = "cdn.edge.test"
	req.Header.Set("Cookie", "session=1")
	req.Header.Set("Referer", "https://forum.test/")
	req.SetBasicAuth("member", "password")
	return c.do(t, req)
}

func (z *pullZone) testHitAndPurge(t *testing.T) {
	get := strings.Replace(z.manual.take(t, "pull-zone.md", "edge get"), "cdn.example.com", z.https, 1)
	wantMissAndHit := func(content string) {
		t.Helper()
		saved := filepath.Join(t.TempDir(), "body")
		wantAll(t, z.shell(t, get, "-H", "Host: cdn.edge.test", "-o", saved), `(?s)200 OK.*; stored.*200 OK.*; hit`)
		if got := readText(t, saved); got != content {
			t.Errorf("got %q, want %q", got, content)
		}
	}
	wantMissAndHit("first")
	writeFile(t, filepath.Join(z.root, "assets/app.css"), "second")
	z.shell(t, z.manual.take(t, "pull-zone.md", "edge purge"))
	wantMissAndHit("second")

	printed := z.shell(t, z.manual.take(t, "pull-zone.md", "edge token new"))
	found := regexp.MustCompile(`(?s)token: (\S+).*?(  tokens:\n.*?\n)\n`).FindStringSubmatch(printed)
	writeFile(t, z.file, strings.Replace(readText(t, z.file), "  tokens:\n", found[2], 1))
	z.shell(t, "edge reload")
	purge := "EDGE_TOKEN=" + found[1] + "; " + z.manual.take(t, "pull-zone.md", "curl")
	for _, pattern := range []string{"/assets/.*", "/.*"} {
		writeFile(t, filepath.Join(z.root, "assets/app.css"), pattern)
		z.shell(t, strings.Replace(purge, "/assets/.*", pattern, 1), "--connect-to", "::"+z.https, "--cacert", z.caFile())
		wantMissAndHit(pattern)
	}
}

func (z *pullZone) testRequests(t *testing.T) {
	for _, protocol := range protocols {
		c := newClient(t, z.node, protocol)
		for request, want := range map[string]string{
			"GET /assets/app.css":      "200 ",
			"HEAD /assets/app.css":     "200 ",
			"POST /assets/app.css":     "405 ",
			"PURGE /assets/.*":         "401 ",
			"OPTIONS /team/plan.txt":   "204 ",
			"HEAD /?a=b":               "302 http://" + z.site + "/?a=b",
			"GET /assets-old/plan.txt": "302 http://" + z.site + "/assets-old/plan.txt",
			"GET /assets/secure":       "301 https://" + z.site + "/assets/secure",
			"GET /assets/" + protocol:  "404 ",
		} {
			method, target, _ := strings.Cut(request, " ")
			a := z.send(t, c, method, target)
			got := fmt.Sprint(a.StatusCode, " ", a.Header.Get("Location"))
			if got != want || a.Header.Get("Set-Cookie") != "" {
				t.Errorf("%s %s: %s %v, want %s without a cookie", protocol, request, got, a.Header, want)
			}
		}
		writeFile(t, filepath.Join(z.root, "assets", protocol), "uploaded after its 404")
		z.send(t, c, "GET", "/assets/"+protocol).want(t, 200, ".*")
		for _, up := range []string{
			"/../", "/%2e%2E/", "/.%2e/", "/..%2f", "%2F..%2F", "//../", "/a/../../", "/..;/", "/..%5C", `/..\`,
		} {
			z.send(t, c, "GET", "/assets"+up+"team/plan.txt").want(t, 400, ".*")
		}
	}
}

// The site sees a guest, so its cookie for the whole domain would replace a member's session.
func (z *pullZone) testBypass(t *testing.T) {
	z.shell(t, "edge bypass cdn.example.com --for 10m")
	defer z.shell(t, "edge bypass cdn.example.com --end")
	a := z.send(t, newClient(t, z.node, "h2"), "GET", "/assets/app.css")
	a.want(t, 200, ".*fwd=bypass.*")
	if cookie := a.Header.Get("Set-Cookie"); cookie != "" {
		t.Errorf("got the cookie %q, want none", cookie)
	}
}

// testHotlinks leaves the guide's rule in place for the browser.
func (z *pullZone) testHotlinks(t *testing.T) {
	c := newClient(t, z.node, "h2")
	if a := z.send(t, c, "GET", "/media/photo.png"); a.body != "photo" {
		t.Errorf("a hotlink fetched %q, want the photo", a.body)
	}
	writeFile(t, z.file, readText(t, z.file)+pullZoneBlock(t, "yml"))
	z.shell(t, "edge reload")
	z.send(t, c, "GET", "/media/photo.png").want(t, 403, ".*")
}

func (z *pullZone) testBrowser(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	for _, outcome := range []string{"; fwd=", "; hit"} {
		responses := z.visit(t)
		for name, status := range map[string]int64{
			"page.css": 200, "back.png": 200, "font.ttf": 200, "page.js": 200, "book.pdf": 206,
		} {
			var r *network.Response
			eventually(t, "the browser loads "+name, func() bool {
				value, ok := responses.Load(name)
				r, _ = value.(*network.Response)
				return ok
			})
			if r.Status != status || !strings.Contains(fmt.Sprint(r.Headers), outcome) {
				t.Errorf("%s: %d %v, want %d and %q", name, r.Status, r.Headers, status, outcome)
			}
		}
	}
}

// visit loads the site's page in a new browser. The responses are collected by file name.
func (z *pullZone) visit(t *testing.T) *sync.Map {
	names := fmt.Sprintf("MAP www.edge.test %s, MAP cdn.edge.test %s, MAP * ~NOTFOUND", z.site, z.http)
	ctx := startChromium(t, 4*waitTimeout, chromedp.Flag("host-resolver-rules", names))
	responses := new(sync.Map)
	noError(t, chromedp.Listen(ctx, func(event any) {
		if e, ok := event.(*network.EventResponseReceived); ok && e.Type != network.ResourceTypePreflight {
			responses.Store(filepath.Base(e.Response.URL), e.Response)
		}
	}))
	noError(t, chromedp.Do(ctx, chromedp.Navigate("http://www.edge.test/")))
	const script = `Promise.all([part, document.fonts.load("1em cells").then(f => f[0].status), document.cookie])
		.then(all => all.join(", "))`
	got, err := chromedp.Run(ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
	if want := "bytes 2-4/10 234, loaded, session=1"; err != nil || got != want {
		t.Fatalf("range, font and cookie: %q, %v; want %q", got, err, want)
	}
	return responses
}
