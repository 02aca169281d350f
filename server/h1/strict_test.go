package h1

// strict_test.go checks the engine against the table in strict.md. It sends each row's inputs to a
// recording handler, followed by a second request. That request must not be served if the row says that
// the connection is closed.

import (
	"bufio"
	"fmt"
	"io"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"edgecdn/internal/unit"
	"edgecdn/request/message"
	"edgecdn/server/gate"
)

// strictCase holds the inputs for one row of the table. In an input, "|" stands for CRLF, %h for a
// valid Host header, and %H for that header, its CRLF and the empty line.
type strictCase struct {
	row         string
	inputs      []string
	wantRequest string // the request as the handler must see it; "" skips the check
	verbatim    bool   // send the inputs without substitutions
}

const filler = "AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"

var strictCases = []strictCase{
	{row: "lower-case method", inputs: []string{"get / HTTP/1.1|%H|"}, wantRequest: "get / a.test"},
	{row: "method that is not a token", inputs: []string{"G(T / HTTP/1.1|%H|", "\x80ET / HTTP/1.1|%H|", "GE\x00T / HTTP/1.1|%H|", "GET,PUT / HTTP/1.1|%H|", ": / HTTP/1.1|%H|"}},
	{row: "whitespace before the request line", inputs: []string{" GET / HTTP/1.1|%H|", "\tGET / HTTP/1.1|%H|"}},
	{row: "tab, double space or trailing space in the request line", inputs: []string{"GET\t/ HTTP/1.1|%H|", "GET /\tHTTP/1.1|%H|", "GET  / HTTP/1.1|%H|", "GET /  HTTP/1.1|%H|", "GET / HTTP/1.1 |%H|", "GET / HTTP/1.1\t|%H|", "GET / a HTTP/1.1|%H|", "GET /\x0bHTTP/1.1|%H|"}},
	{row: "one empty line before the request", inputs: []string{"|GET / HTTP/1.1|%H|"}, wantRequest: "GET / a.test"},
	{row: "two empty lines or a bare LF before the request", inputs: []string{"||GET / HTTP/1.1|%H|", "\nGET / HTTP/1.1|%H|", "\r\rGET / HTTP/1.1|%H|"}},
	{row: "HTTP/0.9 followed by an empty line", inputs: []string{"GET /||", "GET / |%H|", "GET|%H|"}},
	{row: "HTTP/1.2, HTTP/2.0, HTTP/3.0 in the request line", inputs: []string{"GET / HTTP/1.2|%H|", "GET / HTTP/2.0|%H|", "GET / HTTP/3.0|%H|", "GET / HTTP/0.9|%H|"}},
	{row: "version that is lower-case, missing or has extra digits", inputs: []string{"GET / http/1.1|%H|", "GET / HTTP/1.10|%H|", "GET / HTTP/01.1|%H|", "GET / HTTP/1|%H|", "GET / HTTP/1.|%H|", "GET / HTTP/1.1.1|%H|", "GET / HTTP/ 1.1|%H|", "GET / HTP/1.1|%H|", "GET / HTTP/1.1x|%H|", "GET / HTTP/a.b|%H|"}},
	{row: "HTTP/2 preface (PRI)", inputs: []string{"PRI * HTTP/2.0||SM||"}},
	{row: "fragment in the target", inputs: []string{"GET /a#b HTTP/1.1|%H|", "GET http://a.test/#b HTTP/1.1|%H|"}},
	{row: "non-ASCII bytes or control characters in the target", inputs: []string{"GET /\xc3\xa4 HTTP/1.1|%H|", "GET /\x7f HTTP/1.1|%H|", "GET /\x00 HTTP/1.1|%H|", "GET /\x1b HTTP/1.1|%H|", "GET /a\rb HTTP/1.1|%H|"}},
	{row: "target that is empty or lacks the leading slash", inputs: []string{"GET  HTTP/1.1|%H|", "GET a HTTP/1.1|%H|", "GET ?a HTTP/1.1|%H|", "GET ../a HTTP/1.1|%H|"}},
	{row: "asterisk form without OPTIONS", inputs: []string{"GET * HTTP/1.1|%H|"}},
	{row: "asterisk form with OPTIONS", inputs: []string{"OPTIONS * HTTP/1.1|%H|", "OPTIONS http://a.test HTTP/1.1|%H|"}, wantRequest: "OPTIONS * a.test"},
	{row: "absolute form", inputs: []string{"GET http://b.test/c HTTP/1.1|%H|", "GET HTTP://B.test:80/c HTTP/1.1|%H|", "GET http://b.test/c HTTP/1.0||"}, wantRequest: "GET /c b.test"},
	{row: "absolute form without Host in HTTP/1.1", inputs: []string{"GET http://b.test/ HTTP/1.1||"}},
	{row: "absolute form with a malformed Host", inputs: []string{"GET http://b.test/ HTTP/1.1|Host: a b||", "GET http://b.test/ HTTP/1.1|Host: u@a||", "GET http://b.test/ HTTP/1.1|Host:||"}},
	{row: "absolute form whose scheme differs from the connection's", inputs: []string{"GET https://a.test/ HTTP/1.1|%H|"}},
	{row: "absolute form with an unknown scheme", inputs: []string{"GET ftp://a.test/ HTTP/1.1|%H|", "GET http:/a HTTP/1.1|%H|", "GET http:///a HTTP/1.1|%H|"}},
	{row: "authority form without CONNECT", inputs: []string{"GET a.test:80 HTTP/1.1|%H|"}},
	{row: "CONNECT", inputs: []string{"CONNECT a.test:443 HTTP/1.1|%H|", "CONNECT /a HTTP/1.1|%H|"}},
	{row: "TRACE", inputs: []string{"TRACE / HTTP/1.1|%H|", "TRACE / HTTP/1.1|Max-Forwards: 0|%H|"}},
	{row: "OPTIONS with Max-Forwards: 0", inputs: []string{"OPTIONS / HTTP/1.1|Max-Forwards: 0|%H|", "OPTIONS * HTTP/1.1|Max-Forwards: 00|%H|"}},
	{row: "OPTIONS with Max-Forwards above 0", inputs: []string{"OPTIONS / HTTP/1.1|Max-Forwards: 3|%H|", "OPTIONS / HTTP/1.1|Max-Forwards: 3|%H|"}, wantRequest: "OPTIONS / a.test max-forwards=3"},
	{row: "request line too long", inputs: []string{"GET /" + strings.Repeat(filler, 40) + " HTTP/1.1|%H|", strings.Repeat(filler, 40)}},
	{row: "header too long", inputs: []string{"GET / HTTP/1.1|a: " + strings.Repeat(filler, 40) + "|%H|", "GET / HTTP/1.1|" + strings.Repeat("a: "+filler+"|", 40) + "%H|"}},
	{row: "field name of 128 kB", inputs: []string{"GET / HTTP/1.1|" + strings.Repeat(filler, 2048) + ": b|%H|"}},
	{row: "5,000 fields", inputs: []string{"GET / HTTP/1.1|" + strings.Repeat("a:b|", 5000) + "%H|", "GET / HTTP/1.1|" + strings.Repeat("a:|", 100) + "%H|"}},
	{row: "bare LF at the end of a line", verbatim: true, inputs: []string{"GET / HTTP/1.1\nHost: a.test\r\n\r\n", "GET / HTTP/1.1\r\nHost: a.test\n\r\n", "GET / HTTP/1.1\r\nHost: a.test\r\n\n", "GET / HTTP/1.1\nHost: a.test\n\n", "GET / HTTP/1.1\r\nA: b\nContent-Length: 5\r\nHost: a.test\r\n\r\n"}},
	{row: "bare CR", verbatim: true, inputs: []string{"GET / HTTP/1.1\r\nHost: a.test\r\nA: b\rc\r\n\r\n", "GET / HTTP/1.1\rHost: a.test\r\n\r\n", "GET / HTTP/1.1\r\nHost: a.test\r\r\n\r\n", "GET / HTTP/1.1\r\nA\r: b\r\nHost: a.test\r\n\r\n", "GET / HTTP/1.1\r\nHost: a.test\r\n\rA: b\r\n\r\n"}},
	{row: "NUL or other control characters in a field value", inputs: []string{"GET / HTTP/1.1|A: b\x00c|%H|", "GET / HTTP/1.1|A: \x01|%H|", "GET / HTTP/1.1|A: b\x7f|%H|", "GET / HTTP/1.1|A: b\x1fc|%H|", "GET / HTTP/1.1|A: \x0bb|%H|", "GET / HTTP/1.1|A: " + filler + "\x08" + filler + "|%H|"}},
	{row: "tabs and non-ASCII bytes in a field value", inputs: []string{"GET / HTTP/1.1|A: \tb\t\xc3\xa4 c \t|%H|"}, wantRequest: "GET / a.test a=b\t\xc3\xa4 c"},
	{row: "line folding", inputs: []string{"GET / HTTP/1.1|%h|A: b| c||", "GET / HTTP/1.1|%h|A: b|\tc||", "GET / HTTP/1.1|Transfer-Encoding:| chunked|%H|"}},
	{row: "whitespace before the first field", inputs: []string{"GET / HTTP/1.1| A: b|%H|", "GET / HTTP/1.1|\tHost: b.test|%H|", "GET / HTTP/1.1| |%H|"}},
	{row: "whitespace before the colon", inputs: []string{"GET / HTTP/1.1|A : b|%H|", "GET / HTTP/1.1|Content-Length\t: 3|%H|", "GET / HTTP/1.1|Host : a.test||", "POST / HTTP/1.1|Transfer-Encoding : chunked|%H0||"}},
	{row: "field line without a colon", inputs: []string{"GET / HTTP/1.1|Abc|%H|", "GET / HTTP/1.1|%h|A||"}},
	{row: "field name that is empty or not a token", inputs: []string{"GET / HTTP/1.1|: b|%H|", "GET / HTTP/1.1|A(: b|%H|", "GET / HTTP/1.1|\xc3\xa4: b|%H|", "GET / HTTP/1.1|A\x00: b|%H|", "GET / HTTP/1.1|A/b: c|%H|", "GET / HTTP/1.1|\"A\": c|%H|"}},
	{row: "Host missing in HTTP/1.1", inputs: []string{"GET / HTTP/1.1||", "GET / HTTP/1.1|A: b||"}},
	{row: "Host missing in HTTP/1.0", inputs: []string{"GET / HTTP/1.0||"}},
	{row: "Host twice, even if equal", inputs: []string{"GET / HTTP/1.1|Host: b.test|%H|", "GET / HTTP/1.1|Host: a.test|%H|", "GET / HTTP/1.0|Host: a.test|%H|"}},
	{row: "Host empty, with userinfo, path, list, escape, space or bad port", inputs: requestsWithHosts("", "u@a.test", "a.test/b", "a.test,b.test", "a%2etest", "a b", "a.test:x", "a.test:65536", "a.test:-1", "::1", "[::1", "a..test", "a.test#b", "http://a.test", "a.test:80:80", "\xc3\xa4.test")},
	{row: "both Content-Length and Transfer-Encoding", inputs: []string{"POST / HTTP/1.1|Content-Length: 3|Transfer-Encoding: chunked|%H0||", "POST / HTTP/1.1|Transfer-Encoding: chunked|Content-Length: 0|%H0||"}},
	{row: "Content-Length twice, even if equal", inputs: []string{"POST / HTTP/1.1|Content-Length: 3|Content-Length: 4|%Habc", "POST / HTTP/1.1|Content-Length: 3|Content-Length: 3|%Habc"}},
	{row: "Content-Length that is a list", inputs: requestsWithContentLengths("3, 3", "3,4", "3,", ",3", "3;3")},
	{row: "Content-Length empty, signed, hexadecimal, with a space, or huge", inputs: requestsWithContentLengths("", "+3", "-3", "-0", "0x3", "3 3", "3.0", "3e0", "1_0", "three", "9223372036854775808", "18446744073709551619", strings.Repeat("0", 40)+"3", "\xd9\xa3")},
	{row: "Content-Length with leading zeros", inputs: requestsWithContentLengths("003"), wantRequest: "POST / a.test content-length=003 body=abc"},
	{row: "Transfer-Encoding in HTTP/1.0", inputs: []string{"POST / HTTP/1.0|Transfer-Encoding: chunked|Connection: keep-alive|%H0||"}},
	{row: "Transfer-Encoding that does not end in chunked", inputs: requestsWithTransferEncodings("chunked, gzip", "chunked, identity", "chunked|Transfer-Encoding: gzip")},
	{row: "Transfer-Encoding with chunked twice", inputs: requestsWithTransferEncodings("chunked, chunked", "chunked|Transfer-Encoding: chunked", "chunked, gzip, chunked")},
	{row: "Transfer-Encoding with unknown codings", inputs: requestsWithTransferEncodings("gzip, chunked", "identity", "xchunked", "chunkedx", "gzip", "gzip|Transfer-Encoding: chunked", "deflate, gzip, chunked", "compress")},
	{row: "Transfer-Encoding empty, with parameters or empty members", inputs: requestsWithTransferEncodings("", "chunked;q=1", "chunked,", ",chunked", "chunked ; a", "\"chunked\"", "chunked foo")},
	{row: "Transfer-Encoding in upper or mixed case, or with surrounding whitespace", inputs: requestsWithTransferEncodings("CHUNKED", "Chunked", "\t chunked \t"), wantRequest: "POST / a.test body="},
	{row: "Transfer-Encoding with control characters", inputs: requestsWithTransferEncodings("\x0bchunked", "chunked\x0c", "chun\x00ked", "\rchunked")},
	{row: "GET with a body", inputs: []string{"GET / HTTP/1.1|Content-Length: 3|%Habc", "GET / HTTP/1.1|Content-Length: 3|%Habc"}, wantRequest: "GET / a.test content-length=3 body=abc"},
	{row: "chunk size empty, signed, not hexadecimal, or with 0x or a space", inputs: requestsWithChunkedBodies("|", "+3|abc|0||", "-3|abc|0||", "0x3|abc|0||", " 3|abc|0||", "3 |abc|0||", "3\t|abc|0||", "3g|abc|0||", "g|", ";a=b|", "\xc2\xb2|ab|0||", "3\x00|abc|0||")},
	{row: "chunk size of more than 15 digits", inputs: requestsWithChunkedBodies("0000000000000003|abc|0||", "ffffffffffffffff|abc|0||", "10000000000000003|abc|0||", "8000000000000000|abc|0||")},
	{row: "chunk whose length differs from its size", inputs: requestsWithChunkedBodies("3|abcd|0||", "3|abc0||", "3|abcX|0||", "2|abc|0||", "3|abc\rX0||")},
	{row: "chunk lines that end in a bare LF", inputs: requestsWithChunkedBodies("3\nabc|0||", "3|abc\n0||", "3|abc|0\n|", "3|abc|0|\n", "3;a\nabc|0||", "3\rabc|0||", "3|abc\r0||")},
	{row: "chunk extensions", inputs: requestsWithChunkedBodies("3;a=b|abc|0||", "3;a|abc|0;b=\"c;\\\"d\"||", "3 ; a = b ;c=d|abc|0||", "3;;|abc|0||")[:3], wantRequest: "POST / a.test body=abc"},
	{row: "malformed chunk extensions", inputs: requestsWithChunkedBodies("3;|abc|0||", "3;=|abc|0||", "3;a=|abc|0||", "3;a=\"b|abc|0||", "3;a b|abc|0||", "3;a=b c|abc|0||", "3;\x00|abc|0||", "3;a=\"\x01\"|abc|0||", "3;;|abc|0||")},
	{row: "chunk extensions of more than 4 kB in a message", inputs: requestsWithChunkedBodies("3;"+strings.Repeat("a", 5000)+"|abc|0||", strings.Repeat("1;"+strings.Repeat("a", 400)+"|x|", 20)+"0||")},
	{row: "trailers", inputs: []string{"POST / HTTP/1.1|Transfer-Encoding: chunked|Trailer: X-Sum|%H3|abc|0|X-Sum: 1||"}, wantRequest: "POST / a.test trailer=X-Sum body=abc X-Sum:1"},
	{row: "trailers that control framing, routing or processing", inputs: requestsWithChunkedBodies("3|abc|0|Content-Length: 5|X-Sum: 1|Transfer-Encoding: chunked|Host: b.test|Authorization: x|Content-Type: a/b||"), wantRequest: "POST / a.test body=abc X-Sum:1"},
	{row: "malformed or oversized trailers", inputs: requestsWithChunkedBodies("0| a: b||", "0|a: b| c||", "0|a b||", "0|a: \x00||", "0|Content-Length: x||", "0|a:b\n|", "0|"+strings.Repeat("a: "+filler+"|", 40)+"|", "0|"+strings.Repeat("a:|", 100)+"|")},
	{row: "truncated body", inputs: []string{"POST / HTTP/1.1|Content-Length: 300|%Habc", "POST / HTTP/1.1|Transfer-Encoding: chunked|%Hff|abc"}},
	{row: "Expect other than 100-continue", inputs: []string{"POST / HTTP/1.1|Expect: 200-ok|Content-Length: 3|%Habc", "GET / HTTP/1.1|Expect: 100-continue, x|%H|", "GET / HTTP/1.1|Expect:|%H|", "GET / HTTP/1.1|Expect: 100-continue|Expect: y|%H|"}},
	{row: "Expect in HTTP/1.0", inputs: []string{"POST / HTTP/1.0|Expect: 100-continue|Content-Length: 3|%Habc", "POST / HTTP/1.0|Expect: x|Content-Length: 3|%Habc"}},
	{row: "Upgrade to h2c", inputs: []string{"GET / HTTP/1.1|Connection: Upgrade, HTTP2-Settings|Upgrade: h2c|HTTP2-Settings: AAMAAABkAAQAoAAAAAIAAAAA|%H|", "GET / HTTP/1.1|Connection: Upgrade, HTTP2-Settings|Upgrade: websocket, h2c|%H|"}, wantRequest: "GET / a.test connection=Upgrade, HTTP2-Settings"},
	{row: "Upgrade in HTTP/1.0", inputs: []string{"GET / HTTP/1.0|Connection: Upgrade|Upgrade: websocket|%H|"}, wantRequest: "GET / a.test connection=Upgrade"},
	{row: "TLS handshake on a plain HTTP port", verbatim: true, inputs: []string{"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"}},
	{row: "Early-Data: 1 on a request that is not an inline hit", inputs: []string{"GET / HTTP/1.1|Early-Data: 1|%H|"}},
}

