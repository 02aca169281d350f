package proxy

import (
	"fmt"
	"io"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestFallbacks(t *testing.T) {
	outage := route.Fallback{Origins: []string{"bucket", "app"}}
	missing := route.Fallback{Origins: []string{"bucket", "app"}, Statuses: []int{404}}
	errorPages := route.Fallback{Origins: []string{"bucket"}, Statuses: []int{404}, Status: 404}
	for _, test := range []struct {
		name              string
		fallback          route.Fallback
		request           string
		main, bucket, app reply
		log, result       string
		header            headers
	}{
		{name: "success", fallback: outage, main: reply{body: "main"}, log: "main /a", result: "200 main", header: headers{"proxy-status": ""}},
		{name: "status not listed", fallback: outage, main: reply{status: 500, body: "main"}, log: "main /a", result: "500 main"},
		{
			name: "no response", fallback: outage, main: reply{err: errRefused}, bucket: reply{body: "bucket"},
			log: "main /a, bucket /a", result: "200 bucket", header: headers{"proxy-status": "edge; error=connection_refused; next-hop=bucket"},
		},
		{
			name: "the first fallback fails too", fallback: outage, main: reply{status: 503}, bucket: reply{status: 502}, app: reply{body: "app"},
			log: "main /a, bucket /a, app /a", result: "200 app", header: headers{"proxy-status": "edge; received-status=503; next-hop=app"},
		},
		{
			name: "all fail", fallback: outage, main: reply{status: 503, body: "main"}, bucket: reply{err: errRefused}, app: reply{status: 504},
			log: "main /a, bucket /a, app /a", result: "503 main",
		},
		{name: "a POST is not repeated", fallback: outage, request: "POST /a", main: reply{status: 503}, log: "main /a", result: "503 "},
		{name: "a DELETE is not repeated", fallback: outage, request: "DELETE /a", main: reply{status: 503}, log: "main /a", result: "503 "},
		{
			name: "404 leads on", fallback: missing, main: reply{status: 404}, bucket: reply{status: 404}, app: reply{body: "app"},
			log: "main /a, bucket /a, app /a", result: "200 app", header: headers{"proxy-status": ""},
		},
		{name: "a POST skips the files", fallback: missing, request: "POST /a", app: reply{body: "app"}, log: "app /a", result: "200 app"},
		{
			name: "rewrite", fallback: route.Fallback{Origin: "app", Rewrite: &route.Rewrite{AddPrefix: "/old"}}, main: reply{status: 502},
			log: "main /a, app /old/a", result: "200 ",
		},
		{
			name: "an origin of error pages", fallback: errorPages, main: reply{status: 404}, bucket: reply{body: "page", header: headers{"etag": `"1"`}},
			log: "main /a, bucket /a", result: "404 page", header: headers{"etag": ""},
		},
		{
			name: "an outage is not reported as 404", fallback: errorPages, request: "HEAD /a", main: reply{err: errRefused},
			log: "main /a", result: "502 ",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			replies := map[string]reply{"main": test.main, "bucket": test.bucket, "app": test.app}
			f := newFixture(t, route.Policy{Fallback: test.fallback}, replies, test.request, nil)
			f.mustPassThrough()
			want(t, "requests", f.origin.requestLog(), test.log)
			f.wantResponse(test.result, test.header)
		})
	}
}

// A response is no more shareable than the 404 that it replaces.
func TestFallbackKeepsRestrictions(t *testing.T) {
	const mark = message.ReplacementDirective
	for _, test := range []struct {
		name            string
		discarded, want headers
		final           string
	}{
		{"public", headers{"cache-control": "max-age=5"}, headers{"cache-control": "public, max-age=60"}, ""},
		{"private", headers{"cache-control": "private"}, headers{"cache-control": "private, max-age=60|" + mark}, ""},
		{"no TTL", nil, headers{"cache-control": "private, max-age=60|" + mark}, ""},
		{"vary", headers{"cache-control": "max-age=5", "vary": "X-Team"}, headers{"vary": "x-team"}, ""},
		{"already marked by try", headers{"cache-control": "no-store"}, headers{"cache-control": "no-store, private, max-age=60|" + mark}, "|" + mark},
	} {
		t.Run(test.name, func(t *testing.T) {
			f := newFixture(t, route.Policy{Fallback: route.Fallback{Origin: "app", Statuses: []int{404}}}, map[string]reply{
				"main": {status: 404, header: test.discarded},
				"app":  {header: headers{"cache-control": "public, max-age=60" + test.final}},
			}, "", nil)
			resp, origin, err := f.proxy.FetchShared(f.ctx, f.r, nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer resp.Body.Close()
			want(t, "origin", origin, "app")
			wantFields(t, resp.Fields, test.want)
		})
	}
}

// FetchShared leaves an outage to its caller, which may prefer a stale response to a fallback.
func TestSharedFallback(t *testing.T) {
	f := newFixture(t, route.Policy{Fallback: route.Fallback{Origin: "app"}},
		map[string]reply{"main": {status: 503}, "app": {status: 206, body: "pa"}}, "", headers{"range": "bytes=0-1"})
	failed, origin, err := f.proxy.FetchShared(f.ctx, f.r, nil, nil)
	want(t, "requests", f.origin.requestLog(), "main /a")
	resp := f.proxy.FallBackShared(f.ctx, f.r, origin, nil, failed, err)
	if resp == nil {
		t.Fatal("no fallback response")
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(resp.Body)
	want(t, "response", fmt.Sprint(resp.StatusCode, " ", string(body)), "206 pa")
	want(t, "Proxy-Status", resp.ProxyStatus, "edge; received-status=503; next-hop=app")
	wantFields(t, f.origin.requests[1].Fields, headers{"range": "bytes=0-1"})
	want(t, "fallbacks", f.proxy.Stats().Fallbacks.Load(), 1)
}

// The origin client applies the try list. The request's route restricts it.
func TestTryRestrictions(t *testing.T) {
	for _, test := range []struct{ literal, topNotFound bool }{{false, false}, {true, false}, {false, true}} {
		f := newFixture(t, route.Policy{}, nil, "", nil)
		f.r.Route.ExactPathOnly, f.r.Route.RootNotFoundPageOnly = test.literal, test.topNotFound
		f.mustPassThrough()
		sent := f.origin.requests[0]
		want(t, "literal", sent.From.Route.ExactPathOnly, test.literal)
		want(t, "top 404 page", sent.From.Route.RootNotFoundPageOnly, test.topNotFound)
		want(t, "exact", sent.SkipTry, false)
	}
}
