package e2e

// An application that works directly must work behind edge, so each change to a request is listed here.

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// acceptedDifferences are the only parts of a request that may differ behind edge. A part is a header, the method,
// or one of comparedTargets. The rules are in "Changes to requests" in the HTTP reference, which must name each header.
var acceptedDifferences = []struct {
	when          func(requestKind) bool
	reason, parts string
}{
	{always, "they concern one hop",
		"connection te proxy-authorization via cdn-loop max-forwards early-data alt-used surrogate-capability"},
	{always, "they are a client's claims about itself",
		"forwarded x-forwarded x-forwarded-for x-forwarded-* x-real-ip x-client-ip true-client-ip x-cluster-client-ip " +
			"client-cert client-cert-chain edge-guest-fetch"},
	{always, "they override the URL, the host or the proxy",
		"x-forwarded-host x_forwarded_host x-forwarded-proto x-original-url x-rewrite-url x-http-path-override x-host " +
			"x-original-host x-http-host-override x-scheme x-url-scheme front-end-https proxy"},
	{always, "edge, the origin and the client share one ID", "x-request-id"},
	{func(k requestKind) bool { return k.method != "POST" }, "only a POST stands for another method",
		"x-http-method-override x-http-method x-method-override"},
	{isFetch, "edge evaluates them itself",
		"method accept-encoding range if-range if-match if-none-match if-modified-since if-unmodified-since"},
	{isFetch, "equivalent spellings share a key", "/a%2e?b=%2f"},
	{isFetch, "the operator has named the parameter", "/a?utm_source=b"},
}

// requestKind is a method, and the state of its URL in the cache.
type requestKind struct{ method, state string }

func always(requestKind) bool { return true }

func isFetch(k requestKind) bool {
	return (k.method == "GET" || k.method == "HEAD") && k.state != "bypassed"
}

var comparedKinds = []requestKind{
	{"GET", "new"}, {"GET", "marked"}, {"GET", "stale"}, {"GET", "bypassed"}, {"HEAD", "new"}, {"POST", "new"},
	{"PUT", "new"}, {"PATCH", "new"}, {"DELETE", "new"}, {"OPTIONS", "new"}, {"PROPFIND", "new"}, {"QUERY", "new"},
}

var comparedTargets = []string{
	"/a//b/../c;d=1", "/a%2Fb%20c", "/a?", "/a?b&&c=|{}%zz&b=2", "/a?utm_source=b", "/a%2e?b=%2f", "/a?b=%2f&Signature=%7e",
}

// applicationHeaders are sent in addition to the accepted differences, and to those that the proxy's source names.
const applicationHeaders = `accept accept-language access-control-request-method api-key authorization baggage
	cache-control content-digest content-encoding content-md5 content-range content-type cookie date depth destination
	digest dpop idempotency-key if last-event-id lock-token mcp-session-id next-action odata-version origin overwrite
	pragma prefer priority range-unit referer request-id rsc sec-fetch-site signature signature-input soapaction
	stripe-signature timeout traceparent tus-resumable upload-offset user-agent x-amz-date x-correlation-id x-csrf-token
	x-hub-signature-256 x-requested-with x-wp-nonce api_key`

// comparedValues has the headers for which "7" would not do.
var comparedValues = map[string]string{
	"accept-encoding": "deflate, gzip", "if-match": `"1"`, "if-none-match": `"2"`, "if-range": `"1"`, "range": "bytes=1-2",
	"connection": "keep-alive", "te": "trailers",
	"x-http-method-override": "DELETE", "x-http-method": "DELETE", "x-method-override": "DELETE",
}

// untrustedHeaders returns the strings in the proxy's isUntrusted. A prefix gets a "*", which is valid in a name.
func untrustedHeaders(t *testing.T) (names []string) {
	file := must(parser.ParseFile(token.NewFileSet(), "../origin/proxy/request.go", nil, 0))
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.GenDecl:
			return false
		case *ast.FuncDecl:
			return node.Name.Name == "isUntrusted"
		case *ast.BasicLit:
			name := must(strconv.Unquote(node.Value))
			if strings.HasSuffix(name, "-") {
				name += "*"
			}
			names = append(names, name)
		}
		return true
	})
	if !slices.Contains(names, "x-real-ip") {
		t.Fatalf("found %q in isUntrusted, want the headers that edge drops", names)
	}
	return names
}

func isHeaderPart(part string) bool { return part != "method" && part[0] != '/' }

// comparedParts returns the targets and headers to send, one in each request.
func comparedParts(t *testing.T) []string {
	parts := slices.Concat(comparedTargets, strings.Fields(applicationHeaders), untrustedHeaders(t))
	for _, accepted := range acceptedDifferences {
		parts = append(parts, strings.Fields(accepted.parts)...)
	}
	slices.Sort(parts)
	return slices.DeleteFunc(slices.Compact(parts), func(part string) bool { return part == "method" })
}

// recordingOrigin keeps the parts of the requests that it receives. Only a path with "/stale/" is storable.
type recordingOrigin struct {
	mu       sync.Mutex
	received []map[string]string
}