func requestsWithHosts(values ...string) (inputs []string) {
	for _, v := range values {
		inputs = append(inputs, "GET / HTTP/1.1|Host: "+v+"||")
	}
	return inputs
}

func requestsWithContentLengths(values ...string) (inputs []string) {
	for _, v := range values {
		inputs = append(inputs, "POST / HTTP/1.1|Content-Length: "+v+"|%Habc")
	}
	return inputs
}

func requestsWithTransferEncodings(values ...string) (inputs []string) {
	for _, v := range values {
		inputs = append(inputs, "POST / HTTP/1.1|Transfer-Encoding: "+v+"|%H0||")
	}
	return inputs
}

func requestsWithChunkedBodies(bodies ...string) (inputs []string) {
	for _, b := range bodies {
		inputs = append(inputs, "POST / HTTP/1.1|Transfer-Encoding: chunked|%H"+b)
	}
	return inputs
}

func (c *strictCase) expandInput(input string) string {
	if c.verbatim {
		return input
	}
	return strings.NewReplacer("|", "\r\n", "%H", "Host: a.test\r\n\r\n", "%h", "Host: a.test").Replace(input)
}

// verdict is the expected outcome of a row in strict.md.
type verdict struct {
	reachesHandler, bodyReadFails bool
	status                        int
	connStaysOpen                 bool
}

