package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"edgecdn/internal/buffers"
	"edgecdn/internal/trace"
	"edgecdn/request/route"
)

func TestRelay(t *testing.T) {
	long, sum := strings.Repeat("x", 2*buffers.Size+1), http.Header{"X-Sum": {"1"}}
	strip := route.Policy{Cache: route.Cache{StripSetCookie: new(true)}}
	for _, test := range []struct {
		name            string
		policy          route.Policy
		request, result string
		reply           reply
		header          headers
		trailer         string
		aborted         bool
	}{
		{
			name:   "headers",
			reply:  reply{status: 201, body: "ok", header: headers{"connection": "x-hop", "x-hop": "1", "keep-alive": "1", "alt-svc": "h3", "surrogate-control": "max-age=1", "set-cookie": "a=1|b=2"}},
			result: "201 ok",
			header: headers{"connection": "", "x-hop": "", "keep-alive": "", "alt-svc": "", "surrogate-control": "", "set-cookie": "a=1|b=2", "via": "1.1 edge", "content-length": "2"},
		},
		{
			name: "header rules", policy: route.Policy{Response: route.Fields{Set: map[string]string{"X-Was": "{response.Server}"}, Remove: []string{"Server"}}},
			reply: reply{header: headers{"server": "app"}}, result: "200 ", header: headers{"server": "", "x-was": "app"},
		},
		{name: "strip_set_cookie", policy: strip, reply: reply{header: headers{"set-cookie": "a=1"}}, result: "200 ", header: headers{"set-cookie": ""}},
		{name: "strip_set_cookie spares a POST", policy: strip, request: "POST /a", reply: reply{header: headers{"set-cookie": "a=1"}}, result: "200 ", header: headers{"set-cookie": "a=1"}},
		{name: "HEAD", request: "HEAD /a", reply: reply{body: "ok"}, result: "200 ", header: headers{"content-length": "2"}},
		{name: "204", reply: reply{status: 204}, result: "204 ", header: headers{"content-length": ""}},
		{name: "several buffers", reply: reply{body: long, chunked: true}, result: "200 " + long, header: headers{"content-length": ""}},
		{name: "trailers", reply: reply{body: "ok", chunked: true, trailer: sum}, result: "200 ok", trailer: "1"},
		{name: "trailers need chunks over HTTP/1.1", reply: reply{body: "ok", trailer: sum}, result: "200 ok", header: headers{"content-length": ""}, trailer: "1"},
		{name: "truncated", reply: reply{body: "pa", chunked: true, trailer: sum, bodyErr: io.ErrUnexpectedEOF}, result: "200 pa", aborted: true},
		{
			name: "truncated event stream", result: "200 data: 1\n\n", aborted: true,
			reply: reply{header: headers{"content-type": "text/event-stream"}, body: "data: 1\n\n", chunked: true, bodyErr: io.ErrUnexpectedEOF},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newFixture(t, test.policy, map[string]reply{"main": test.reply}, test.request, nil)
			want(t, "aborted", f.passThrough(f.w), test.aborted)
			f.wantResponse(test.result, test.header)
			want(t, "trailer", f.w.Result().Trailer.Get("X-Sum"), test.trailer)
			want(t, "dropped clients", f.proxy.Stats().ClientsDropped.Load(), 0)
		})
	}
}

// disconnectedWriter is the ResponseWriter of a client that has gone away.
type disconnectedWriter struct{ http.ResponseWriter }

func (disconnectedWriter) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestRelayToDisconnectedClient(t *testing.T) {
	f := newFixture(t, route.Policy{}, map[string]reply{"main": {body: "ok"}}, "", nil)
	want(t, "aborted", f.passThrough(disconnectedWriter{f.w}), true)
	want(t, "dropped clients", f.proxy.Stats().ClientsDropped.Load(), 1)
}

func TestIncompleteBodyIsRecorded(t *testing.T) {
	f := newFixture(t, route.Policy{}, map[string]reply{"main": {body: "a", chunked: true, bodyErr: io.ErrUnexpectedEOF}}, "", nil)
	f.r.Trace = new(trace.Trace)
	want(t, "aborted", f.passThrough(f.w), true)
	want(t, "the error", f.r.Trace.Fetch().BodyError, "http_response_incomplete")
}
