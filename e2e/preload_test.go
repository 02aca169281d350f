package e2e

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"edgecdn/cache/preload"
)

// preloadOrigin serves a sitemap of 30 pages, and a playlist whose only segment is large enough to be
// stored in slices.
type preloadOrigin struct {
	url      string
	requests atomic.Int64 // not counting sitemaps
}

const preloadedPages, preloadedVideoBytes = 30, 70 << 20

func startPreloadOrigin(t *testing.T) *preloadOrigin {
	o, zeros := new(preloadOrigin), make([]byte, preloadedVideoBytes)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Etag", `"1"`)
		if !strings.Contains(r.URL.Path, ".xml") {
			o.requests.Add(1)
		}
		switch r.URL.Path {
		case "/sitemap.xml":
			io.WriteString(w, "<sitemapindex><sitemap><loc>http://www.example.com/pages.xml.gz</loc></sitemap></sitemapindex>")
		case "/pages.xml.gz":
			zipped := gzip.NewWriter(w)
			defer zipped.Close()
			io.WriteString(zipped, "<urlset>")
			for i := range preloadedPages {
				fmt.Fprintf(zipped, "<url><loc>http://www.example.com/%d</loc></url>", i)
			}
			io.WriteString(zipped, "</urlset>")
		case "/film.m3u8":
			io.WriteString(w, "#EXTM3U\n#EXTINF:60,\nfilm.mp4\n")
		case "/film.mp4":
			http.ServeContent(w, r, "film.mp4", time.Time{}, bytes.NewReader(zeros))
		case "/cart":
			w.Header().Set("Cache-Control", "private")
		default:
			w.Header().Set("Vary", "Accept-Language")
			w.Write(zeros[:1024])
		}
	}))
	t.Cleanup(server.Close)
	o.url = server.URL
	return o
}

// wantRequests checks the number of origin requests since the last check.
func (o *preloadOrigin) wantRequests(t *testing.T, want int64) {
	t.Helper()
	if got := o.requests.Swap(0); got != want {
		t.Errorf("%d requests at the origin, want %d", got, want)
	}
}

// visit requests a path of www.example.com from the node, and expects status 200.
func (n *node) visit(t *testing.T, path string, header http.Header) {
	t.Helper()
	req, _ := http.NewRequest("GET", "http://"+n.http+path, nil)
	req.Host, req.Header = "www.example.com", header
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != 200 {
		t.Errorf("%s: %s, %v", path, resp.Status, err)
	}
}

// runScript runs a script whose edge commands use this node. It checks the exit code and returns the
// output.
func (n *node) runScript(t *testing.T, code int, script string) string {
	t.Helper()
	out, errs, got := run(t, "env", "PATH="+binDir+":"+os.Getenv("PATH"), "EDGE_DATA="+n.dataDir, "sh", "-c", script)
	if got != code {
		t.Errorf("%s: exit code %d, want %d\n%s%s", script, got, code, out, errs)
	}
	return out + errs
}

func TestPreloadOnOneNode(t *testing.T) {
	t.Parallel()
	o := startPreloadOrigin(t)
	n, _ := startConfigured(t, `
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}"}
origins: {o: {url: "`+o.url+`"}}
hosts: [{names: [www.example.com], origin: o}]`)
	documented := readManual(t).take(t, "preload.md", "edge preload")
	wantAll(t, n.runScript(t, 0, documented), `30 of 30 +30 +0 +0 +30`)
	wantAll(t, n.runScript(t, 0, documented), `30 of 30 +0 +30 +0 +0`)
	n.visit(t, "/7", nil)
	o.wantRequests(t, preloadedPages)

	wantAll(t, n.runScript(t, 1, `printf 'http://www.example.com/a,b\r\n# note\r\nhttp://www.example.com/cart' | edge preload - -H 'Accept-Language: de,en'`),
		`2 of 2 +1 +0 +1`, "failed: http://www.example.com/cart: not cacheable: private")
	n.visit(t, "/a,b", http.Header{"Accept-Language": {"de,en"}})
	wantAll(t, n.runScript(t, 1, "edge preload "+o.url), "this host is not served here")
	wantAll(t, n.runScript(t, 2, `printf '\n/a' | edge preload -`), "standard input:2: not an absolute")
	o.wantRequests(t, 2)

	const film = "edge preload --playlist http://www.example.com/film.m3u8"
	wantAll(t, n.runScript(t, 1, film+" --max-bytes 3MiB"), "stopped: byte limit of 3MiB reached")
	n.runScript(t, 0, film)
	wantAll(t, n.runScript(t, 0, film), `2 of 2 +0 +2 +0`)
	o.requests.Store(0)
	n.visit(t, "/film.mp4", nil)
	o.wantRequests(t, 0)

	for want, interrupt := range map[string]func(*process){
		"canceled":              func(p *process) { p.signal(t, os.Interrupt) },
		"run the preload again": func(*process) { n.signal(t, os.Interrupt); n.wait(t); n.start(t) },
	} {
		slow := start(t, filepath.Join(binDir, "edge"), "preload", "--data", n.dataDir, "--sitemap", "http://www.example.com/sitemap.xml", "--rate", "0.01")
		eventually(t, "the preload runs", func() bool { return metricSum(t, n, "edge_preload_jobs") == 1 })
		if interrupt(slow); slow.wait(t) != 1 || metricSum(t, n, "edge_preload_jobs") != 0 {
			t.Errorf("%s: exit code %d, or the job goes on", want, slow.wait(t))
		}
		slow.awaitOutput(t, want)
	}
}