var tableRow = regexp.MustCompile(`(?m)^\| ([^|]+) \| ([^|]+) \| ([^|]*) \| ([^|]*) \|$`)

func verdicts(t *testing.T) map[string]verdict {
	t.Helper()
	text, err := os.ReadFile("strict.md")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]verdict{}
	for _, m := range tableRow.FindAllStringSubmatch(string(text), -1) {
		v := verdict{reachesHandler: strings.HasPrefix(m[2], "passed"), bodyReadFails: strings.HasPrefix(m[2], "aborted"), connStaysOpen: strings.Contains(m[2], "stays open")}
		if status, err := strconv.Atoi(strings.TrimRight(strings.Fields(m[2])[0], ",:")); err == nil {
			v.status = status
		}
		if m[1] != "case" && !v.reachesHandler && !v.bodyReadFails && v.status == 0 {
			t.Errorf("row %q: %q is no verdict", m[1], m[2])
		}
		all[m[1]] = v
	}
	delete(all, "case")
	return all
}

// recorder is a handler that records each request as a line of text.
type recorder struct {
	mu       sync.Mutex
	requests []string
}

func (o *recorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	in := message.FromContext(r.Context())
	line := in.Method + " " + in.Target + " " + in.Host
	for _, f := range in.Fields {
		line += " " + f.Name + "=" + f.Value
	}
	body, err := io.ReadAll(r.Body)
	if in.HasBody {
		line += " body=" + string(body)
	}
	for name, values := range r.Trailer {
		line += " " + name + ":" + strings.Join(values, ",")
	}
	if err != nil {
		line += " BROKEN"
	}
	o.mu.Lock()
	o.requests = append(o.requests, line)
	o.mu.Unlock()
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
	}
}

