package e2e

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

func TestCancelledWatchesKeepTheirConnection(t *testing.T) {
	full(t)
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	n := longLivedConfig{origin: "protocol: h2"}.start(t, o.URL)
	for i, protocol := range []string{"h2", "h3"} {
		c := newClient(t, n, protocol)
		watch := func() *http.Response {
			req := must(http.NewRequestWithContext(t.Context(), "GET", c.baseURL+"/events", nil))
			req.Header.Set("Accept", "text/event-stream")
			resp, err := c.Transport.RoundTrip(req)
			noError(t, err)
			return resp
		}
		kept := watch()
		for range 800 {
			watch().Body.Close()
		}
		o.publish(t, i)
		(&duplexStream{Reader: bufio.NewReader(kept.Body), resp: kept}).wantEvents(t, i)
		kept.Body.Close()
	}
}

// readRawHeader returns an HTTP/1.1 header as it was sent.
func readRawHeader(r *bufio.Reader) (header string) {
	for {
		line, err := r.ReadString('\n')
		if header += line; err != nil || line == "\r\n" {
			return header
		}
	}
}

// startUpgradingOrigin starts an origin that upgrades to the first protocol offered, or to the one in
// X-Switch. It then sends the request's header back, and echoes all further bytes.
func startUpgradingOrigin(t *testing.T) (url string) {
	ln := must(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { ln.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		r := bufio.NewReader(c)
		header := readRawHeader(r)
		_, protocol, offered := strings.Cut(header, "\r\nUpgrade: ")
		if !offered {
			io.WriteString(c, "HTTP/1.1 200 OK\r\nConnection: close\r\nCache-Control: max-age=600\r\nContent-Length: 0\r\n\r\n")
			return
		}
		if _, forced, ok := strings.Cut(header, "\r\nX-Switch: "); ok {
			protocol = forced
		}
		protocol = protocol[:strings.IndexAny(protocol, ",\r")]
		io.WriteString(c, "HTTP/1.1 101 \r\nConnection: Upgrade\r\nUpgrade: "+protocol+"\r\nSec-WebSocket-Accept: x\r\n\r\n"+header)
		io.Copy(c, r)
	}
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go serve(c)
		}
	}()
	return "http://" + ln.Addr().String()
}

// offerUpgrade sends a request such as "GET /" with the given header lines.
func offerUpgrade(t *testing.T, n *node, request string, lines ...string) (*net.TCPConn, *bufio.Reader) {
	c := must(net.Dial("tcp", n.http)).(*net.TCPConn)
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(waitTimeout))
	io.WriteString(c, request+" HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\n"+strings.Join(lines, "\r\n")+"\r\n\r\n")
	return c, bufio.NewReader(c)
}

func TestWebSocketHeaderSpelling(t *testing.T) {
	t.Parallel()
	n := longLivedConfig{}.start(t, startUpgradingOrigin(t))
	_, r := offerUpgrade(t, n, "GET /", "Upgrade: websocket", "Sec-WebSocket-Key: x", "sec-websocket-protocol: x")
	both := readRawHeader(r) + readRawHeader(r)
	for _, name := range []string{"Accept", "Key", "Protocol"} {
		if !strings.Contains(both, "Sec-WebSocket-"+name) {
			t.Errorf("Sec-WebSocket-%s is missing:\n%s", name, both)
		}
	}
}

func TestUpgradeProtocols(t *testing.T) {
	t.Parallel()
	n := longLivedConfig{host: "upgrade: [SPDY/3.1], routes: [{path: /derp, upgrade: [DERP]}, {path: /none, upgrade: []}, " +
		"{path: /denied, access: {allow: [192.0.2.1]}}, {path: /inherited, body_bytes: 1KiB}], " +
		"rules: [{when: {path: [/exec], headers: [Upgrade]}, access: {allow: [192.0.2.1]}}, " +
		"{when: {path: [/closed], headers: [Upgrade=SPDY*]}, respond: {status: 403}}, {when: {headers: [Upgrade=tcp]}, upgrade: [tcp]}]"}.start(t, startUpgradingOrigin(t))
	for _, c := range []struct{ request, offer, status, forwarded string }{
		{"GET /", "h2c", "200", ""},
		{"GET /", "DERP", "200", ""},
		{"GET /", "h2c, spdy/3.1", "101", "spdy/3.1"}, // although the 200 is stored by now
		{"POST /inherited", "SPDY/3.1\r\nContent-Length: 0", "101", "SPDY/3.1"},
		{"GET /derp", "DERP\r\nUpgrade: h2c", "101", "DERP"},
		{"GET /derp", "DERP\r\nX-Switch: h2c", "502", ""},
		{"GET /none", "SPDY/3.1", "200", ""},
		{"GET /denied", "SPDY/3.1", "403", ""},
		{"GET /exec", "SPDY/3.1", "403", ""},
		{"GET /exec", "h2c", "200", ""},
		{"GET /closed", "h2c, SPDY/3.1", "403", ""},
		{"GET /closed", "spdy/3.1", "403", ""},
		{"GET /", "h2c, tcp", "101", "tcp"},
	} {
		conn, r := offerUpgrade(t, n, c.request, "Upgrade: "+c.offer)
		if header := readRawHeader(r); !strings.HasPrefix(header, "HTTP/1.1 "+c.status) {
			t.Fatalf("%q: %s", c, header)
		}
		if c.forwarded == "" {
			continue
		}
		if seen := readRawHeader(r); !strings.Contains(seen, "Upgrade: "+c.forwarded+"\r\n") || strings.Contains(seen, "h2c") {
			t.Errorf("%q: the origin received %s", c, seen)
		}
		awaitMetric(t, n, 1, "edge_lasting", `kind="tunnel"`)
		io.WriteString(conn, "\x88\xffany bytes")
		conn.CloseWrite()
		if got, err := io.ReadAll(r); string(got) != "\x88\xffany bytes" || err != nil {
			t.Errorf("%q: echo %q, %v", c, got, err)
		}
	}
}

