package cache

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"edgecdn/cache/cachetest"
	"edgecdn/cache/purged"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const postResult = `{"data":{"a":{"__typename":"Post"}}}`

// graphQLFixture is a fixture whose origin responds with responseBody after a second.
type graphQLFixture struct {
	*fixture
	responseBody    string
	responseHeaders []string
	originRequests  []string // method, target, If-None-Match and body
}

func testGraphQL(t *testing.T, key route.Key, test func(*graphQLFixture)) {
	synctest.Test(t, func(t *testing.T) {
		host := route.Host{GraphQL: new(true), Cache: route.Cache{Key: key}}
		b := &graphQLFixture{fixture: newFixture(t, host, false), responseBody: postResult}
		origin := cachetest.Origin(func(r *http.Request) (*http.Response, error) {
			var body []byte
			if r.Body != nil {
				body, _ = io.ReadAll(r.Body)
			}
			b.originRequests = append(b.originRequests, r.Method+" "+r.RequestURI+" "+r.Header.Get("If-None-Match")+string(body))
			time.Sleep(time.Second)
			fields := append([]string{"Content-Type", "application/json", "Cache-Control", "max-age=60", "Etag", `"1"`}, b.responseHeaders...)
			return originResponse(200, strings.NewReader(b.responseBody), -1, fields...)(r)
		})
		b.cache.proxy = proxy.New(proxy.Config{Origin: origin})
		test(b)
	})
}

// send sends a POST if there is a body, else a GET, and checks Cache-Status.
func (b *graphQLFixture) send(target, body, cacheStatus string, fields ...message.Field) string {
	b.t.Helper()
	r := b.request("GET", target, fields...)
	if body != "" {
		r.Method, r.HasBody, r.Fields = "POST", true, append(fields, message.Field{"content-type", "application/json"})
	}
	w := &recorder{header: http.Header{}}
	hr, _ := http.NewRequestWithContext(message.NewContext(b.t.Context(), r), r.Method, "https://a.test/", strings.NewReader(body))
	b.cache.ServeHTTP(w, hr)
	if got := w.sentHeader.Get("Cache-Status"); !strings.Contains(got, cacheStatus) || w.status != 200 {
		b.t.Errorf("%s %.60s: %d %s, want %s", target, body, w.status, got, cacheStatus)
	}
	if r.Method != hr.Method || r.Target != target {
		b.t.Errorf("%s %s is logged as %s %s", hr.Method, target, r.Method, r.Target)
	}
	time.Sleep(time.Millisecond) // let the fill finish
	return w.body.String()
}

func (b *graphQLFixture) wantOriginRequests(want ...string) {
	b.t.Helper()
	if got, want := strings.Join(b.originRequests, "\n"), strings.Join(want, "\n"); got != want {
		b.t.Errorf("the origin got\n%.300s\nwant\n%.300s", got, want)
	}
	b.originRequests = nil
}

func TestGraphQLGetAndPostShareResults(t *testing.T) {
	testGraphQL(t, route.Key{}, func(b *graphQLFixture) {
		var clients sync.WaitGroup
		for range 5 {
			clients.Go(func() { b.send("/g", `{"query":"{ a }"}`, "uri-miss") })
		}
		clients.Wait()
		if got := b.send("/g?query={a}", "", "; hit", message.Field{"range", "bytes=1-2"}); got != postResult {
			b.t.Error(got)
		}
		b.send("/g", `{"query":"{a}"}`, "; hit", message.Field{"if-none-match", `"1"`})
		b.send("/g?query={a}&shop=2", "", "stored")
		b.send("/g?shop=2", `{"query":"{a}"}`, "; hit")
		b.send("/g?query={a}", "", "stored", message.Field{"accept", "application/graphql-response+json"})
		b.wantOriginRequests(`POST /g {"query":"{ a }"}`, "GET /g?shop=2&query={a} ", "GET /g?query={a} ")

		time.Sleep(time.Minute)
		b.send("/g", `{"query":"{a}"}`, "fwd=stale")
		time.Sleep(time.Minute)
		b.send("/g?query={a}", "", "fwd=stale")
		b.wantOriginRequests(`POST /g {"query":"{a}"}`, `GET /g?query={a} "1"`)
	})
}

func TestUncacheableGraphQLRequestsArePassed(t *testing.T) {
	testGraphQL(t, route.Key{Headers: []string{"x-shop"}}, func(b *graphQLFixture) {
		const query = `{"query":"{a}"}`
		b.send("/g", query, "stored")
		b.originRequests = nil
		for _, tt := range []struct {
			target, body, detail string
			fields               []message.Field
		}{
			{"/g", `{"query":"mutation{a}"}`, "graphql-operation", nil},
			{"/g", `{"documentId":"7"}`, "graphql-operation", nil},
			{"/g", "[" + query + "]", "graphql-unsupported", nil},
			{"/g?query={b}", query, "graphql-unsupported", nil},
			{"/g", query, "graphql-unsupported", []message.Field{{"accept", "text/event-stream"}}},
			{"/g", query, "graphql-unsupported", []message.Field{{"content-type", "text/plain"}}},
			{"/g", query + strings.Repeat(" ", 2*graphQLRequestMax), "graphql-limit", nil},
			{"/g", query, "graphql-cookie", []message.Field{{"cookie", "session=1"}}},
			{"/g", query, "authorization", []message.Field{{"authorization", "Bearer x"}}},
		} {
			b.send(tt.target, tt.body, "detail="+tt.detail, tt.fields...)
			b.wantOriginRequests("POST " + tt.target + " " + tt.body)
		}
		b.send("/g", query, "; hit") // none of those POSTs invalidated it
	})
}