func (o *recorder) take() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	defer func() { o.requests = nil }()
	return o.requests
}

const smuggledRequest = "GET /smuggled HTTP/1.1\r\nHost: a.test\r\n\r\n"

func TestStrictRequestParsing(t *testing.T) {
	record := &recorder{}
	e := start(t, setup{handler: record.ServeHTTP, limits: gate.Limits{HeaderBytes: 2 * unit.KiB, HeaderFields: 32}})
	rows := verdicts(t)
	seen := map[string]bool{}
	for _, c := range strictCases {
		want, ok := rows[c.row]
		if !ok {
			t.Errorf("strict.md has no row %q", c.row)
			continue
		}
		seen[c.row] = true
		for i, input := range c.inputs {
			t.Run(fmt.Sprintf("%s/%d", c.row, i), func(t *testing.T) {
				e.t = t
				c.check(t, e, record, want, c.expandInput(input))
			})
		}
	}
	e.t = t
	for row := range rows {
		if !seen[row] {
			t.Errorf("row %q of strict.md is not tested", row)
		}
	}
	for name, counted := range map[string]uint64{
		"LinesTooLong": e.stats.LinesTooLong.Load(), "BodiesMalformed": e.stats.BodiesMalformed.Load(), "TrailersDropped": e.stats.TrailersDropped.Load(),
		"ExpectationsFailed": e.stats.ExpectationsFailed.Load(), "TLSInClear": e.stats.TLSInClear.Load(),
		"Malformed": e.gate.Stats().Malformed.Load(), "HeadersRefused": e.gate.Stats().HeadersRefused.Load(),
	} {
		if counted == 0 {
			t.Errorf("%s is 0", name)
		}
	}
}

