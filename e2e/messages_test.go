package e2e

import (
	"context"
	"fmt"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"testing"
)

// The origin's 1xx responses reach the client over every protocol, except a 103 over HTTP/1.1.
func TestInterimResponses(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		for _, status := range []string{"102", "103"} {
			var seen []string
			trace := &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
				seen = append(seen, fmt.Sprint(code, h["Link"]))
				return nil
			}}
			target := scriptedResponseTarget("early_status", status, "early", "Link:</a.css>", "early", "Link:</b.css>", "body", "late", "delay", "50ms")
			a := c.do(t, c.request(t, "GET", target, nil).WithContext(httptrace.WithClientTrace(context.Background(), trace)))
			want := status + " [</a.css> </b.css>]"
			if status == "103" && a.ProtoMajor == 1 {
				want = ""
			}
			if strings.Join(seen, " ") != want || a.StatusCode != 200 || a.body != "late" || a.Header.Get("Link") != "" {
				t.Errorf("%s: 1xx %q, then %s %q, Link %q; want %q, then the page without Link", protocol, seen, a.Status, a.body, a.Header.Get("Link"), want)
			}
		}
	}
}

// A client that sends Expect: 100-continue gets 100 (Continue) when the node is ready for the body.
func TestContinue(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	conn := dialRaw(t, n.http)
	conn.send(t, "POST /_origin/upload HTTP/1.1\r\nHost: a.test\r\nContent-Length: 5\r\nExpect: 100-continue\r\nConnection: close\r\n\r\n")
	if line := conn.readLine(t); line != "HTTP/1.1 100 Continue" {
		t.Fatalf("got %q", line)
	}
	conn.send(t, "hello")
	rest := conn.readAll(t)
	if !strings.Contains(rest, "HTTP/1.1 200 OK") || !strings.Contains(rest, `"length": 5`) {
		t.Errorf("then: %q", rest)
	}
}

// HEAD gets the same response as GET but no body: on a miss, on a hit and with a Range header.
func TestHead(t *testing.T) {
	n := startEdge(t, startOrigin(t))
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		target := scriptedResponseTarget("size", "70000", "for", protocol, "etag", `"v"`, "header", "Cache-Control:max-age=600")
		head := func(wantStatus int, cacheStatus string, fields ...string) fullResponse {
			req := c.request(t, "HEAD", target, nil)
			for i := 0; i < len(fields); i += 2 {
				req.Header.Set(fields[i], fields[i+1])
			}
			a := c.do(t, req)
			a.want(t, wantStatus, cacheStatus)
			if a.body != "" {
				t.Errorf("%s: HEAD brought %d bytes", protocol, len(a.body))
			}
			return a
		}
		if a := head(200, "edge; fwd=.*"); a.Header.Get("Content-Length") != "70000" {
			t.Errorf("%s: miss: Content-Length %q", protocol, a.Header.Get("Content-Length"))
		}
		if a := c.get(t, target); len(a.body) != 70000 {
			t.Errorf("%s: GET after HEAD: %d bytes", protocol, len(a.body))
		}
		if a := head(200, hitPattern); a.Header.Get("Content-Length") != "70000" || a.Header.Get("Etag") != `"v"` {
			t.Errorf("%s: hit: %v", protocol, a.Header)
		}
		head(304, hitPattern, "If-None-Match", `"v"`)
		// Range is ignored in a HEAD request (RFC 9110 14.2).
		if a := head(200, hitPattern, "Range", "bytes=0-9"); a.Header.Get("Content-Range") != "" {
			t.Errorf("%s: HEAD with Range: %v", protocol, a.Header)
		}
	}
}

// A request that a proxy in front of edge marked with Early-Data is served from memory or refused with
// 425 (RFC 8470 5.2), over every protocol.
func TestEarlyDataField(t *testing.T) {
	o := startOrigin(t)
	n := startEdge(t, o)
	for _, protocol := range everyProtocol {
		c := newClient(t, n, protocol)
		target := scriptedResponseTarget("body", "x", "for", protocol, "header", "Cache-Control:max-age=600")
		before := o.requestCount(t, "/_origin/respond")
		if a := c.get(t, target, "Early-Data", "1"); a.StatusCode != 425 {
			t.Errorf("%s: miss: %s", protocol, a.Status)
		}
		post := c.request(t, "POST", target, strings.NewReader("unsafe"))
		post.Header.Set("Early-Data", "1")
		if a := c.do(t, post); a.StatusCode != 425 {
			t.Errorf("%s: POST: %s", protocol, a.Status)
		}
		if got := o.requestCount(t, "/_origin/respond"); got != before {
			t.Errorf("%s: %d early requests reached the origin", protocol, got-before)
		}
		c.get(t, target).want(t, 200, missPattern)
		c.get(t, target, "Early-Data", "1").want(t, 200, hitPattern)
	}
}
