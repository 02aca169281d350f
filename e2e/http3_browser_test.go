package e2e

// http3_browser_test.go tests how connections close, and priorities, with Chromium. Go's clients behave differently.

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"
	"time"

	cdpbrowser "github.com/chromedp/cdproto/browser"
	"github.com/chromedp/chromedp"

	network "edgecdn/e2e/relay"
	"edgecdn/internal/testlevel"
	"edgecdn/server/gate"
)

// After a GOAWAY, Chromium keeps its HTTP/3 connection, and opens another for the next request.
func TestPollingTabKeepsOneConnectionOnCrowdedNode(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	n := longLivedConfig{server: "limits: {connections: 48}"}.start(t, startLongLivedOrigin(t, false).URL)
	b := startBrowser(t, n, true)
	for range 38 { // over three quarters of the limit
		openWebSocket(t, n, "h1", "/gorilla")
	}
	noError(t, chromedp.Do(b.ctx, chromedp.Navigate(b.baseURL+"/")))
	before := metricSum(t, n, "edge_connections_accepted_total", `protocol="h3"`)
	pause := gate.CrowdedIdleTimeout + time.Second
	got := b.evaluate(t, fmt.Sprintf(`(async () => {
		const statuses = [];
		for (const i of [1, 2]) {
			await new Promise(resolve => setTimeout(resolve, %d));
			statuses.push((await fetch("/poll?" + i)).status);
		}
		return statuses.join();
	})()`, pause.Milliseconds()))
	if got != "200,200" {
		t.Errorf("the polls got %s, want 200,200", got)
	}
	after := metricSum(t, n, "edge_connections_accepted_total", `protocol="h3"`)
	if before == 0 || after != before {
		t.Errorf("%v HTTP/3 connections for the page and %v more for its polls, want some and none", before, after-before)
	}
}

// Chromium gives a download that begins with a link the urgency of a page.
func TestImageAndScriptOvertakeADownload(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	n := startEdge(t, &sampleOrigin{url: startDownloadSite(t)})
	behindLink := *n
	behindLink.https = startSlowLink(t, n.https)
	b := startBrowser(t, &behindLink, true)
	downloads := t.TempDir()
	_, err := chromedp.CallBrowser(b.ctx, cdpbrowser.SetDownloadBehavior,
		cdpbrowser.SetDownloadBehaviorParams{Behavior: cdpbrowser.SetDownloadBehaviorBehaviorAllow, DownloadPath: downloads})
	noError(t, err)
	noError(t, chromedp.Do(b.ctx, chromedp.Navigate(b.baseURL+"/")))

	b.evaluate(t, `document.links[0].click(), ""`)
	partial := filepath.Join(downloads, "big.zip.crdownload") // Chromium renames it at the end
	eventually(t, "the download has 1 MiB", func() bool {
		info, err := os.Stat(partial)
		return err == nil && info.Size() > 1<<20
	})
	got := b.evaluate(t, `Promise.all([["img", "/image.svg"], ["script", "/script.js"]].map(([tag, src]) =>
		new Promise(resolve => {
			const element = Object.assign(document.createElement(tag), {src});
			element.onload = element.onerror = event => resolve(event.type);
			document.body.append(element);
		}))).then(String)`)
	if got != "load,load" {
		t.Errorf("the image and the script ended with %s, want load,load", got)
	}
	if _, err := os.Stat(partial); err != nil {
		t.Errorf("the download ended first, want the image and the script before it: %v", err)
	}
}

// startDownloadSite returns the URL of an origin whose page links to a download. The image and the script are too
// large to fit into the gaps between the download's writes.
func startDownloadSite(t *testing.T) string {
	mux := http.NewServeMux()
	serve := func(path, contentType, text string, size int) {
		body := append([]byte(text), bytes.Repeat([]byte(" "), size)...)
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "max-age=600, no-transform")
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			w.Write(body)
		})
	}
	serve("/{$}", "text/html", `<!doctype html><a href="/big.zip">download</a>`, 0)
	serve("/big.zip", "application/zip", "", 20<<20)
	serve("/image.svg", "image/svg+xml", `<svg xmlns="http://www.w3.org/2000/svg"/>`, 900_000)
	serve("/script.js", "text/javascript", "", 900_000)
	origin := httptest.NewServer(mux)
	t.Cleanup(origin.Close)
	return origin.URL
}

// startSlowLink returns an address that leads to target at 8 Mbit/s, so that responses compete.
func startSlowLink(t *testing.T, target string) string {
	t.Helper()
	link, err := network.Listen("127.0.0.1:0", target, network.Conditions{Delay: 10 * time.Millisecond, Rate: 1_000_000})
	noError(t, err)
	var running sync.WaitGroup
	running.Go(func() { link.Run(t.Context()) })
	t.Cleanup(running.Wait)
	return link.Address()
}
