package e2e

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"maps"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/chromedp"
)

// A browser loads the sample site twice. The second time, every response is a cache hit.
func TestBrowser(t *testing.T) {
	requireProgram(t, "chromium")
	for _, tt := range []struct {
		name, protocol string
		force          bool
	}{
		{"HTTP/2", "h2", false},
		{"HTTP/3 forced", "h3", true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			n := startEdge(t, startOrigin(t))
			b := startBrowser(t, n, tt.force)
			first := b.load(t)
			second := b.load(t)
			if len(first) < 4 {
				t.Errorf("only %d responses make up the page: %v", len(first), first)
			}
			if first["/"].protocol != tt.protocol {
				t.Errorf("the page came over %q, want %s", first["/"].protocol, tt.protocol)
			}
			for path, r := range first {
				if tt.force && r.protocol != "h3" {
					t.Errorf("%s came over %q with HTTP/3 forced", path, r.protocol)
				}
				if r.status != 200 || !strings.HasPrefix(r.cacheStatus, "edge; fwd=uri-miss") {
					t.Errorf("first load: %s: %d, %q", path, r.status, r.cacheStatus)
				}
				if again := second[path]; again.status != 200 || !strings.HasPrefix(again.cacheStatus, "edge; hit") {
					t.Errorf("second load: %s: %d, %q", path, again.status, again.cacheStatus)
				}
			}
		})
	}
}

type browser struct {
	ctx     context.Context
	baseURL string

	mu        sync.Mutex
	responses map[string]browserResponse
}

// browserResponse is a response as the browser reports it.
type browserResponse struct {
	status                int64
	protocol, cacheStatus string
}

// startChromium starts a browser that is stopped when the test ends or after limit.
func startChromium(t *testing.T, limit time.Duration, more ...chromedp.ExecAllocatorOption) context.Context {
	options := append([]chromedp.ExecAllocatorOption{
		chromedp.ExecPath("chromium"),
		chromedp.Headless, chromedp.NoSandbox, chromedp.DisableGPU, chromedp.NoFirstRun,
		chromedp.UserDataDir(t.TempDir()),
		chromedp.WSURLReadTimeout(2 * waitTimeout), // it is slow to start on a busy machine
		chromedp.Flag("disable-background-networking", true),
		chromedp.Flag("disable-component-update", true),
		chromedp.Flag("disable-sync", true),
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"),
	}, more...)
	allocator, stop := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	ctx, cancelLate := context.WithTimeout(ctx, limit)
	t.Cleanup(cancelLate)
	return ctx
}

// startBrowser starts a browser that resolves edge.test to the node.
func startBrowser(t *testing.T, n *node, forceHTTP3 bool) *browser {
	t.Helper()
	_, port, err := net.SplitHostPort(n.https)
	if err != nil {
		t.Fatal(err)
	}
	host := net.JoinHostPort("edge.test", port)
	options := []chromedp.ExecAllocatorOption{
		chromedp.Flag("host-resolver-rules", "MAP edge.test 127.0.0.1"),
		chromedp.Flag("ignore-certificate-errors-spki-list", publicKeyPin(t, n)),
	}
	if forceHTTP3 {
		options = append(options, chromedp.Flag("origin-to-force-quic-on", host))
	}
	ctx := startChromium(t, 10*waitTimeout, options...)

	b := &browser{ctx: ctx, baseURL: "https://" + host, responses: map[string]browserResponse{}}
	err = chromedp.Listen(ctx, func(event any) {
		received, ok := event.(*network.EventResponseReceived)
		if !ok {
			return
		}
		path, ours := strings.CutPrefix(received.Response.URL, b.baseURL)
		if !ours || path == "/favicon.ico" { // the browser requests it only once
			return
		}
		r := browserResponse{status: received.Response.Status, protocol: received.Response.Protocol}
		for name, value := range received.Response.Headers {
			if strings.EqualFold(name, "Cache-Status") {
				r.cacheStatus, _ = value.(string)
			}
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		// Keep the first response: the page's script fetches resources again to show how they were
		// served.
		if _, again := b.responses[path]; !again {
			b.responses[path] = r
		}
	})
	if err != nil {
		t.Fatalf("browser: %v", err)
	}
	// Disable the browser's cache, so that every request reaches edge.
	if _, err := chromedp.Call(ctx, network.SetCacheDisabled, network.SetCacheDisabledParams{CacheDisabled: true}); err != nil {
		t.Fatalf("browser: %v", err)
	}
	return b
}

// publicKeyPin returns the SHA-256 of the node's public key, with which the browser accepts the
// untrusted certificate.
func publicKeyPin(t *testing.T, n *node) string {
	t.Helper()
	conn, err := tls.Dial("tcp", n.https, clientTLSConfig(t, n))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	sum := sha256.Sum256(conn.ConnectionState().PeerCertificates[0].RawSubjectPublicKeyInfo)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// load loads the page and returns its responses by path. It waits for the fonts, and fails the test if
// the title or an image is missing.
func (b *browser) load(t *testing.T) map[string]browserResponse {
	t.Helper()
	b.mu.Lock()
	b.responses = map[string]browserResponse{}
	b.mu.Unlock()
	if err := chromedp.Do(b.ctx, chromedp.Navigate(b.baseURL+"/")); err != nil {
		t.Fatalf("browser: %v", err)
	}
	title, err := chromedp.Run(b.ctx, chromedp.Title())
	if err != nil {
		t.Fatalf("browser: %v", err)
	}
	broken, err := chromedp.Run(b.ctx, chromedp.Evaluate[[]string](`document.fonts.ready.then(() =>
		[...document.images].filter(i => !i.complete || i.naturalWidth == 0).map(i => i.src))`, chromedp.EvalAwaitPromise))
	if err != nil {
		t.Fatalf("browser: %v", err)
	}
	if title == "" || len(broken) > 0 {
		t.Errorf("the page has title %q and broken images %q", title, broken)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.responses) // the page's script is still sending requests
}

// evaluate runs a script in the page, and returns its string, or that of its promise.
func (b *browser) evaluate(t *testing.T, script string) string {
	t.Helper()
	result, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
	noError(t, err)
	return result
}
