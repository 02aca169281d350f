package admin

import (
	"context"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"edgecdn/cache"
	"edgecdn/cache/preload"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// refusingCache stores nothing.
type refusingCache struct{ preload.Cache }

func (refusingCache) Preload(context.Context, *message.Request, func(int64)) cache.Preloaded {
	return cache.Preloaded{Failure: "status 404"}
}

func TestPreloadAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		preloader := preload.New(preload.Config{
			Self: "a", Cache: refusingCache{}, WithoutToken: strings.Clone, Capacity: func() int64 { return 1 },
			Match: func(string, string) (*route.Route, error) { return &route.Route{Origin: "o"}, nil },
			Nodes: func() []preload.Node { return []preload.Node{{Name: "a", Site: "fra", Serving: true}} },
			Owner: func(string, *message.Request) string { return "" },
		})
		var running sync.WaitGroup
		running.Go(func() { preloader.Run(t.Context()) })
		t.Cleanup(running.Wait)
		s, _, _ := newTestServer(t, &fakeNode{preloader: preloader})
		ci := addToken(t, s, Token{Name: "ci", Scopes: []string{"preload"}, Hosts: []string{"a.test"}})
		other := addToken(t, s, Token{Name: "other", Scopes: []string{"preload"}})
		reader := addToken(t, s, Token{Name: "reader", Scopes: []string{"read"}})
		want := func(token, method, path, body string, status int, store ...string) (location string) {
			t.Helper()
			w := s.do(testRequest{method: method, path: path, body: body, authorization: "Bearer " + token})
			for _, text := range append(store, "") {
				if w.Code != status || !strings.Contains(w.Body.String(), text) {
					t.Fatalf("%s %s %.80s: %d %s, want %d %s", method, path, body, w.Code, w.Body, status, text)
				}
			}
			return w.Header().Get("Location")
		}
		const slow = `{"urls": ["https://a.test/1", "https://a.test/2"], "rate": 0.2, "sites": ["fra"], "max_bytes": 9, "headers": {"a": "b"}}`
		want(ci, "POST", preloadsPath, `{"url": "https://a.test/"}`, 400, "unknown field")
		want(ci, "POST", preloadsPath, slow+slow, 400)
		want(ci, "POST", preloadsPath, `{"sitemaps": ["https://b.test/"]}`, 403, "b.test")
		want(ci, "POST", preloadsPath, `{"urls": ["/x"]}`, 422, "absolute")
		want(ci, "POST", preloadsPath, strings.Repeat(" ", preloadBytesMax+1), 413)

		job := want(ci, "POST", preloadsPath, slow, 202)
		want(other, "GET", preloadsPath, "", 200, `"preloads": []`)
		want(other, "DELETE", job, "", 404)
		want(ci, "GET", job+"/events", "", 200, "event: progress\n", `"failed":1`, "event: end\n", `"failed":2`)
		want(ci, "GET", job, "", 200, `"done"`, "status 404")
		want(reader, "GET", preloadsPath, "", 200, `"actor": "ci"`)

		for range 8 {
			job = want(ci, "POST", preloadsPath, slow, 202)
		}
		want(ci, "POST", preloadsPath, slow, 503, "8 preloads are running")
		want(other, "POST", preloadsPath, slow, 202)
		want(ci, "DELETE", job, "", 200, `"stopped"`, "canceled")
		for range eventStreamsMax {
			s.jobStreamLimit.slots.acquire(findCredential(s.activeConfig.Load().credentials, ci))
		}
		want(ci, "GET", job+"/events", "", 503)
	})
}
