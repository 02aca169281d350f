package e2e

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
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