func TestGraphQLCookiesInTheKey(t *testing.T) {
	testGraphQL(t, route.Key{Cookies: []string{"session"}}, func(b *graphQLFixture) {
		b.send("/g?query={a}", "", "stored")
		b.send("/g?query={a}", "", "stored", message.Field{"cookie", "session=1"})
		b.send("/g?query={a}", "", "; hit", message.Field{"cookie", "session=1;"})
		b.send("/g?query={a}", "", "uri-miss", message.Field{"cookie", "session=; session=ann"})
		for _, unkeyed := range []string{"login=ann", "session=1; login=ann", "session=1; ann"} {
			b.send("/g?query={me}", "", "detail=graphql-cookie", message.Field{"cookie", unkeyed})
		}
	})
	testGraphQL(t, route.Key{Cookies: []string{"session"}, Only: new(true)}, func(b *graphQLFixture) {
		b.send("/g?query={a}", "", "stored")
		b.send("/g?query={a}", "", "; hit", message.Field{"cookie", "_ga=1"})
		b.send("/g?query={a}", "", "stored", message.Field{"cookie", "session=1"})
	})
}

func TestGraphQLResults(t *testing.T) {
	testGraphQL(t, route.Key{}, func(b *graphQLFixture) {
		for i, tt := range []struct{ result, want string }{
			{postResult, "stored"},
			{`{"data":{"a":null},"errors":[{"message":"no"}]}`, "detail=graphql-errors"},
			{postResult + strings.Repeat(" ", graphQLResultMax), "detail=graphql-limit"},
		} {
			for _, coding := range []string{"identity", "gzip"} {
				if b.responseBody, b.responseHeaders = tt.result, nil; coding == "gzip" {
					b.responseBody, b.responseHeaders = string(compressWith(coding, []byte(tt.result))), []string{"Content-Encoding", coding}
				}
				if b.send(fmt.Sprintf("/g?query={%s%d}", coding, i), "", tt.want, message.Field{"accept-encoding", coding}) != b.responseBody {
					b.t.Errorf("result %d in %s was changed", i, coding)
				}
			}
		}
		b.responseBody, b.responseHeaders = postResult, nil
		origin := b.request("GET", "/g").Route.Origin
		if n := b.cache.graphQLMemory.HeldBy(origin); n != 0 {
			b.t.Errorf("%d bytes are still reserved", n)
		}
		b.cache.graphQLMemory.Add(floodingOrigin, graphQLMemoryMax)
		b.send("/g?query={neighbour}", "", "stored")
		b.cache.graphQLMemory.Release(floodingOrigin, graphQLMemoryMax)
		b.cache.graphQLMemory.Add(origin, graphQLMemoryMax)
		b.send("/g?query={a}", "", "detail=graphql-limit")
		if n := b.cache.stats.GraphQLLimited.Load(); n != 3 {
			b.t.Errorf("%d limits counted", n)
		}
	})
}

func TestGraphQLPersistedQueries(t *testing.T) {
	testGraphQL(t, route.Key{}, func(b *graphQLFixture) {
		extensions := func(document string) string {
			return fmt.Sprintf(`{"persistedQuery":{"version":1,"sha256Hash":"%x"}}`, sha256.Sum256([]byte(document)))
		}
		b.responseBody = `{"errors":[{"message":"PersistedQueryNotFound"}]}`
		b.send("/g?extensions="+extensions("{a}"), "", "detail=graphql-errors")
		b.responseBody = postResult
		b.send("/g", `{"query":"{a}","extensions":`+extensions("{a}")+`}`, "stored")
		b.send("/g?extensions="+extensions("{a}"), "", "; hit")
		b.send("/g", `{"extensions":`+extensions("{a}")+`}`, "; hit")
		b.send("/g", `{"query":"mutation{a}","extensions":`+extensions("mutation{a}")+`}`, "detail=graphql-operation")
		b.send("/g", `{"extensions":`+extensions("mutation{a}")+`}`, "detail=graphql-operation")
	})
}

func TestGraphQLPurges(t *testing.T) {
	testGraphQL(t, route.Key{}, func(b *graphQLFixture) {
		b.send("/g?query={a}", "", "stored")
		for p, want := range map[purged.Purge]string{
			{Kind: purged.Group, Name: "User"}: "; hit", {Kind: purged.Group, Name: "Post"}: "stored",
			{Kind: purged.URL, Name: "/g"}: "stored", {Kind: purged.URL, Name: "/g?query={a}"}: "stored",
		} {
			p.Host = "a.test"
			if _, err := b.cache.purges.Purge([]purged.Purge{p}); err != nil {
				b.t.Fatal(err)
			}
			b.send("/g?query={a}", "", want)
		}
		b.responseHeaders = []string{"Cache-Group-Invalidation", `"Post"`}
		b.send("/g", `{"query":"mutation{a}"}`, "detail=graphql-operation")
		b.send("/g?query={a}", "", "stored")
	})
}

func TestPeekBodyKeepsTheError(t *testing.T) {
	body := io.NopCloser(iotest.TimeoutReader(strings.NewReader("part"))) // fails once, then ends
	first, _ := peekBody(&body, -1, 100, nil)
	if again, err := io.ReadAll(body); !bytes.Equal(first, again) || err != iotest.ErrTimeout {
		t.Errorf("%q, %v", again, err)
	}
}

func TestGraphQLOriginIsInTheKey(t *testing.T) {
	testGraphQL(t, route.Key{}, func(b *graphQLFixture) {
		for _, want := range []string{"stored", "; hit"} {
			for _, fields := range [][]message.Field{nil, {{"origin", "https://a.example"}}, {{"origin", "https://b.example"}}} {
				b.send("/g", `{"query":"{a}"}`, want, fields...)
				b.send("/g?queryId=a", "", want, fields...)
			}
		}
	})
}
