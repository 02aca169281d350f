package e2e

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"edgecdn/internal/testlevel"
)

// sessionEndpoints are two endpoints that respond with their number and the cookies received.
type sessionEndpoints struct {
	servers [2]*httptest.Server
	fetches counterMap // by target
}

func startSessionEndpoints(t *testing.T) *sessionEndpoints {
	e := new(sessionEndpoints)
	for i := range e.servers {
		e.servers[i] = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			e.fetches.get(r.RequestURI).Add(1)
			w.Header().Set("Cache-Control", "no-store")
			switch r.URL.Path {
			case "/socket":
				gorillaEcho(w, r)
				return
			case "/quiet":
				serveDelayedBody(w, r)
				return
			case "/public":
				w.Header().Set("Cache-Control", "max-age=600")
				w.Header().Set("Vary", "Cookie")
			}
			if r.URL.Query().Has("slow") { // so that requests collapse
				<-time.After(100 * time.Millisecond)
			}
			fmt.Fprint(w, i, r.Header.Get("Cookie"))
		}))
		t.Cleanup(e.servers[i].Close)
	}
	return e
}

func (e *sessionEndpoints) settings(affinity string) string {
	return fmt.Sprintf("policy: round-robin, affinity: {%s}, endpoints: [{address: '%s'}, {address: '%s'}]",
		affinity, e.servers[0].Listener.Addr(), e.servers[1].Listener.Addr())
}

// setCookiePair returns the name=value part of a response's Set-Cookie header.
func setCookiePair(resp *http.Response) string {
	pair, _, _ := strings.Cut(resp.Header.Get("Set-Cookie"), ";")
	return pair
}

func TestAffinityByCookie(t *testing.T) {
	t.Parallel()
	e := startSessionEndpoints(t)
	n := longLivedConfig{origin: e.settings("cookie: pin"), host: "cache: {strip_set_cookie: true}"}.start(t, "http://app.test")
	pins := map[string]string{}
	for _, protocol := range protocols {
		c := newClient(t, n, protocol)
		for range 2 {
			first := c.get(t, "/", "Cookie", "pin=unknown")
			if set := first.Cookies(); len(set) != 1 || !set[0].HttpOnly || set[0].Secure != strings.HasPrefix(c.baseURL, "https") {
				t.Fatalf("%s: %v", protocol, first.Header)
			}
			pins[first.body] = setCookiePair(first.Response)
			for _, method := range []string{"GET", "GET", "POST", "POST"} {
				req := c.request(t, method, "/"+rand.Text(), nil)
				req.Header.Set("Cookie", "a=1; "+pins[first.body]+"; b=2")
				if a := c.do(t, req); a.body != first.body+"a=1; b=2" || setCookiePair(a.Response) != "" {
					t.Errorf("%s %s after %q: %q, %v", protocol, method, first.body, a.body, a.Header)
				}
			}
		}
		socket := openWebSocket(t, n, protocol, "/socket")
		if got := setCookiePair(socket.resp); got == "" || got != pins["0"] && got != pins["1"] {
			t.Errorf("%s: a WebSocket got the cookie %q", protocol, got)
		}
		socket.close()
	}
	e.servers[0].Close()
	if a := newClient(t, n, "h1").get(t, "/", "Cookie", pins["0"]); a.body != "1" || setCookiePair(a.Response) != pins["1"] {
		t.Errorf("after its endpoint stopped: %q, %v", a.body, a.Header)
	}
}

func TestAffinityByHeader(t *testing.T) {
	t.Parallel()
	config := longLivedConfig{origin: startSessionEndpoints(t).settings("header: X-Session")}
	a, b := newClient(t, config.start(t, "http://app.test"), "h1"), newClient(t, config.start(t, "http://app.test"), "h2")
	seen := map[string]bool{}
	for range 40 {
		session, got := rand.Text(), ""
		for _, c := range []*client{a, a, b, b} {
			got += c.get(t, "/", "X-Session", session).body
		}
		seen[got] = true
	}
	if len(seen) != 2 || !seen["0000"] || !seen["1111"] {
		t.Errorf("endpoints of the sessions: %v", seen)
	}
	if first, second := a.get(t, "/"), a.get(t, "/"); first.body == second.body {
		t.Error("requests without the header do not follow the policy")
	}
}

