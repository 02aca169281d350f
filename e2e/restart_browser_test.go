package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"edgecdn/internal/testlevel"
)

// Chromium loads pages over HTTP/3 while an HTTP/3 download spans a restart.
func TestRestartWithBrowser(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	const half = 4 << 20
	resume, mux := make(chan struct{}), http.NewServeMux()
	mux.Handle("/", httputil.NewSingleHostReverseProxy(must(url.Parse(startOrigin(t).url))))
	mux.HandleFunc("/download", func(w http.ResponseWriter, r *http.Request) {
		w.Write(make([]byte, half))
		select {
		case <-resume:
			w.Write(make([]byte, half))
		case <-r.Context().Done():
		}
	})
	origin := httptest.NewServer(mux)
	t.Cleanup(origin.Close)
	n, _ := startRestartable(t, restartConfigFor(&sampleOrigin{url: origin.URL}))
	b := startBrowser(t, n, true)
	b.load(t)
	b.evaluate(t, `fetch("/download").then(response => {
		window.download = response.arrayBuffer();
		window.loaded = [];
		window.browsing = (async () => {
			while (!window.done) {
				const frame = document.body.appendChild(document.createElement("iframe"));
				frame.src = "/?" + loaded.length;
				await new Promise(resolve => frame.onload = resolve);
				loaded.push(frame.contentDocument?.title == document.title ? frame.contentWindow.performance.getEntriesByType("navigation")[0].nextHopProtocol : "failed");
				frame.remove();
				await new Promise(resolve => setTimeout(resolve, 20));
			}
		})();
		return "";
	})`)
	n.restart(t)
	n.awaitOutput(t, "no more connections are accepted")
	eventually(t, "the new process has served the browser", func() bool { return metricSum(t, n, "edge_requests_total") >= 20 })
	if got := metric(t, n, "edge_restart_draining_processes"); got != 1 {
		t.Errorf("%v old processes during the download", got)
	}
	close(resume)
	got := b.evaluate(t, `(async () => {
		const size = (await download).byteLength;
		window.done = true;
		await browsing;
		return size + " bytes, pages: " + [...new Set(loaded)];
	})()`)
	if want := "8388608 bytes, pages: h3"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