func TestCheckRefusesUpgradeAndAffinityMistakes(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, `server: {http: ["127.0.0.1:8080"]}
origins:
  a: {url: "http://127.0.0.1:1", affinity: {cookie: pin}, health: {port: 81}}
  b: {url: "http://127.0.0.1:1", affinity: {cookie: pin}}
  c: {url: "http://127.0.0.1:1", affinity: {cookie: "a;b"}}
  d: {url: "http://127.0.0.1:1", affinity: {cookie: c, header: h}}
  e: {url: "http://127.0.0.1:1", affinity: {cookie: JSESSIONID}}
hosts: [{names: ["*"], origin: a, upgrade: [H2C, HTTP/2.0, "tcp, h2c", "*"]}]
`)
	out, errs, code := run(t, filepath.Join(binDir, "edge"), "check", "--config", file)
	for _, key := range []string{"a.health.port", "b.affinity.cookie", "c.affinity.cookie", "d.affinity", "e.affinity.cookie", "upgrade[0]", "upgrade[1]", "upgrade[2]", "upgrade[3]"} {
		if code == 0 || !strings.Contains(out+errs, key) {
			t.Fatalf("%s is accepted:\n%s%s", key, out, errs)
		}
	}
}

// serveDelayedBody sends a header with the query as its Content-Type, and the body two seconds later.
func serveDelayedBody(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", r.URL.RawQuery)
	w.(http.Flusher).Flush()
	<-time.After(2 * time.Second)
	io.WriteString(w, "late")
}

func TestQuietMessageStreams(t *testing.T) {
	t.Parallel()
	o := startLongLivedOrigin(t, true)
	o.HandleFunc("/quiet", serveDelayedBody)
	o.HandleFunc("/hung", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "max-age=600")
		serveDelayedBody(w, r)
		<-r.Context().Done()
	})
	var all sync.WaitGroup
	var nodes []*node
	for _, protocol := range []string{"http/1.1", "h2"} {
		n := longLivedConfig{origin: "stall_timeout: 500ms, protocol: " + protocol}.start(t, o.URL)
		c := newClient(t, n, "h2")
		nodes = append(nodes, n)
		for _, request := range []string{
			"POST /quiet?application/connect+proto", "POST /quiet?application/grpc-web-text", "GET /quiet?application/x-ndjson;charset=utf-8",
			"POST /hung?application/json", "GET /hung?application/x-ndjson", // the first is not a stream; the second is being stored
		} {
			method, target, _ := strings.Cut(request, " ")
			req := c.request(t, method, target, nil)
			all.Go(func() {
				if a, err := c.tryDo(req); (err == nil && a.body == "late") != strings.HasPrefix(target, "/quiet") {
					t.Errorf("%s over %s: %q, %v", request, protocol, a.body, err)
				}
			})
		}
	}
	all.Wait()
	for _, n := range nodes {
		awaitMetric(t, n, 3, "edge_lasting_opened_total", `kind="stream"`)
		awaitMetric(t, n, 2, "edge_origin_errors_total")
		awaitMetric(t, n, 0, "edge_origin_lasting")
	}
}

func TestQuietStreamWithCompressionAndReplacements(t *testing.T) {
	t.Parallel()
	o, gotHeader := startLongLivedOrigin(t, true), make(chan struct{})
	o.HandleFunc("/watch", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", r.URL.RawQuery)
		w.(http.Flusher).Flush()
		select {
		case <-gotHeader:
			serveDelayedBody(w, r)
		case <-r.Context().Done():
		}
	})
	c := newClient(t, longLivedConfig{
		origin: "stall_timeout: 500ms",
		host:   "cache: {compress: {passing: true}}, replace: {texts: {late: later}, types: [application/stream+json]}",
	}.start(t, o.URL), "h2")
	req := c.request(t, "GET", "/watch?application/stream+json", nil)
	req.Header.Set("Accept-Encoding", "gzip")
	resp, err := c.Do(req)
	noError(t, err)
	defer resp.Body.Close()
	close(gotHeader)
	packed, err := io.ReadAll(resp.Body)
	if body, _ := decodeContent("gzip", string(packed)); body != "later" || err != nil || resp.Header.Get("Content-Encoding") != "gzip" {
		t.Errorf("%q, %v, %v", body, err, resp.Header)
	}
}
