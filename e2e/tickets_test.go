package e2e

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"edgecdn/internal/testlevel"
)

// fullOrigin is an origin with one slot, which is taken until release, and a queue of one. The last node is its shield.
type fullOrigin struct {
	*sharedCluster
	t       *testing.T
	release func()
}

func startFullOrigin(t *testing.T, sites ...string) *fullOrigin {
	released := make(chan struct{})
	o := &fullOrigin{startSharing(t, sites...), t, sync.OnceFunc(func() { close(released) })}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if o.fetches.get(r.URL.Path).Add(1); r.URL.Path == "/hold" {
			<-released
		}
		if findTicket(fmt.Sprint(r.Header)) != "" {
			t.Errorf("the origin received %v, want no ticket", r.Header)
		}
		w.Header().Set("Cache-Control", "max-age=600")
		w.Header().Set("Vary", "Cookie")
		fmt.Fprint(w, "<!doctype html><title>arrived</title>")
	}))
	t.Cleanup(func() { o.release(); server.Close() })
	for _, n := range o.nodes {
		const settings = "{tickets: true, concurrency: 1, queue: 1, queue_timeout: 5m, header_timeout: 5m, endpoints: [{address: '%s'}], shield:"
		n.editConfig(t, "{shield:", fmt.Sprintf(settings, server.Listener.Addr()))
	}
	for _, n := range o.nodes {
		n.awaitOutput(t, "configuration reloaded")
	}
	o.send(0, 2, "GET /hold", "")
	eventually(t, "the slot is taken", func() bool { return o.fetches.get("/hold").Load() == 1 })
	return o
}

// send starts a request from 127.0.0.address. The result waits for the response.
func (o *fullOrigin) send(node int, address byte, request, cookie string) func() fullResponse {
	method, path, _ := strings.Cut(request, " ")
	req := must(http.NewRequestWithContext(o.t.Context(), method, "http://"+o.nodes[node%len(o.nodes)].http+path, nil))
	if req.Host = "a.test"; cookie != "" {
		req.Header.Set("Cookie", cookie)
	}
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, address)}}
	c := client{Client: &http.Client{Timeout: 4 * waitTimeout, Transport: &http.Transport{DialContext: dialer.DialContext, DisableKeepAlives: true}}}
	result := sync.OnceValues(func() (fullResponse, error) { return c.tryDo(req) })
	go result()
	return func() fullResponse {
		resp, err := result()
		noError(o.t, err)
		return resp
	}
}

func (o *fullOrigin) awaitMetric(series string, want int) {
	o.t.Helper()
	eventually(o.t, fmt.Sprint(series, " is ", want), func() bool { return o.sumMetric(o.t, series) == want })
}

// wantRefusal returns the ticket of a refusal, if it has one.
func (o *fullOrigin) wantRefusal(got fullResponse) string {
	o.t.Helper()
	if h := got.Header; got.StatusCode != 503 || !strings.Contains(got.body, "the origin is busy") || h.Get("Retry-After") != "1" ||
		h.Get("Cache-Control") != "no-store" || (h.Get("Refresh") != "") != (got.Request.Method == "GET") {
		o.t.Fatalf("%s: got %q, %v; want a 503, with Refresh only for GET", got.Request.Method, got.body, h)
	}
	return setCookiePair(got.Response)
}

func TestTickets(t *testing.T) {
	t.Run("one node", func(t *testing.T) { testTickets(t, startFullOrigin(t, "fra")) })
	t.Run("shield", func(t *testing.T) { testTickets(t, startFullOrigin(t, "ams", "lon", "fra")) })
}

