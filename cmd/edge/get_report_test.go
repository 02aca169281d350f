package main

import (
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"edgecdn/request/message"
)

func TestExplainCacheStatus(t *testing.T) {
	for _, tt := range []struct {
		name, in string
		want     []string
	}{
		{"hit", "edge; hit; ttl=59", []string{"edge served it from the cache; fresh for another 59 s"}},
		{"miss", "edge; fwd=uri-miss; stored; ttl=7200", []string{"edge had no cached response for this URL and contacted the origin; cached the response; fresh for another 2 hours"}},
		{"collapsed", "edge; fwd=uri-miss; collapsed", []string{"edge had no cached response for this URL and contacted the origin; shared a fetch that was already in flight"}},
		{"validated", "edge; fwd=stale; fwd-status=304; ttl=0", []string{"edge had a stale response and contacted the origin; the origin revalidated the cached response (304); expires now"}},
		{"stale", "edge; hit; ttl=-130", []string{"edge served it from the cache; stale for 2 minutes"}},
		{"origin status", "edge; fwd=partial; fwd-status=206", []string{"edge had only part of the response and contacted the origin for the rest; the origin returned 206"}},
		{"two caches", `inner; hit; key="/a", "outer one"; fwd=request; detail=why`, []string{`inner served it from the cache; cache key "/a"`, "outer one had a fresh response, but the request required one from the origin; detail: why"}},
		{"from an owner", "c; fwd=uri-miss, b; hit, a; fwd=stale; fwd-status=304; detail=peer", []string{
			"earlier: c had no cached response for this URL and contacted the origin", "b served it from the cache",
			"a had a stale response and contacted the owner b; the owner b revalidated the cached response (304)",
		}},
		{"first request", "edge; detail=first-request", []string{
			"edge did not cache it yet: a full disk stores a body over 1 MiB on its second request",
		}},
		{"false is not said", "edge; hit=?0; stored=?0", []string{"edge gave no details"}},
		{"unknown reason", "edge; fwd=mood", []string{"edge contacted the origin (mood)"}},
		{"wrong types", `edge; ttl="x"; fwd-status=ok`, []string{"edge gave no details"}},
		{"inner list", "(a b); hit", []string{"invalid entry: expected a cache name, found a list"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if diff := cmp.Diff(tt.want, explainCacheStatus([]string{tt.in})); diff != "" {
				t.Error(diff)
			}
		})
	}
	if got := explainCacheStatus([]string{"edge; hit;;"}); !strings.Contains(got[0], "invalid Cache-Status") {
		t.Errorf("unparsable field explained as %q", got)
	}
}

// Every fwd value that edge's cache can send has an explanation.
func TestEveryFwdReasonIsExplained(t *testing.T) {
	for _, token := range message.OutcomeTokens {
		if _, ok := fwdExplanations[token]; !ok && !slices.Contains([]string{"none", "hit"}, token) {
			t.Errorf("fwd=%s has no words", token)
		}
	}
}

func TestExplainFields(t *testing.T) {
	for _, tt := range []struct {
		name    string
		explain func([]string) []string
		in      []string
		want    []string
	}{
		{"age", explainAge, []string{"90"}, []string{"fetched from or revalidated with the origin 90 s ago"}},
		{"age of days", explainAge, []string{"200000"}, []string{"fetched from or revalidated with the origin 2 days ago"}},
		{"age twice", explainAge, []string{"1", "2"}, []string{"not a number of seconds"}},
		{"negative age", explainAge, []string{"-1"}, []string{"not a number of seconds"}},
		{"strong", explainETag, []string{`"a"`}, []string{"validator: send it in If-None-Match to get 304 if the content is unchanged"}},
		{"weak", explainETag, []string{`W/"a"`}, []string{"weak validator: send it in If-None-Match to get 304 if the content is equivalent"}},
		{"vary", explainVary, []string{"accept", "origin"}, []string{"cached separately for each value of these request headers: accept, origin"}},
		{"vary star", explainVary, []string{"*"}, []string{"varies by more than request headers, so caches cannot reuse it"}},
		{"alt-svc", explainAltSvc, []string{`h3=":8443"; ma=2592000, h2="b.test:1"`}, []string{"HTTP/3 is also available at this host, port 8443; valid for 30 days", "h2 is also available at b.test:1"}},
		{"proxy-status", explainProxyStatus, []string{`edge; error=connection_refused; details="no endpoint"`, "b; received-status=500"}, []string{"edge generated this response: connection refused (no endpoint)", "b generated this response; the upstream server returned 500"}},
		{"alt-svc clear", explainAltSvc, []string{"clear"}, nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			if diff := cmp.Diff(tt.want, tt.explain(tt.in)); diff != "" {
				t.Error(diff)
			}
		})
	}
}

// No header value makes an explain function panic.
func FuzzExplain(f *testing.F) {
	for _, text := range []string{"edge; hit; ttl=-5", `a;fwd="x", (b c);d`, `h3=":443"; ma=60, clear`, "W/\"x\"", "*", "-1", "", ";=,;;\"", "edge; ttl=9223372036854775807"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		for _, field := range explainedHeaders {
			if field.explain != nil {
				field.explain([]string{text})
				field.explain([]string{text, text})
			}
		}
	})
}

// The hint for a 421 response shows how to request a configured host at the same address.
func TestExplainMisdirected(t *testing.T) {
	r := httptest.NewRequest("GET", "http://127.0.0.1:8080/", nil)
	if got := explainMisdirected(r); !strings.Contains(got, "does not serve 127.0.0.1:8080") || !strings.Contains(got, "edge get --resolve NAME:8080:127.0.0.1 http://NAME:8080/\n") {
		t.Error(got)
	}
}

func TestReportShowsWhereARedirectLeads(t *testing.T) {
	recorder := httptest.NewRecorder()
	recorder.Header().Set("Location", "https://www.example.com/team")
	recorder.WriteHeader(302)
	var out strings.Builder
	(&fetchResult{response: recorder.Result()}).report(&out)
	if want := "\n   Location: https://www.example.com/team\n"; !strings.Contains(out.String(), want) {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
