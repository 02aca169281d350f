package e2e

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

// Chromium loads a Vite site from one node, and its next version as a delta from another.
func TestDictionaryUnderChromium(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	project := npmProject(t, "vite")
	build := startIn(t, project, "node", "update.js")
	cdn := &siteCDN{hosts: yamlFromGuide(t, "compression.md", "dictionary: true")}
	a, b := cdn.addNode(t), cdn.addNode(t)
	cdn.awaitMembership(t)
	if <-build.exited; build.err != nil {
		t.Fatal("vite:", build.err)
	}

	// A load balancer puts both nodes under one web origin, on localhost, where dictionaries need no
	// public CA.
	var current atomic.Pointer[member]
	var bundle atomic.Pointer[http.Response]
	var offered atomic.Bool
	balancer := httptest.NewServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host, r.Out.Host = "http", current.Load().http, "www.example.com"
			offered.CompareAndSwap(false, r.In.Header.Get("Available-Dictionary") != "")
		},
		ModifyResponse: func(resp *http.Response) error {
			if strings.HasSuffix(resp.Request.URL.Path, ".js") {
				bundle.Store(resp)
			}
			return nil
		},
	})
	t.Cleanup(balancer.Close)
	ctx := startChromium(t, 10*waitTimeout)
	visit := func(m *member, want string) {
		t.Helper()
		current.Store(m)
		if err := chromedp.Do(ctx, chromedp.Navigate(balancer.URL)); err != nil {
			t.Fatal(err)
		}
		if title, err := chromedp.Run(ctx, chromedp.Title()); err != nil || title != want {
			t.Fatalf("the title is %q, want %q: %v", title, want, err)
		}
	}
	a.publish(t, 0, filepath.Join(project, "dist", "1"))
	visit(a, "version 1")
	eventually(t, "the browser has stored the dictionary", func() bool {
		return chromedp.Do(ctx, chromedp.Navigate(balancer.URL+"/assets/index-missing.js")) == nil && offered.Load()
	})
	a.publish(t, 0, filepath.Join(project, "dist", "2"))
	visit(b, "version 2 updated")

	got := bundle.Load()
	plain := readText(t, filepath.Join(project, "dist", "2", got.Request.URL.Path))
	best := int64(len(compressBrotli(plain, 11)))
	t.Logf("%d bytes, %d with Brotli 11, %d sent", len(plain), best, got.ContentLength)
	if got.Header.Get("Content-Encoding") != "dcz" || got.ContentLength <= 0 || 3*got.ContentLength > best {
		t.Errorf("want dcz at a third of the Brotli size or less: %v", got.Header)
	}
	if sent := metric(t, b.node, "edge_dictionary_responses_total"); sent != 1 {
		t.Errorf("the second node sent %v deltas", sent)
	}
}
