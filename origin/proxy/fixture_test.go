package proxy

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// headers maps lower-case names to values, with repeated lines joined by "|". In an expectation, ""
// means that the header is absent.
type headers map[string]string

func (h headers) fields() (fields []message.Field) {
	for name, values := range h {
		for value := range strings.SplitSeq(values, "|") {
			fields = append(fields, message.Field{name, value})
		}
	}
	message.Sort(fields)
	return fields
}

// reply is the scripted result of a request to one origin.
type reply struct {
	status  int // default 200
	header  headers
	body    string
	chunked bool
	trailer http.Header
	bodyErr error // returned after the body instead of io.EOF
	err     error // returned instead of a response
}

// fakeOrigin implements Origin with one reply per origin name.
type fakeOrigin struct {
	replies    map[string]reply
	requests   []message.OriginRequest
	openBodies int // bodies that have not been closed
}

func (o *fakeOrigin) Forward(r message.OriginRequest) (*http.Response, []message.Field, error) {
	r.Fields = slices.Clone(r.Fields)
	o.requests = append(o.requests, r)
	reply := o.replies[r.Origin]
	if reply.err != nil {
		return nil, nil, reply.err
	}
	o.openBodies++
	body := io.MultiReader(strings.NewReader(reply.body), iotest.ErrReader(cmp.Or(reply.bodyErr, io.EOF)))
	resp := &http.Response{
		StatusCode: cmp.Or(reply.status, 200), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		ContentLength: -1, Body: &fakeBody{Reader: body, origin: o}, Trailer: reply.trailer,
	}
	fields := reply.header.fields()
	if !reply.chunked {
		resp.ContentLength = int64(len(reply.body))
		fields = append(fields, message.Field{"content-length", strconv.Itoa(len(reply.body))})
	}
	return resp, fields, nil
}

// requestLog lists the requests as "ORIGIN TARGET".
func (o *fakeOrigin) requestLog() string {
	var lines []string
	for _, r := range o.requests {
		lines = append(lines, r.Origin+" "+r.Target)
	}
	return strings.Join(lines, ", ")
}

type fakeBody struct {
	io.Reader
	origin *fakeOrigin
	closed bool
}

func (b *fakeBody) Close() error {
	if !b.closed {
		b.closed = true
		b.origin.openBodies--
	}
	return nil
}

// fetchError is an error like those of package origin.
type fetchError struct {
	errorType  string
	status     int
	retryAfter time.Duration
}

func (e fetchError) Error() string             { return e.errorType }
func (e fetchError) ProxyError() (string, int) { return e.errorType, e.status }
func (e fetchError) RetryAfter() time.Duration { return e.retryAfter }

var errRefused = fetchError{errorType: "connection_refused", status: 502}

// fixture is a Proxy and one client request. The route's origin is "main"; "bucket" is read-only.
type fixture struct {
	t      *testing.T
	ctx    context.Context
	proxy  *Proxy
	origin *fakeOrigin
	r      *message.Request
	w      *httptest.ResponseRecorder
}

// newFixture prepares a request such as "GET /a". At the end of the test, all bodies must be closed.
func newFixture(t *testing.T, policy route.Policy, replies map[string]reply, request string, header headers) *fixture {
	t.Helper()
	policy.Origin = "main"
	table, err := route.NewTable([]route.Host{{Names: []string{"a.test"}, Policy: policy}})
	if err != nil {
		t.Fatal(err)
	}
	method, target, _ := strings.Cut(cmp.Or(request, "GET /a"), " ")
	r := &message.Request{
		Method: method, Scheme: "https", Authority: "A.test", Host: "a.test", Target: target, Fields: header.fields(),
		Client: netip.MustParseAddrPort("192.0.2.1:4000"), Proto: message.HTTP1, HasBody: method == "POST",
	}
	if r.Route, err = table.Match(r.Host, target); err != nil {
		t.Fatal(err)
	}
	o := &fakeOrigin{replies: replies}
	p := New(Config{Origin: o, ReadOnly: func(origin string) bool { return origin == "bucket" }})
	t.Cleanup(func() {
		p.Close()
		want(t, "open bodies", o.openBodies, 0)
	})
	return &fixture{t, t.Context(), p, o, r, httptest.NewRecorder()}
}

// passThrough forwards and relays the request as the cache does for a pass, and reports whether the
// response was aborted.
func (f *fixture) passThrough(w http.ResponseWriter) (aborted bool) {
	defer func() {
		cause := recover()
		if aborted = cause == http.ErrAbortHandler; cause != nil && !aborted {
			panic(cause)
		}
	}()
	hr := httptest.NewRequestWithContext(message.NewContext(f.ctx, f.r), f.r.Method, "/", http.NoBody)
	if hr.Body = http.NoBody; f.r.HasBody {
		hr.Body = io.NopCloser(strings.NewReader("upload"))
	}
	var x Responder
	x.Reset(f.proxy, w, hr, f.r)
	if serve, _ := f.proxy.Handler(f.r); serve != nil {
		serve(&x)
	} else if resp, err := x.Forward(); err != nil {
		x.FailFetch(err)
	} else {
		x.Relay(&resp)
	}
	return false
}

// mustPassThrough is like passThrough, but fails the test if the response is aborted.
func (f *fixture) mustPassThrough() {
	f.t.Helper()
	if f.passThrough(f.w) {
		f.t.Fatal("the response was aborted")
	}
}

// wantResponse checks the client's response. result is "STATUS BODY".
func (f *fixture) wantResponse(result string, header headers) {
	f.t.Helper()
	want(f.t, "response", strconv.Itoa(f.w.Code)+" "+f.w.Body.String(), result)
	for name, value := range header {
		want(f.t, name, strings.Join(f.w.Result().Header.Values(name), "|"), value)
	}
}

func wantFields(t *testing.T, fields []message.Field, header headers) {
	t.Helper()
	for name, value := range header {
		want(t, name, strings.Join(message.Values(fields, name), "|"), value)
	}
}

func want[T comparable](t *testing.T, what string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got %#v, want %#v", what, got, want)
	}
}

// pageFile returns the name of an HTML file with the given content.
func pageFile(t *testing.T, content string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "page.html")
	if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}
