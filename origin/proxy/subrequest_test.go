package proxy

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestSubrequest(t *testing.T) {
	for _, test := range []struct {
		name   string
		reply  reply
		result string  // the client's response; "" if the subrequest succeeds
		header headers // expected in that response, or in the returned headers
	}{
		{name: "allowed", reply: reply{status: 202, body: "unused", header: headers{"x-user": "ann"}}, header: headers{"x-user": "ann"}},
		{
			name: "redirected", reply: reply{status: 302, header: headers{"location": "/login", "cache-control": "max-age=60"}},
			result: "302 ", header: headers{"location": "/login", "cache-control": "no-store"},
		},
		{name: "denied", reply: reply{status: 403, body: "no"}, result: "403 no", header: headers{"cache-control": "no-store"}},
		{
			name: "unreachable", reply: reply{err: errRefused},
			result: "502 502 Bad Gateway: the origin is unreachable or sent an invalid response\n", header: headers{"proxy-status": "edge; error=connection_refused"},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newFixture(t, route.Policy{}, map[string]reply{"main": test.reply}, "POST /a", headers{"cookie": "id=1", "x-real-ip": "10.0.0.1"})
			fields, ok := f.proxy.Subrequest(f.ctx, f.w, f.r, "/auth", func(fields []message.Field) []message.Field {
				return append(fields, message.Field{"x-forwarded-method", "POST"})
			})
			want(t, "requests", f.origin.requestLog(), "main /auth")
			sent := f.origin.requests[0]
			want(t, "GET without a body", sent.Method == "GET" && sent.Body == nil, true)
			want(t, "try is disabled", sent.SkipTry, true)
			wantFields(t, sent.Fields, headers{"cookie": "id=1", "x-real-ip": "", "x-forwarded-method": "POST"})
			want(t, "ok", ok, test.result == "")
			if ok {
				wantFields(t, fields, test.header)
				want(t, "written to the client", len(f.w.Header())+f.w.Body.Len(), 0)
			} else {
				f.wantResponse(test.result, test.header)
			}
		})
	}
}

// A login service may send an endless body.
func TestOnlyTheStartOfAnUnwantedBodyIsRead(t *testing.T) {
	body := strings.NewReader(strings.Repeat("a", 1<<20))
	discardResponse(&http.Response{Body: io.NopCloser(body)})
	want(t, "bytes read", body.Size()-int64(body.Len()), discardMax)
}
