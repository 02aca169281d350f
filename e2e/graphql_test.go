package e2e

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"

	"edgecdn/internal/testlevel"
)

// startAPI starts a node with one origin and one host, which have the given YAML settings.
func startAPI(t *testing.T, origin, host string) *node {
	t.Helper()
	n, _ := startConfigured(t, fmt.Sprintf(`
data: "{data}"
server: {http: ["{http}"], https: ["{https}"]}
admin: {listen: "{admin}"}
origins: {api: {%s}}
hosts: [{names: ["*"], origin: api, %s}]
`, origin, host))
	return n
}

// send sends a request with a body. fields are request headers: name, value, name, value.
func (c *client) send(t *testing.T, method, target, body string, fields ...string) fullResponse {
	t.Helper()
	req := c.request(t, method, target, strings.NewReader(body))
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	return c.do(t, req)
}

func TestGraphQLWithYoga(t *testing.T) {
	testlevel.RequireRelease(t)
	dir, yoga := npmProject(t, "apis"), freeAddress(t)
	startIn(t, dir, "node", "yoga.js", yoga).awaitOutput(t, "listening")
	n := startAPI(t, `url: "http://`+yoga+`"`, "routes: [{path: /graphql, graphql: true}]")
	for _, protocol := range protocols {
		t.Run(protocol, func(t *testing.T) {
			c := newClient(t, n, protocol)
			edge(t, "purge", "--data", n.dataDir, c.baseURL+"/graphql")
			post := func(body string) fullResponse {
				return c.send(t, "POST", "/graphql", body, "Content-Type", "application/json")
			}
			get := func(name, value string) fullResponse { return c.get(t, "/graphql?"+name+"="+url.QueryEscape(value)) }
			// want checks that the body contains text, and returns the origin's sequence number of the
			// response.
			want := func(a fullResponse, text string) string {
				t.Helper()
				if !strings.Contains(a.body, text) {
					t.Errorf("%s %s, want %s", a.Status, a.body, text)
				}
				return a.Header.Get("X-Count")
			}

			const posts, users = "{post(id:1){__typename title}}", "{user{__typename name}}"
			first := want(post(`{"query": "{ post(id: 1) {\n __typename, title } }"}`), "Hello")
			user := want(get("query", users), "Ada")
			if want(get("query", posts), "Hello") != first || want(post(`{"query":"`+users+`"}`), "Ada") != user {
				t.Error("GET and POST of one query both reached the origin")
			}
			edge(t, "purge", "--data", n.dataDir, "--group", c.baseURL[strings.LastIndex(c.baseURL, "/")+1:], "Post")
			if want(get("query", posts), "Hello") == first || want(get("query", users), "Ada") != user {
				t.Error("the purge of Post did not remove exactly the result with a Post")
			}
			if failed := want(get("query", "{broken}"), "errors"); want(get("query", "{broken}"), "errors") == failed {
				t.Error("a result with errors was stored")
			}

			query := "query " + protocol + " { user { name } }"
			hash := fmt.Sprintf(`{"persistedQuery":{"version":1,"sha256Hash":"%x"}}`, sha256.Sum256([]byte(query)))
			want(get("extensions", hash), "PersistedQueryNotFound")
			registered := want(post(`{"query":"`+query+`","extensions":`+hash+`}`), "Ada")
			if want(get("extensions", hash), "Ada") != registered || want(post(`{"extensions":`+hash+`}`), "Ada") != registered {
				t.Error("a persisted query was not answered from the cache")
			}

			// urql accepts a streamed response with every query.
			accept := "application/graphql-response+json, application/graphql+json, application/json, text/event-stream, multipart/mixed"
			if stored := want(c.get(t, "/graphql?query={user{name}}", "Accept", accept), "Ada"); want(c.get(t, "/graphql?query={user{name}}", "Accept", accept), "Ada") != stored {
				t.Error("a query that accepts events too was not stored")
			}
		})
	}
	t.Run("subscriptions", func(t *testing.T) {
		t.Setenv("NODE_EXTRA_CA_CERTS", n.caFile())
		newClient(t, n, "h1").get(t, "/graphql?query={user{name}}") // graphql-sse must not get this cached JSON
		for _, base := range []string{"http://" + yoga, "http://" + n.http, "https://" + n.https} {
			out, errs, code := run(t, "node", filepath.Join(dir, "subscribe.js"), base+"/graphql")
			if code != 0 || out != strings.Repeat("Ada\nready\none\ntwo\n", 2) {
				t.Errorf("%s: exit code %d\n%s%s", base, code, out, errs)
			}
		}
	})
}