func TestApplicationBehindAShield(t *testing.T) {
	t.Parallel()
	e, c := startSessionEndpoints(t), startSharing(t, "ams", "ams", "fra")
	request := func(node int, target, cookie string) *http.Request {
		req := must(http.NewRequest("GET", "http://"+c.nodes[node%3].http+target, nil))
		if req.Host = "a.test"; cookie != "" {
			req.Header.Set("Cookie", cookie)
		}
		return req
	}
	get := func(node int, target, cookie string) fullResponse {
		return must((&client{Client: c.client}).tryDo(request(node, target, cookie)))
	}
	pins := map[string]string{}
	for _, i := range []int{2, 1, 0} {
		c.nodes[i].editConfig(t, "{shield:", "{"+e.settings("cookie: pin")+", slow_start: 0s, stall_timeout: 1s, shield:")
		eventually(t, "the node has reloaded", func() bool {
			req := request(i, "/", "pin=unknown")
			req.Method = "POST"
			a := must((&client{Client: c.client}).tryDo(req))
			pins[a.body] = setCookiePair(a.Response)
			return len(a.body) == 1 && pins["0"] != "" && pins["1"] != ""
		})
	}
	check := func(node int, target, endpoint string) {
		a, cookie := get(node, target, pins[endpoint]), ""
		if endpoint == "new" {
			endpoint, cookie = a.body, pins[a.body]
		}
		if a.StatusCode != 200 || a.body != endpoint || setCookiePair(a.Response) != cookie {
			t.Errorf("%s: endpoint %q, %v; want %q and the cookie %q", target, a.body, a.Header, endpoint, cookie)
		}
	}
	var all sync.WaitGroup
	for i := range 27 {
		endpoint := []string{"new", "0", "1"}[i/3%3]
		all.Go(func() { check(i, "/"+rand.Text(), endpoint) })
		all.Go(func() { check(i, "/private?slow", endpoint) })
		all.Go(func() {
			for range 2 {
				if a := get(i, "/public?slow", pins[endpoint]); len(a.body) != 1 || setCookiePair(a.Response) != "" {
					t.Errorf("a shared response: %q, %v", a.body, a.Header)
				}
			}
		})
	}
	all.Wait()

	const quiet = "/quiet?application/x-ndjson"
	resp := must(c.client.Do(request(0, quiet, "")))
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); string(body) != "late" || err != nil || !strings.Contains(fmt.Sprint(resp.Header["Cache-Status"]), "n2") {
		t.Errorf("a quiet stream through the shield: %q, %v, %v", body, err, resp.Header)
	}
	for _, target := range []string{"/public?slow", quiet} {
		if n := e.fetches.get(target).Load(); n != 1 {
			t.Errorf("%s was fetched %d times", target, n)
		}
	}
}

func TestSocketIOPolling(t *testing.T) {
	testlevel.RequireRelease(t)
	dir, a, b := npmProject(t, "socketio"), loopbackPort(t), loopbackPort(t)
	for _, port := range []string{a, b} {
		startCommand(t, "node %s %s", filepath.Join(dir, "server.js"), port).awaitOutput(t, "listening")
	}
	settings := fmt.Sprintf("endpoints: [{address: '127.0.0.1:%s'}, {address: '127.0.0.1:%s'}], affinity: {cookie: edge_chat}", a, b)
	n := longLivedConfig{origin: settings}.start(t, "http://chat.test")
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "node", "--no-warnings", filepath.Join(dir, "clients.js"), "http://"+n.http, "1000").CombinedOutput()
	var clients map[string]int
	if err != nil || json.Unmarshal(out, &clients) != nil || clients[a]+clients[b] != 1000 || min(clients[a], clients[b]) == 0 {
		t.Fatalf("%v\n%s", err, out)
	}
	t.Logf("clients by endpoint: %v", clients)
}