func testTickets(t *testing.T, o *fullOrigin) {
	issued := map[string]bool{"": true}
	newTicket := func(got fullResponse) string {
		t.Helper()
		ticket := o.wantRefusal(got)
		if issued[ticket] {
			t.Fatalf("got the ticket %q, want a new one", ticket)
		}
		issued[ticket] = true
		// Tickets that different nodes issue in the same millisecond have no order.
		received := time.Now()
		eventually(t, "a later ticket is younger", func() bool { return time.Since(received) > time.Millisecond })
		return ticket
	}
	leader := o.send(0, 3, "GET /page", "")
	o.awaitMetric(`edge_origin_queue\{.*\}`, 1)
	first := newTicket(o.send(1, 4, "GET /refused", "")())
	second := newTicket(o.send(0, 5, "GET /refused", first[:len(first)-16]+strings.Repeat("0", 16))()) // forged
	third := newTicket(o.send(2, 6, "GET /refused", "")())

	collapsed := o.sumMetric(t, "edge_cache_collapsed_total")
	follower, visitorA, visitorB := o.send(0, 7, "GET /page", ""), o.send(0, 8, "GET /page", first), o.send(1, 9, "GET /page", second)
	o.awaitMetric("edge_cache_collapsed_total", collapsed+3)
	// Only a ticket displaces the shared fetch. The visitors then queue with their older tickets, and displace it in turn.
	o.wantRefusal(o.send(0, 6, "GET /refused", third)())
	newTicket(leader())
	newTicket(follower())
	newTicket(o.send(2, 10, "POST /refused", "")())
	o.awaitMetric(`edge_origin_rank_refused_total\{.*"known".*\}`, 2)
	for ticket := range issued {
		if ticket != "" && ticket != first && ticket != second && ticket != third { // it is younger than theirs
			if again := o.wantRefusal(o.send(1, 11, "GET /refused", ticket)()); again != "" {
				t.Errorf("a valid ticket was replaced by %q, want it kept", again)
			}
		}
	}
	if status := o.nodes[0].adminText(t, "/v1/status"); !strings.Contains(status, " is overloaded") {
		t.Errorf("want an overloaded origin in %s", status)
	}

	o.release()
	for _, got := range []fullResponse{visitorA(), visitorB(), o.send(0, 12, "GET /page", "")(), o.send(1, 13, "GET /page", third)()} {
		if got.StatusCode != 200 || findTicket(fmt.Sprint(got.Header)) != "" {
			t.Errorf("got %d, %v; want the page without a ticket", got.StatusCode, got.Header)
		}
	}
	o.awaitMetric(`edge_origin_rank_granted_total\{.*"ticket".*\}`, 1)
	if page, refused := o.fetches.get("/page").Load(), o.fetches.get("/refused").Load(); page != 1 || refused != 0 {
		t.Errorf("the origin got %d requests for the page and %d refused ones, want 1 and 0", page, refused)
	}
}

func TestTicketsInABrowserWithoutJavaScript(t *testing.T) {
	testlevel.RequireRelease(t)
	requireProgram(t, "chromium")
	ctx, o := startChromium(t, 3*time.Minute), startFullOrigin(t, "fra")
	p := openPage(t, ctx, &viewCluster{nodes: []*node{o.nodes[0].node}})
	p.must(chromedp.Call(ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{Value: true}))
	post := o.send(0, 3, "POST /form", "") // only a ticket ranks before it
	o.awaitMetric(`edge_origin_queue\{.*\}`, 1)
	noError(t, chromedp.Do(ctx, chromedp.Navigate("http://"+o.nodes[0].http+"/page")))
	o.wantRefusal(post())
	o.release()
	eventuallyWithin(t, time.Minute, "the browser shows the page", func() bool {
		title, err := chromedp.Run(ctx, chromedp.Title())
		return err == nil && title == "arrived"
	})

	p.must(chromedp.Call(ctx, emulation.SetScriptExecutionDisabled, emulation.SetScriptExecutionDisabledParams{}))
	p.load(0)
	p.signIn(o.nodes[0].tokens[0])
	p.openScreen("origins")
	p.awaitText("#origin-list", `new addresses without a ticket\s*0\s*0\s*1`)
}
