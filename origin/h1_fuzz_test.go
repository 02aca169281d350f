package origin

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/textproto"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"
)

// scriptedConn is a connection that reads from r and discards writes.
type scriptedConn struct {
	net.Conn
	r      io.Reader
	closed bool
}

func (c *scriptedConn) Read(p []byte) (int, error)       { return c.r.Read(p) }
func (c *scriptedConn) Write(p []byte) (int, error)      { return len(p), nil }
func (c *scriptedConn) Close() error                     { c.closed = true; return nil }
func (c *scriptedConn) SetDeadline(time.Time) error      { return nil }
func (c *scriptedConn) SetReadDeadline(time.Time) error  { return nil }
func (c *scriptedConn) SetWriteDeadline(time.Time) error { return nil }

// parseResult is the outcome of parsing a response.
type parseResult struct {
	gotHeader, complete bool
	status              int
	fields              string
	body                string
	trailers            string
	reused              bool
	err                 error
}

func formatHeader(h http.Header) string {
	var lines []string
	for name, values := range h {
		if name == "Trailer" {
			continue // in a chunked response, it is moved to Response.Trailer
		}
		for _, value := range values {
			name := textproto.CanonicalMIMEHeaderKey(strings.TrimRight(name, " ")) // net/http leaves spaces before a colon
			lines = append(lines, fmt.Sprintf("%s: %q", name, value))
		}
	}
	slices.Sort(lines)
	return strings.Join(lines, "\n")
}

