package proxy

import (
	"cmp"
	"io"
	"net/netip"
	"strings"
	"testing"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

func TestOriginRequest(t *testing.T) {
	conditions := headers{"if-none-match": `"1-edge-br"`, "range": "bytes=0-1", "accept-encoding": "gzip, deflate, br;q=0"}
	key := func(k route.Key) route.Policy { return route.Policy{Cache: route.Cache{Key: k}} }
	cookies := key(route.Key{Cookies: []string{"theme"}, Only: new(true)})
	query := key(route.Key{Query: route.Query{Deny: []string{"utm_*"}}})
	for _, test := range []struct {
		name            string
		policy          route.Policy
		shared          bool
		client          string
		request, target string
		header, want    headers
	}{
		{
			name:   "hop-by-hop and framing headers",
			header: headers{"connection": "close", "keep-alive": "1", "te": "gzip", "proxy-authorization": "x", "content-length": "0", "expect": "x", "x-app": "1|2"},
			want:   headers{"connection": "", "keep-alive": "", "te": "", "proxy-authorization": "", "content-length": "", "expect": "", "x-app": "1|2"},
		},
		{
			name:   "forwarding headers replace the client's claims",
			header: headers{"x-forwarded-for": "10.0.0.1", "forwarded": "for=10.0.0.1", "x-forwarded-host": "b.test", "x-forwarded-port": "1", "x-real-ip": "10.0.0.1", "via": "1.0 other"},
			want: headers{
				"x-forwarded-for": "192.0.2.1", "forwarded": "for=192.0.2.1;host=A.test;proto=https", "x-forwarded-host": "A.test",
				"x-forwarded-proto": "https", "x-forwarded-port": "", "x-real-ip": "", "via": "1.0 other, 1.1 edge",
			},
		},
		{
			name: "IPv6 client", client: "[2001:db8::1]:4000",
			want: headers{"x-forwarded-for": "2001:db8::1", "forwarded": `for="[2001:db8::1]";host=A.test;proto=https`},
		},
		{
			name:   "other spellings of dropped headers",
			header: headers{"x_forwarded_for": "10.0.0.1", "transfer_encoding": "chunked", "x_app": "1"},
			want:   headers{"x_forwarded_for": "", "transfer_encoding": "", "x_app": "1"},
		},
		{
			name: "an untrusted header in the key", policy: key(route.Key{Headers: []string{"X-Forwarded-Host"}}),
			header: headers{"x-forwarded-host": "b.test"}, want: headers{"x-forwarded-host": "b.test"},
		},
		{
			name: "header rules",
			policy: route.Policy{Request: route.Fields{
				Set: map[string]string{"X-Set": "{client}"}, Add: map[string]string{"X-Add": "2"},
				Default: map[string]string{"X-Has": "2", "X-Lacks": "2"}, Remove: []string{"X-Debug-*"},
			}},
			header: headers{"x-set": "1", "x_set": "1", "x-add": "1", "x-has": "1", "x-debug-level": "1"},
			want:   headers{"x-set": "192.0.2.1", "x_set": "", "x-add": "1|2", "x-has": "1", "x-lacks": "2", "x-debug-level": ""},
		},
		{name: "rewrite", policy: route.Policy{Rewrite: &route.Rewrite{StripPrefix: "/a", AddPrefix: "/v1"}}, request: "GET /a/b?c", target: "/v1/b?c"},
		{name: "Max-Forwards", request: "OPTIONS /a", header: headers{"max-forwards": "3"}, want: headers{"max-forwards": "2"}},
		{name: "a pass keeps conditions", header: conditions, want: headers{"if-none-match": `"1"`, "range": "bytes=0-1", "accept-encoding": "gzip, deflate, br;q=0"}},
		{name: "a shared fetch drops conditions", shared: true, header: conditions, want: headers{"if-none-match": "", "range": "", "accept-encoding": "gzip"}},
		{name: "a pass keeps all cookies", policy: cookies, header: headers{"cookie": "id=1; theme=dark"}, want: headers{"cookie": "id=1; theme=dark"}},
		{name: "a shared fetch has the key's cookies", policy: cookies, shared: true, header: headers{"cookie": "id=1; theme=dark"}, want: headers{"cookie": "theme=dark"}},
		{name: "a pass keeps the query", policy: query, request: "GET /a?utm_x=1&b", target: "/a?utm_x=1&b"},
		{name: "a shared fetch has the key's query", policy: query, shared: true, request: "GET /a?utm_x=1&b", target: "/a?b"},
	} {
		t.Run(test.name, func(t *testing.T) {
			f, host := newFixture(t, test.policy, nil, test.request, test.header), "A.test"
			if test.client != "" {
				f.r.Client = netip.MustParseAddrPort(test.client)
			}
			if test.shared {
				resp, _, err := f.proxy.FetchShared(f.ctx, f.r, nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				resp.Body.Close()
				host = "a.test"
			} else {
				f.mustPassThrough()
			}
			want(t, "requests", f.origin.requestLog(), "main "+cmp.Or(test.target, "/a"))
			want(t, "host", f.origin.requests[0].Host, host)
			wantFields(t, f.origin.requests[0].Fields, test.want)
		})
	}
}

func TestPassSendsMethodAndBody(t *testing.T) {
	f := newFixture(t, route.Policy{}, nil, "POST /a", nil)
	f.mustPassThrough()
	sent := f.origin.requests[0]
	body, _ := io.ReadAll(sent.Body)
	want(t, "request", sent.Method+" "+string(body), "POST upload")
}

// A request that the proxy has sent is refused if it comes back.
func TestForwardingLoop(t *testing.T) {
	f := newFixture(t, route.Policy{}, nil, "", headers{"cdn-loop": "other"})
	f.mustPassThrough()
	f.wantResponse("200 ", nil)
	loop, _ := message.Get(f.origin.requests[0].Fields, "cdn-loop")
	want(t, "cdn-loop", loop, "other, "+f.proxy.LoopField().Value)

	again := newFixture(t, route.Policy{}, nil, "", headers{"cdn-loop": loop})
	again.proxy = f.proxy
	again.mustPassThrough()
	again.wantResponse("508 508 Loop Detected: forwarding loop detected (CDN-Loop)\n", headers{"proxy-status": "edge; error=proxy_loop_detected"})
	want(t, "requests", f.origin.requestLog(), "main /a")
}

// No value can escape its quotes in Forwarded.
func FuzzQuoteForwarded(f *testing.F) {
	f.Add(`a.test:8443`)
	f.Fuzz(func(t *testing.T, s string) {
		got := quoteForwarded(s)
		unescaped := strings.NewReplacer(`\\`, `\`, `\"`, `"`, `"`, "|", `\`, "!").Replace(got) // marks bare quotes and backslashes
		if strings.HasPrefix(got, `"`) && unescaped != "|"+s+"|" {
			t.Errorf("%q is %q", s, quoteForwarded(s))
		}
	})
}

func TestGraphQLPostKeepsItsBody(t *testing.T) {
	const query = `{"query":"{a}"}`
	f := newFixture(t, route.Policy{}, nil, "GET /graphql", nil)
	f.r.GraphQL = &message.GraphQLQuery{Body: []byte(query)}
	resp, _, err := f.proxy.FetchShared(f.ctx, f.r, nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	sent := f.origin.requests[0]
	if sent.Body == nil {
		t.Fatalf("the origin got no body, want %s", query)
	}
	body, err := io.ReadAll(sent.Body)
	if err != nil {
		t.Fatal(err)
	}
	want(t, "method and body", sent.Method+" "+string(body), "POST "+query)
}
