package e2e

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
)

// getAsChromium requests a page from a.test. fields are further headers: name, value, name, value.
func getAsChromium(t *testing.T, n *clusterNode, path string, fields ...string) *http.Response {
	t.Helper()
	req := must(http.NewRequest(http.MethodGet, "http://"+n.http+path, nil))
	req.Host = "a.test"
	req.Header = http.Header{"Sec-Fetch-Dest": {"document"}, "Sec-Ch-Ua": {`"Chromium"`}}
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	noError(t, err)
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	noError(t, err)
	return resp
}

// A prefetch is not passed to the node that owns its URL. A service worker that one node has seen ends the offer on all
// nodes, also after all of them have been stopped.
func TestPrefetchingInACluster(t *testing.T) {
	full(t)
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Cache-Control", "max-age=600")
	}))
	defer origin.Close()
	var nodes []*clusterNode
	for _, name := range []string{"n0", "n1", "n2"} {
		nodes = append(nodes, &clusterNode{node: newNode(t), name: name, listen: freeAddress(t), client: http.DefaultClient})
	}
	configureCluster(t, nodes, origin.URL)
	for _, n := range nodes {
		n.editConfig(t, "preset: local", "preset: local\n  share: true\n  site: fra\n  share_timeout: 20s", "origin: o}", "origin: o, cache: {prefetch: press}}")
		n.start(t)
	}
	awaitCluster(t, nodes)
	sum := func(metric string) (total float64) {
		for _, n := range nodes {
			total += metricSum(t, n.node, metric)
		}
		return total
	}
	offers := func(n *clusterNode) bool { return getAsChromium(t, n, "/").Header.Get("Speculation-Rules") != "" }

	path := "/"
	eventually(t, "a page is fetched through its owner", func() bool {
		path += "a"
		getAsChromium(t, nodes[0], path)
		return sum("edge_peer_served_total") > 0
	})
	fetched, asked := fetches.Load(), sum("edge_peer_requests_total")
	for _, n := range nodes {
		for i := range 10 {
			if resp := getAsChromium(t, n, "/new"+strings.Repeat("a", i), prefetchHeader, edgesTag); resp.StatusCode != 412 {
				t.Errorf("%s: a prefetch of a new page got %s", n.name, resp.Status)
			}
		}
		getAsChromium(t, n, path, prefetchHeader, edgesTag)
	}
	if fetches.Load() != fetched || sum("edge_peer_requests_total") != asked {
		t.Errorf("prefetches caused %d origin requests and %v peer requests", fetches.Load()-fetched, sum("edge_peer_requests_total")-asked)
	}

	for _, n := range nodes {
		eventually(t, n.name+" offers prefetching", func() bool { return offers(n) })
	}
	getAsChromium(t, nodes[0], "/sw.js", "Service-Worker", "script")
	for _, n := range nodes {
		eventually(t, n.name+" has ended the offer", func() bool { return !offers(n) })
	}
	for _, n := range nodes {
		n.signal(t, syscall.SIGTERM)
		n.wait(t)
	}
	nodes[2].start(t)
	getAsChromium(t, nodes[2], "/")
	if resp := getAsChromium(t, nodes[2], "/"); resp.StatusCode != 200 || resp.Header.Get("Speculation-Rules") != "" {
		t.Errorf("after a restart: %s, %v", resp.Status, resp.Header)
	}
}

// In Chromium, a cached page is there before its click, links with effects are not followed, and a login takes effect
// at once. The member's page is compressed.
func TestChromiumPrefetchesOnlyCachedPages(t *testing.T) {
	full(t)
	requireProgram(t, "chromium")
	var seen counterMap
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		seen.get(r.URL.Path).Add(1)
		who, caching := "guest", "max-age=0, s-maxage=600"
		if r.Header.Get("Cookie") != "" || r.Method == http.MethodPost {
			who, caching = "member", "private"
			w.Header().Set("Set-Cookie", "member=1")
		}
		w.Header().Set("Content-Type", "text/html")
		w.Header().Set("Cache-Control", caching)
		fmt.Fprintf(w, `<!doctype html><link rel=icon href=data:,><h1>%s %s</h1><p><a id=a href=/a>first</a>
			<p><a id=b href=/b>second</a><p><a id=logout href=/logout>log out</a><p><a id=away href=/away>away</a><!--%s-->`,
			who, r.URL.Path, strings.Repeat(" filler", 500))
	}))
	defer origin.Close()
	n, _ := startConfigured(t, `{server: {http: ["{http}"], https: []}, admin: {listen: "{admin}"}, data: "{data}",
  origins: {web: {url: "`+origin.URL+`"}},
  hosts: [{names: ["*"], origin: web, cache: {prefetch: hover}, redirects: [{path: /away, to: "`+origin.URL+`/elsewhere"}],
    rules: [{when: {cookies: [member]}, cache: {bypass: true}}]}]}`)
	profile := t.TempDir() // Debian's Chromium preloads nothing by default
	noError(t, os.Mkdir(filepath.Join(profile, "Default"), 0o700))
	writeFile(t, filepath.Join(profile, "Default", "Preferences"), `{"net": {"network_prediction_options": 0}}`)
	b := &browser{ctx: startChromium(t, 10*waitTimeout, chromedp.UserDataDir(profile))}
	noError(t, must(http.Get("http://"+n.http+"/b")).Body.Close())
	noError(t, chromedp.Do(b.ctx, chromedp.Navigate("http://"+n.http+"/a")))
	prefetch := func(link, result string, want float64) {
		t.Helper()
		eventually(t, fmt.Sprint(want, " prefetches are ", result), func() bool {
			b.pointAt(t, link)
			return metricSum(t, n, "edge_prefetches_total", `result="`+result+`"`) >= want
		})
	}
	follow := func(link, want string) {
		t.Helper()
		noError(t, chromedp.Do(b.ctx, chromedp.Click(link)))
		const describe = `((page) => [document.querySelector('h1').innerText, page.deliveryType || 'network',
			page.encodedBodySize < page.decodedBodySize].join(', '))(performance.getEntriesByType('navigation')[0])`
		eventually(t, "the page is "+want, func() bool {
			got, _ := chromedp.Run(b.ctx, chromedp.Evaluate[string](describe)) // it fails while the page changes
			return got == want
		})
	}

	prefetch("#logout", "refused", 1)
	prefetch("#away", "refused", 2)
	prefetch("#b", "served", 1)
	follow("#b", "guest /b, navigational-prefetch, true")
	prefetch("#a", "served", 2)
	b.evaluate(t, `fetch('/login', {method: 'POST'}).then((response) => response.text())`)
	follow("#a", "member /a, network, true")
	for path, want := range map[string]int64{"/logout": 0, "/elsewhere": 0, "/b": 1} {
		if got := seen.get(path).Load(); got != want {
			t.Errorf("the origin has got %d requests for %s, want %d", got, path, want)
		}
	}
}

// pointAt moves the mouse to an element.
func (b *browser) pointAt(t *testing.T, selector string) {
	t.Helper()
	var x, y float64
	_, err := fmt.Sscan(b.evaluate(t, `((box) => (box.x + 5) + ' ' + (box.y + 5))(document.querySelector('`+selector+`').getBoundingClientRect())`), &x, &y)
	noError(t, err)
	noError(t, chromedp.Do(b.ctx, chromedp.MouseEvent(input.DispatchMouseEventTypeMouseMoved, x, y)))
}
