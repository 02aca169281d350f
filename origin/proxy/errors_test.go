package proxy

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"edgecdn/internal/ticket"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestErrorResponses(t *testing.T) {
	const why = ": the origin is unreachable or sent an invalid response\n"
	page := pageFile(t, "sorry")
	rules := route.Fields{Set: map[string]string{"X-Frame-Options": "DENY", "X-App": "1"}}
	for _, test := range []struct {
		name            string
		policy          route.Policy
		request, result string
		reply           reply
		header          headers
	}{
		{
			name: "refused", reply: reply{err: errRefused}, result: "502 502 Bad Gateway" + why,
			header: headers{"proxy-status": "edge; error=connection_refused", "cache-control": "no-store", "retry-after": ""},
		},
		{
			name: "wrapped timeout", reply: reply{err: fmt.Errorf("fetch: %w", fetchError{"http_response_timeout", 504, time.Second})},
			result: "504 504 Gateway Timeout" + why, header: headers{"proxy-status": "edge; error=http_response_timeout", "retry-after": ""},
		},
		{
			name: "Retry-After is rounded up", reply: reply{err: fetchError{"destination_unavailable", 503, 1100 * time.Millisecond}},
			result: "503 503 Service Unavailable" + why, header: headers{"retry-after": "2"},
		},
		{name: "unknown error", reply: reply{err: errors.New("internal detail")}, result: "502 502 Bad Gateway" + why, header: headers{"proxy-status": "edge"}},
		{name: "HEAD", request: "HEAD /a", reply: reply{err: errRefused}, result: "502 ", header: headers{"content-length": fmt.Sprint(len("502 Bad Gateway" + why))}},
		{
			name: "only security rules apply", policy: route.Policy{Response: rules}, reply: reply{err: errRefused},
			result: "502 502 Bad Gateway" + why, header: headers{"x-frame-options": "DENY", "x-app": ""},
		},
		{
			name: "outage page", policy: route.Policy{Response: rules, Fallback: route.Fallback{Page: page, Status: 503}}, reply: reply{err: errRefused},
			result: "503 sorry", header: headers{"proxy-status": "edge; error=connection_refused", "cache-control": "no-store", "content-length": "5", "x-app": "1"},
		},
		{
			name: "a large header is no outage", policy: route.Policy{Fallback: route.Fallback{Page: page, Status: 503}},
			reply:  reply{err: errors.Join(message.ErrHeaderTooLarge, fetchError{"http_request_error", 431, 0})},
			result: "431 431 Request Header Fields Too Large: the request's header is too large for the origin\n",
			header: headers{"proxy-status": "edge; error=http_request_error", "cache-control": "no-store"},
		},
		{
			name:   "no rule makes a ticket storable",
			policy: route.Policy{Response: route.Fields{Set: map[string]string{"Cache-Control": "public, max-age=600"}}, Fallback: route.Fallback{Page: page}},
			reply:  reply{err: errors.Join(ticket.ErrOverloaded, fetchError{"connection_limit_reached", 503, time.Second})},
			result: "503 sorry", header: headers{"cache-control": "no-store", "retry-after": "1"},
		},
		{
			name: "page for a status", policy: route.Policy{Fallback: route.Fallback{Pages: map[string]string{"4xx": page}}},
			reply:  reply{status: 401, body: "original", header: headers{"www-authenticate": "Basic", "etag": `"1"`, "content-encoding": "gzip"}},
			result: "401 sorry", header: headers{"www-authenticate": "Basic", "etag": "", "content-encoding": "", "content-length": "5"},
		},
		{
			name: "a page does not turn a failed write into a success", request: "POST /a",
			policy: route.Policy{Fallback: route.Fallback{Page: page, Statuses: []int{404}, Status: 200}}, reply: reply{status: 404}, result: "404 sorry",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newFixture(t, test.policy, map[string]reply{"main": test.reply}, test.request, nil)
			f.mustPassThrough()
			f.wantResponse(test.result, test.header)
			want(t, "counted as a fetch error", f.proxy.Stats().FetchErrors.Load() == 1, test.reply.err != nil)
		})
	}
}

func TestCanceledRequestGetsNoFallbackOrResponse(t *testing.T) {
	f := newFixture(t, route.Policy{Fallback: route.Fallback{Origin: "app"}}, map[string]reply{"main": {err: context.Canceled}}, "", nil)
	ctx, cancel := context.WithCancel(f.ctx)
	cancel()
	f.ctx = ctx
	want(t, "aborted", f.passThrough(f.w), true)
	want(t, "requests", f.origin.requestLog(), "main /a")
	want(t, "headers", len(f.w.Header()), 0)
}