func (o *recordingOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	parts := map[string]string{"method": r.Method, "target": r.RequestURI, "host": r.Host, "body": string(body)}
	for name, values := range r.Header {
		parts[strings.ToLower(name)] = fmt.Sprintf("%q", values)
	}
	o.mu.Lock()
	o.received = append(o.received, parts)
	o.mu.Unlock()
	setHeaders(w.Header(), []string{"Cache-Control", "private", "ETag", `"1"`}, "")
	if strings.HasPrefix(r.RequestURI, "/stale/") {
		setHeaders(w.Header(), []string{"Cache-Control", "max-age=60", "Age", "61"}, "")
	}
}

// receive sends a request with one header, if part is one. It returns what arrived, and the response.
func (o *recordingOrigin) receive(t *testing.T, c *client, method, target, part string) (map[string]string, fullResponse) {
	var body io.Reader
	if method != "GET" && method != "HEAD" {
		body = strings.NewReader("x")
	}
	req := c.request(t, method, target, body)
	req.Host = "cached.test"
	if strings.HasPrefix(target, "/bypassed/") { // a host with routes would refuse dot segments
		req.Host = "bypassed.test"
	}
	req.Header.Set("User-Agent", "test")
	if isHeaderPart(part) {
		req.Header.Set(part, "7")
		if value, ok := comparedValues[part]; ok {
			req.Header.Set(part, value)
		}
	}
	resp := c.do(t, req)
	o.mu.Lock()
	defer o.mu.Unlock()
	received := o.received
	o.received = nil
	if len(received) != 1 {
		t.Fatalf("%s %s with %s over %s: status %d after %d origin requests, want one",
			method, target, part, c.name, resp.StatusCode, len(received))
	}
	return received[0], resp
}

// compare sends a request directly and through edge, and describes each part that differs.
func (o *recordingOrigin) compare(t *testing.T, direct, edge *client, kind requestKind, folder, part string) map[string]string {
	target := "/a"
	if !isHeaderPart(part) {
		target = part
	}
	url := "/" + kind.state + "/" + folder + target
	status := map[string]string{"marked": "detail=hit-for-miss", "stale": "fwd=stale"}[kind.state]
	if status != "" {
		o.receive(t, edge, "GET", url, "user-agent")
	}
	want, _ := o.receive(t, direct, kind.method, url, part)
	got, resp := o.receive(t, edge, kind.method, url, part)
	if !isHeaderPart(part) && !strings.Contains(resp.Header.Get("Cache-Status"), status) {
		t.Errorf("%s: Cache-Status is %q, want %s", url, resp.Header.Get("Cache-Status"), status)
	}
	differences := map[string]string{}
	for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(got)) {
		if got[name] == want[name] {
			continue
		}
		change := fmt.Sprintf("%s %s over %s: got %s, want %s", kind.method, url, edge.name, got[name], want[name])
		if name == "target" {
			name = target
		}
		differences[name] = change
	}
	return differences
}

func isAcceptedDifference(kind requestKind, part string) bool {
	for _, accepted := range acceptedDifferences {
		if accepted.when(kind) && slices.Contains(strings.Fields(accepted.parts), part) {
			return true
		}
	}
	return false
}

func TestOriginSeesOnlyListedDifferences(t *testing.T) {
	o := new(recordingOrigin)
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	n, _ := startConfigured(t, `server: {http: ["{http}"], https: ["{https}"], access_log: {format: "off"}}
admin: {listen: "{admin}"}
data: "{data}"
origins: {web: {url: "`+server.URL+`"}}
hosts:
  - {names: [cached.test], origin: web, cache: {key: {query: {deny: ["utm_*"]}}}}
  - {names: [bypassed.test], origin: web, cache: {bypass: true}}
`)
	direct := newClient(t, n, "h1")
	direct.baseURL = server.URL
	seen, parts := map[string]bool{}, comparedParts(t)
	for _, protocol := range protocols {
		edge := newClient(t, n, protocol)
		for _, kind := range comparedKinds {
			for i, part := range parts {
				folder := fmt.Sprint(protocol, "-", kind.method, "-", i)
				for name, change := range o.compare(t, direct, edge, kind, folder, part) {
					seen[name] = true
					if !isAcceptedDifference(kind, name) {
						t.Errorf("%s is not in acceptedDifferences: %s", name, change)
					}
				}
			}
		}
	}
	for _, accepted := range acceptedDifferences {
		for part := range strings.FieldsSeq(accepted.parts) {
			if !seen[part] {
				t.Errorf("%s never differs, but is accepted because %s", part, accepted.reason)
			}
		}
	}
}

func TestReferenceNamesEachChangedHeader(t *testing.T) {
	page := string(must(os.ReadFile("../docs/reference/http.md")))
	_, section, _ := strings.Cut(page, "\n## Changes to requests\n")
	section, _, _ = strings.Cut(strings.ToLower(section), "\n## ")
	for _, accepted := range acceptedDifferences {
		for part := range strings.FieldsSeq(accepted.parts) {
			if isHeaderPart(part) && !strings.Contains(section, "`"+part+"`") {
				t.Errorf(`want %s under "Changes to requests" in the HTTP reference`, part)
			}
		}
	}
}