// parseWithClient parses a response with h1Client, reading the body in pieces of the given size.
func parseWithClient(t *testing.T, method string, response []byte, size int) (v parseResult) {
	t.Helper()
	stats := &Stats{}
	cfg := Config{}.WithDefaults()
	nc := &scriptedConn{r: bytes.NewReader(response)}
	client := newH1Client(&cfg, &url.URL{}, stats, nil)
	client.pool.add(newH1Conn(nc, "", stats))
	r, err := http.NewRequest(method, "http://client.example/", nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, fields, err := client.useConnection(message{OriginRequest: originRequest(r, "/", nil), host: "client.example"})
	if v.err = err; err == nil {
		v.gotHeader, v.status, v.fields = true, resp.StatusCode, formatHeader(fieldsToHeader(fields))
		var body bytes.Buffer
		_, v.err = io.CopyBuffer(&body, struct{ io.Reader }{resp.Body}, make([]byte, size))
		v.complete, v.body, v.trailers = v.err == nil, body.String(), formatHeader(resp.Trailer)
		if err := resp.Body.Close(); err != nil {
			t.Errorf("close: %v", err)
		}
	}
	v.reused = !nc.closed
	if n := stats.Active.Load(); n != 0 {
		t.Errorf("%d are active", n)
	}
	if open := len(client.pool.idle); (open == 1) != v.reused || client.pool.openConns != open {
		t.Errorf("closed: %v, but %d rest and %d are open", nc.closed, open, client.pool.openConns)
	}
	return v
}

// parseWithNetHTTP parses a response with net/http, skipping 1xx responses. left is the number of
// unread bytes.
func parseWithNetHTTP(method string, response []byte) (v parseResult, left int) {
	r := bufio.NewReaderSize(bytes.NewReader(response), len(response)+16)
	for {
		resp, err := http.ReadResponse(r, &http.Request{Method: method})
		if v.err = err; err != nil {
			return v, 0
		}
		if resp.StatusCode >= 100 && resp.StatusCode < 200 {
			continue
		}
		v.gotHeader, v.status, v.fields = true, resp.StatusCode, formatHeader(resp.Header)
		body, err := io.ReadAll(resp.Body)
		v.err, v.complete, v.body, v.trailers = err, err == nil, string(body), formatHeader(resp.Trailer)
		return v, r.Buffered()
	}
}

// FuzzAnswer compares h1Client with net/http: any response that h1Client accepts must parse to the same
// result in net/http. TestStricterThanNetHTTP lists the responses that only net/http accepts.
func FuzzAnswer(f *testing.F) {
	for _, text := range responseSeeds {
		f.Add("GET", []byte(text), 7)
		f.Add("HEAD", []byte(text), 512)
	}
	f.Fuzz(func(t *testing.T, method string, response []byte, size int) {
		if method != http.MethodHead {
			method = http.MethodGet
		}
		got := parseWithClient(t, method, response, min(max(size, 1), 64<<10))
		std, left := parseWithNetHTTP(method, response)
		if got.reused && left > 0 {
			t.Errorf("reused with %d bytes left", left)
		}
		if !got.gotHeader {
			return
		}
		if !std.gotHeader && strings.Contains(std.err.Error(), "bad trailer key") {
			return // h1Client ignores fields that are not allowed in trailers (RFC 9110 6.5.1)
		}
		if !std.gotHeader {
			t.Fatalf("net/http refuses what we take: %v", std.err)
		}
		if got.status != std.status || got.fields != std.fields {
			t.Fatalf("%d\n%s\nto net/http %d\n%s", got.status, got.fields, std.status, std.fields)
		}
		if !got.complete {
			return
		}
		if !std.complete || got.body != std.body {
			t.Fatalf("%q\nto net/http %v %q", got.body, std.err, std.body)
		}
		for line := range strings.SplitSeq(got.trailers, "\n") {
			if !strings.Contains(std.trailers, line) {
				t.Fatalf("trailers %q, to net/http %q", got.trailers, std.trailers)
			}
		}
	})
}

var responseSeeds = []string{
	"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc",
	"HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabcHTTP/1.1 200 OK\r\n\r\n",
	"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\nHTTP/1.1 204 No Content\r\nA: b\r\nA: c\r\n\r\n",
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nTrailer: A, Content-Length\r\n\r\n3;x=\"y\"\r\nabc\r\n01\r\nd\r\n0\r\nA: b\r\n\r\n",
	"HTTP/1.0 200 OK\r\nConnection: keep-alive\r\n\r\nto the end",
	"HTTP/1.1 304 Not Modified\r\nContent-Length: 10\r\nETag: \"x\"\r\n\r\n",
	"HTTP/1.1 200\r\nx-Y_z: \x80\t1 \r\n\r\n",
	"HTTP/1.1 200 OK\nA : b\n c\nContent-Length: 3\n\nabc",
	"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3  \r\nabc\r\n0 \r\n\r\n",
}

// TestStricterThanNetHTTP lists responses that net/http accepts and h1Client rejects.
func TestStricterThanNetHTTP(t *testing.T) {
	const head = "HTTP/1.1 200 OK\r\n"
	for name, text := range map[string]string{
		"a folded length":                   head + "Content-Length:\r\n 0\r\n\r\n",
		"a space behind Content-Length":     head + "Content-Length : 0\r\n\r\n",
		"Content-Length beside chunks":      head + "Content-Length: 3\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
		"Transfer-Encoding in HTTP/1.0":     "HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nx",
		"a status beyond 599":               "HTTP/1.1 999 OK\r\nContent-Length: 0\r\n\r\n",
		"another version":                   "HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n",
		"a malformed chunk extension":       head + "Transfer-Encoding: chunked\r\n\r\n1;=\r\nx\r\n0\r\n\r\n",
		"more than 256 fields":              head + strings.Repeat("A: b\r\n", 257) + "Content-Length: 0\r\n\r\n",
		"a control character in the reason": "HTTP/1.1 200 O\x01K\r\nContent-Length: 0\r\n\r\n",
		"a length of more than 18 digits":   head + "Content-Length: 0000000000000000003\r\n\r\nabc",
	} {
		std, _ := parseWithNetHTTP("GET", []byte(text))
		mine := parseWithClient(t, "GET", []byte(text), 512)
		if !std.complete {
			t.Errorf("%s: net/http refuses it, too: %v", name, std.err)
		}
		if mine.complete || mine.reused {
			t.Errorf("%s: taken", name)
		}
	}
}