func TestPreloadInSites(t *testing.T) {
	full(t)
	o, seed := startPreloadOrigin(t), freeAddress(t)
	var nodes []*node
	for i, site := range []string{"ams", "fra", "fra"} {
		cluster := fmt.Sprintf("listen: %q", seed)
		if i > 0 {
			cluster = fmt.Sprintf("listen: %q, seeds: [%q]", freeAddress(t), seed)
		}
		n, _ := startConfigured(t, fmt.Sprintf(`
node: n%d
data: "{data}"
server: {http: ["{http}"], https: []}
admin: {listen: "{admin}"}
cluster: {%s, site: %s, share_timeout: 5s, secrets: [0123456789abcdef0123456789abcdef]}
origins: {o: {url: %q}}
hosts: [{names: [www.example.com], origin: o, routes: [{path: /unshared, cache: {share: false}}]}]`, i, cluster, site, o.url))
		nodes = append(nodes, n)
	}
	ams, fra := nodes[0], nodes[1:]
	eventually(t, "all know each other", func() bool {
		return strings.Count(ams.runScript(t, 0, "edge nodes --json"), `"serving"`) == 3 && metricSum(t, fra[0], "edge_peer_owners")+metricSum(t, fra[1], "edge_peer_owners") == 4
	})
	// A node learns about owners and other nodes' purges shortly after it learns the membership.
	fresh := 0
	eventually(t, "ams knows both owners", func() bool {
		const stored = "edge_cache_stored_total"
		first, second, urls := metricSum(t, fra[0], stored), metricSum(t, fra[1], stored), ""
		for range 8 {
			fresh++
			urls += fmt.Sprint(" http://www.example.com/0?", fresh)
		}
		ams.runScript(t, 0, "edge preload --site fra"+urls)
		first, second = metricSum(t, fra[0], stored)-first, metricSum(t, fra[1], stored)-second
		return first > 0 && second > 0 && first+second == 8
	})
	for _, n := range fra {
		eventually(t, "a node fetches from the other", func() bool {
			fresh++
			out := edge(t, "get", fmt.Sprint("http://", n.http, "/0?", fresh), "-H", "Host: www.example.com")
			return strings.Contains(out, "n1;") && strings.Contains(out, "n2;")
		})
	}
	served := metricSum(t, fra[0], "edge_peer_served_total") + metricSum(t, fra[1], "edge_peer_served_total")
	o.requests.Store(0)

	const sitemap = "edge preload --sitemap http://www.example.com/sitemap.xml"
	wantAll(t, ams.runScript(t, 0, sitemap+" --site fra"), `fra +30 of 30 +30 +0 +0 +30`)
	o.wantRequests(t, preloadedPages)
	if metricSum(t, ams, "edge_cache_stored_total")+metricSum(t, fra[0], "edge_peer_served_total")+metricSum(t, fra[1], "edge_peer_served_total") != served {
		t.Error("a node other than the owner fetched")
	}
	var receipt preload.Receipt
	if err := json.NewDecoder(strings.NewReader(edge(t, append(strings.Fields(sitemap)[1:], "--json", "--data", ams.dataDir)...))).Decode(&receipt); err != nil ||
		fmt.Sprint(receipt.Sites) != "[{ams 30 0 0 30720  {0 0}} {fra 0 30 0 0  {0 0}}]" {
		t.Errorf("%+v, %v", receipt, err)
	}
	ams.runScript(t, 0, "edge preload http://www.example.com/unshared")
	o.wantRequests(t, preloadedPages+3)

	const film = "edge preload --site fra http://www.example.com/film.mp4"
	wantAll(t, ams.runScript(t, 1, film+"?other --max-bytes 2MiB"), "stopped in fra: byte limit")
	ams.runScript(t, 0, film)
	o.requests.Store(0)
	for _, n := range fra {
		n.visit(t, "/film.mp4", nil)
		n.visit(t, "/unshared", nil)
		for i := range preloadedPages {
			n.visit(t, fmt.Sprint("/", i), nil)
		}
	}
	o.wantRequests(t, 0)

	fra[0].kill()
	fra[1].kill()
	wantAll(t, ams.runScript(t, 1, sitemap), `ams +30 of 30`, "stopped in fra: no node of this PoP is available")
}