func (c *strictCase) check(t *testing.T, e *testServer, record *recorder, want verdict, input string) {
	client := e.dial()
	defer client.Close()
	go func() { // the engine may respond and close before it has read everything
		_, _ = io.WriteString(client, input+smuggledRequest)
		_ = client.Conn.(interface{ CloseWrite() error }).CloseWrite()
	}()
	statuses := readStatuses(t, client.r)
	handled := record.take()
	switch {
	case want.reachesHandler:
		if len(statuses) == 0 || statuses[0] != 200 || len(handled) == 0 || c.wantRequest != "" && handled[0] != c.wantRequest {
			t.Fatalf("%q: answered %v, passed %q, want %q", input, statuses, handled, c.wantRequest)
		}
		http10 := strings.Contains(input, "HTTP/1.0")
		if !http10 && (len(handled) != 2 || !strings.HasPrefix(handled[1], "GET /smuggled ")) || http10 && len(handled) != 1 {
			t.Fatalf("%q: passed %q", input, handled)
		}
	case want.bodyReadFails:
		if len(handled) != 1 || !strings.HasSuffix(handled[0], " BROKEN") || !slices.Equal(statuses, []int{400}) {
			t.Fatalf("%q: answered %v, passed %q, want one that is aborted", input, statuses, handled)
		}
	case want.connStaysOpen:
		if len(statuses) != 2 || statuses[0] != want.status || statuses[1] != 200 || len(handled) != 1 || !strings.HasPrefix(handled[0], "GET /smuggled ") {
			t.Fatalf("%q: answered %v, passed %q, want %d and an open connection", input, statuses, handled, want.status)
		}
	default:
		if !slices.Equal(statuses, []int{want.status}) || len(handled) > 0 {
			t.Fatalf("%q: answered %v, passed %q, want %d alone", input, statuses, handled, want.status)
		}
	}
}

// readStatuses reads responses until the connection is closed, and returns their status codes. A reset
// fails the test.
func readStatuses(t *testing.T, r *bufio.Reader) (statuses []int) {
	t.Helper()
	for {
		if _, err := r.Peek(1); err == io.EOF {
			return statuses
		} else if err != nil {
			t.Fatalf("after %v: %v", statuses, err)
		}
		resp, err := http.ReadResponse(r, nil)
		if err != nil {
			t.Fatalf("after %v: %v", statuses, err)
		}
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			t.Fatalf("body of %d: %v", resp.StatusCode, err)
		}
		if resp.StatusCode >= 400 && resp.StatusCode != 405 && resp.StatusCode != 421 && resp.StatusCode != 425 && !resp.Close {
			t.Errorf("%d does not say that the connection is closed", resp.StatusCode)
		}
		statuses = append(statuses, resp.StatusCode)
	}
}
