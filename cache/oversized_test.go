package cache

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/request/message"
)

// An oversized key or header is passed through without an error.
func TestOversizedKeyOrHeaderIsPassed(t *testing.T) {
	long := strings.Repeat("x", 40<<10)
	for _, tt := range []struct {
		name, target string
		fields       []message.Field // request headers
		header       []string        // response headers
		status       [2]string
	}{
		{"target", "/" + long, nil, nil,
			[2]string{"edge; fwd=request; detail=url-too-long", "edge; fwd=request; detail=url-too-long"}},
		{"header", "/a", nil, []string{"X-Long", strings.Repeat(long, 4)},
			[2]string{"edge; fwd=uri-miss; detail=store-full", "edge; fwd=uri-miss; detail=hit-for-miss"}},
		{"variant", "/a", []message.Field{{"cookie", long}}, []string{"Vary", "Cookie"},
			[2]string{"edge; fwd=uri-miss; ttl=60; stored", "edge; hit; ttl=60"}},
		{"names", "/a", nil, []string{"Vary", strings.Repeat(long, 4)},
			[2]string{"edge; fwd=uri-miss; detail=store-full", "edge; fwd=uri-miss; detail=hit-for-miss"}},
		{"group", "/a", nil, []string{"Cache-Tag", long},
			[2]string{"edge; fwd=uri-miss; detail=too-many-groups", "edge; fwd=uri-miss; detail=hit-for-miss"}},
		{"tag", "/a", []message.Field{{"if-none-match", `"` + long + `"`}}, []string{"Etag", `"` + long + `"`},
			[2]string{"edge; fwd=uri-miss; fwd-status=200; ttl=60; stored", "edge; hit; ttl=60"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
					return originResponse(200, bytes.NewReader([]byte("body")), 4, append([]string{"Cache-Control", "max-age=60"}, tt.header...)...)(r)
				}
				for i, want := range tt.status {
					w := b.do(context.Background(), b.request("GET", tt.target, tt.fields...))
					synctest.Wait() // a 304 does not wait for the fill's end
					if got := w.sentHeader.Get("Cache-Status"); got != want || w.status != 304 && w.body.String() != "body" {
						t.Errorf("%d: %d %q, %d bytes", i, w.status, got, w.body.Len())
					}
				}
			})
		})
	}
}
