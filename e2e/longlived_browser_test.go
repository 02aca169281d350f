package e2e

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

// openEventSourcePage opens a page with two JavaScript helpers. listen(path, n) creates n EventSources.
// heard(n) waits until each has recorded n events or is closed, and returns the distinct event
// sequences.
func openEventSourcePage(t *testing.T, n *node, forceHTTP3 bool) *browser {
	t.Helper()
	requireProgram(t, "chromium")
	b := startBrowser(t, n, forceHTTP3)
	noError(t, chromedp.Do(b.ctx, chromedp.Navigate(b.baseURL+"/")))
	b.wantResult(t, "", `var sources = [];
		function listen(path, n) {
			sources.forEach(s => s.close());
			sources = Array.from({length: n}, () => {
				const s = Object.assign(new EventSource(path), {notes: []});
				s.onopen = s.onmessage = e => s.notes.push(e.data ?? e.type);
				s.onerror = () => { s.notes.push("end"); s.close() };
				return s;
			});
		}
		async function heard(n) {
			while (sources.some(s => s.notes.length < n && s.readyState != s.CLOSED)) await new Promise(r => setTimeout(r, 10));
			return [...new Set(sources.map(s => s.notes.join(" ")))].join("|");
		}
		""`)
	return b
}

func (b *browser) wantResult(t *testing.T, want, script string) {
	t.Helper()
	if got, err := chromedp.Run(b.ctx, chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise)); err != nil || got != want {
		t.Fatalf("%.60s: %q, %v; want %q", script, got, err, want)
	}
}

const browserWebSocketScript = `(async () => {
	window.socket = new WebSocket("wss://" + location.host + "/gorilla");
	window.ended = new Promise(r => socket.onclose = e => r(e.code + " " + e.wasClean));
	await new Promise(r => socket.onopen = r);
	const echo = data => new Promise(r => { socket.onmessage = e => r(e.data); socket.send(data) });
	return await echo("text") + " " + (await echo(Uint8Array.from({length: 300000}, (_, i) => i * i % 65521))).size;
})()`

// wantUnbufferedEvents checks that compression does not delay events for a browser that accepts Brotli.
// Each event is published only after the previous one has arrived.
func (b *browser) wantUnbufferedEvents(t *testing.T, o *longLivedOrigin) {
	t.Helper()
	o.HandleFunc("/brotli", func(w http.ResponseWriter, r *http.Request) {
		if accepted := r.Header.Get("Accept-Encoding"); !strings.Contains(accepted, "br") {
			t.Errorf("the browser accepts only %q", accepted)
		}
		o.events.ServeHTTP(w, r)
	})
	want := "open"
	b.wantResult(t, want, `listen("/brotli", 1); heard(1)`)
	for i := range 3 {
		o.publish(t, 100+i)
		want += fmt.Sprint(" ", 100+i)
		b.wantResult(t, want, fmt.Sprintf("heard(%d)", i+2))
	}
}

func TestLongLivedInBrowser(t *testing.T) {
	testlevel.RequireRelease(t)
	for _, http3 := range []bool{false, true} {
		t.Run(fmt.Sprint("http3=", http3), func(t *testing.T) {
			o := startLongLivedOrigin(t, false)
			o.handleWithBarrier("/together", 10)
			n := longLivedConfig{
				server: fmt.Sprint("limits: {drain_timeout: 5m}, http3: ", http3),
				host:   "cache: {compress: {passing: true}}, routes: [{path: /events, events: {share: true}}]",
			}.start(t, o.URL)
			b := openEventSourcePage(t, n, http3)
			if !http3 {
				b.wantResult(t, "text 300000", browserWebSocketScript)
				b.wantResult(t, "3001 true", `socket.close(3001); ended`)
				n.awaitOutput(t, `"lasting":"websocket"`)
				if !regexp.MustCompile(`"/gorilla".*"HTTP/2.0"`).MatchString(n.output.String()) {
					t.Error("the socket did not use HTTP/2")
				}
				b.wantResult(t, "text 300000", browserWebSocketScript)
			}
			b.wantResult(t, "open together end", `listen("/together", 10); heard(3)`)
			start := time.Now()
			b.wantResult(t, "open late end", `listen("/late/2s", 10); heard(3)`)
			t.Log("ten headers that are 2 s late took", time.Since(start))
			b.wantUnbufferedEvents(t, o)

			b.wantResult(t, "open", `listen("/events", 50); heard(1)`)
			o.publish(t, 1)
			b.wantResult(t, "open 1", `heard(2)`)
			if got := o.subscribers.Load(); got != 1 {
				t.Errorf("%d subscribers at the origin", got)
			}
			o.dropEventStream(t, n)
			o.publish(t, 2)
			b.wantResult(t, "open 1 2", `heard(3)`)

			n.signal(t, syscall.SIGTERM)
			b.wantResult(t, "open 1 2 end", `heard(4)`)
			if !http3 {
				b.wantResult(t, "1001 true", `ended`)
			}
			n.awaitOutput(t, `"requests_cut":0`)
		})
	}
}

// With the default limits, long-lived connections survive minutes without traffic.
func TestLongLivedIdleForMinutes(t *testing.T) {
	testlevel.RequireRelease(t)
	t.Parallel()
	program := grpcInterop(t)
	grpcCase := func(name string) func(*testing.T) {
		return func(t *testing.T) {
			_, address := startServerPrintingPort(t, program, "server", "http")
			outputOf(t, program, "client", longLivedConfig{}.start(t, "http://"+address).http, "", name)
		}
	}
	lateHeader := func(config longLivedConfig, flags ...string) func(*testing.T) {
		return func(t *testing.T) {
			requireProgram(t, "curl")
			o := startLongLivedOrigin(t, false)
			got := outputOf(t, "curl", append(flags, "-fsN", config.start(t, o.URL).http+"/late/40s")...)
			if !strings.Contains(got, "data: late") || o.delayedResponseRequests.Load() != 1 {
				t.Errorf("%q after %d requests", got, o.delayedResponseRequests.Load())
			}
		}
	}
	runConcurrently(t, map[string]func(*testing.T){
		"health watch":       grpcCase("watch"),
		"late first message": grpcCase("late_message"),
		"each kind": func(t *testing.T) {
			o := startLongLivedOrigin(t, true)
			all := openLongLivedSet(t, longLivedConfig{}.start(t, o.URL))
			<-time.After(3 * time.Minute)
			all.wantWorking(t, o, 1)
		},
		"EventSource": func(t *testing.T) {
			o := startLongLivedOrigin(t, false)
			b := openEventSourcePage(t, longLivedConfig{}.start(t, o.URL), false)
			b.wantResult(t, "open", `listen("/events", 1); heard(1)`)
			<-time.After(2 * time.Minute)
			o.publish(t, 1)
			b.wantResult(t, "open 1", `heard(2)`)
		},
		"late header":             lateHeader(longLivedConfig{}, "-H", "Accept: text/event-stream"),
		"late header, plain curl": lateHeader(longLivedConfig{origin: "header_timeout: 2m"}),
	})
}
