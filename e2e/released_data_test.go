package e2e

// These tests open data directories that earlier releases wrote. testdata/released/README.md describes them.

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

const (
	fixtureLifetime = 50 * 365 * 24 * time.Hour // of certificates and responses
	fixtureName     = "www.single.example"      // has a certificate
)

// fixtureNode is the only node of a cluster, with an origin, a published site and a CA.
type fixtureNode struct {
	*node
	ca *testCA
}

// newFixtureNode prepares a node whose origin responds with body.
func newFixtureNode(t *testing.T, body string) *fixtureNode {
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", fmt.Sprint("max-age=", int(fixtureLifetime.Seconds())))
		w.Header().Set("Content-Type", "text/plain")
		switch r.URL.Path {
		case "/vary":
			w.Header().Set("Vary", "Accept-Language")
			io.WriteString(w, body+" in "+r.Header.Get("Accept-Language"))
		case "/text":
			io.WriteString(w, strings.Repeat(body, 1000))
		case "/deep":
			http.NotFound(w, r)
		case "/film":
			w.Header().Set("ETag", `"`+body+`"`)
			http.ServeContent(w, r, "", time.Time{}, strings.NewReader(strings.Repeat(body, 6<<20)))
		default:
			w.Header().Set("Surrogate-Key", r.URL.Path[1:])
			io.WriteString(w, body)
		}
	}))
	t.Cleanup(origin.Close)
	n := &fixtureNode{node: newNode(t)}
	n.ca = startCA(t, startResolver(t, ""), n.http, n.https, fixtureLifetime)
	config := fmt.Sprintf(`node: n1
data: "{data}"
store: {disk: [{path: "{data}/cache", bytes: 256MiB}]}
server:
  http: ["{http}"]
  https: ["{https}"]
  tls: {acme: {ca: %q, ca_root: %q, email: Ops+cdn@example.com, names: [%s]}}
admin: {listen: "{admin}"}
cluster: {listen: %q, preset: local, secrets: [the secret of all nodes]}
origins: {web: {url: %[5]q}, app: {url: %[5]q, try: ["{path}", /app.html]}}
hosts:
  - {names: [a.test], origin: web}
  - {names: [app.test], origin: app}
  - {names: [www.example.com], origin: published}
  - {names: ['*.preview.example.com'], origin: published, previews: true}
`, n.ca.directoryURL, n.ca.root, fixtureName, freeAddress(t), origin.URL)
	file := filepath.Join(t.TempDir(), "edge.yaml")
	writeFile(t, file, n.expandPlaceholders(config))
	n.args = []string{"serve", "--config", file}
	return n
}

// body returns the body of a response.
func (n *fixtureNode) body(t *testing.T, host, path string) string {
	t.Helper()
	return n.send(t, "GET", host, path).body
}

func (n *fixtureNode) send(t *testing.T, method, host, path string, header ...string) fullResponse {
	t.Helper()
	c := &client{Client: http.DefaultClient, baseURL: "http://" + n.http}
	req := c.request(t, method, path, nil)
	req.Host = host
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	return c.do(t, req)
}

// fixtureResponses are in the archives from release 0.12 on. body is what a later release must respond with.
var fixtureResponses = []struct {
	path   string
	header []string
	body   string
}{
	{"/vary", []string{"Accept-Language", "en"}, "stored in en"},
	{"/vary", []string{"Accept-Language", "de"}, "stored in de"},
	{"/film", []string{"Range", "bytes=1048572-1048583"}, "storedstored"}, // the end of a slice, and the start of the next
	{"/text", []string{"Accept-Encoding", "identity"}, strings.Repeat("stored", 1000)},
	{"/tagged", nil, "stored"},
	{"/purged-by-tag", nil, "fetched"},
	{"/purged-softly", nil, "fetched"},
	{"/written", nil, "fetched"},
}

// hasCompressedCopy reports whether /text is sent from a stored copy in Brotli.
func (n *fixtureNode) hasCompressedCopy(t *testing.T) bool {
	header := n.send(t, "GET", "a.test", "/text", "Accept-Encoding", "br").Header
	return header.Get("Content-Encoding") == "br" && header.Get("Content-Length") != "" &&
		strings.Contains(header.Get("Cache-Status"), "; hit")
}

// wantFixtureResponses checks the responses that only the archives from release 0.12 on have.
func (n *fixtureNode) wantFixtureResponses(t *testing.T) {
	if !n.hasCompressedCopy(t) {
		t.Error("the first request gets no compressed copy, want the stored one")
	}
	for _, c := range fixtureResponses {
		if got := n.send(t, "GET", "a.test", c.path, c.header...).body; got != c.body {
			t.Errorf("%s with %q: %.20q, want %.20q", c.path, c.header, got, c.body)
		}
	}
	mustRun(t, n.program, "purge", "--wait", "--data", n.dataDir, "--group", "a.test", "tagged")
	if got := n.body(t, "a.test", "/tagged"); got != "fetched" {
		t.Errorf("after a purge of its stored tag, /tagged is %q, want it fetched", got)
	}
}

// wantFixtureCopy checks the response from a try list, which only the archives from release 0.14 on have.
func (n *fixtureNode) wantFixtureCopy(t *testing.T) {
	got := n.send(t, "GET", "app.test", "/deep")
	if got.body != "stored" || strings.Contains(strings.ToLower(fmt.Sprint(got.Header)), "edge-source") {
		t.Errorf("/deep is %q with %v, want it stored and without its source", got.body, got.Header)
	}
	mustRun(t, n.program, "purge", "--wait", "--data", n.dataDir, "http://app.test/app.html")
	if got := n.body(t, "app.test", "/deep"); got != "fetched" {
		t.Errorf("after a purge of its file, /deep is %q, want it fetched", got)
	}
}

// certificateStart returns when the certificate for fixtureName became valid, or the zero time if there is none.
func (n *fixtureNode) certificateStart() time.Time {
	conn, err := tls.Dial("tcp", n.https, &tls.Config{ServerName: fixtureName, InsecureSkipVerify: true})
	if err != nil {
		return time.Time{}
	}
	defer conn.Close()
	leaf := conn.ConnectionState().PeerCertificates[0]
	if !strings.HasPrefix(leaf.Issuer.CommonName, "Pebble") {
		return time.Time{}
	}
	return leaf.NotBefore
}

// TestSaveData writes a new fixture with the program in EDGE_BIN.
func TestSaveData(t *testing.T) {
	archive := os.Getenv("EDGE_SAVE_DATA")
	if archive == "" {
		t.Skip("EDGE_SAVE_DATA names no archive to write")
	}
	n := newFixtureNode(t, "stored")
	n.start(t)
	eventually(t, "the node has its certificate", func() bool { return !n.certificateStart().IsZero() })
	n.publish(t, 0, siteDir(t, "index.html", "one", "first.js", "first"))
	n.publish(t, 0, siteDir(t, "index.html", "two", "docs/index.html", "docs"))
	preview := siteDir(t, "index.html", "preview")
	mustRun(t, n.program, "publish", "--data", n.dataDir, "--host", "pr-7.preview.example.com", preview)
	for _, path := range []string{"/kept", "/kept", "/purged", "/purged"} {
		n.body(t, "a.test", path)
	}
	for _, c := range fixtureResponses {
		n.send(t, "GET", "a.test", c.path, c.header...)
	}
	n.body(t, "app.test", "/deep")
	eventually(t, "the text has a compressed copy", func() bool { return n.hasCompressedCopy(t) })
	eventually(t, "all objects are on disk", func() bool {
		const others = 7 // /kept, /purged, /deep, the marker of /vary, two slices and the copy
		return int(metricSum(t, n.node, "edge_store_objects", `tier="disk"`)) >= len(fixtureResponses)+others
	})
	mustRun(t, n.program, "purge", "--data", n.dataDir, "http://a.test/purged")
	mustRun(t, n.program, "purge", "--data", n.dataDir, "--group", "a.test", "purged-by-tag")
	mustRun(t, n.program, "purge", "--data", n.dataDir, "--soft", "http://a.test/purged-softly")
	n.send(t, "POST", "a.test", "/written")
	mustRun(t, n.program, "block", "--data", n.dataDir, "--for", "24h", "198.51.100.66")
	n.signal(t, os.Interrupt)
	n.wait(t)
	mustRun(t, "tar", "-C", n.dataDir, "--exclude=admin.*", "--exclude=tls", "--exclude=reserve",
		"--owner=0", "--group=0", "--numeric-owner", "-Sczf", archive, ".")
}

func TestDataOfEarlierReleasesOpens(t *testing.T) {
	full(t)
	for _, release := range []string{"0.2", "0.11", "0.12", "0.14"} {
		t.Run(release, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			n := newFixtureNode(t, "fetched")
			n.ca.intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
				w.WriteHeader(http.StatusServiceUnavailable)
			})
			mustRun(t, "tar", "-C", n.dataDir, "--no-same-owner", "-xzf", "testdata/released/"+release+".tar.gz")
			n.start(t)
			awaitMetric(t, n.node, 0, "edge_purge_fenced")

			if got := n.certificateStart(); got.IsZero() || got.After(began) {
				t.Errorf("the certificate is from %v, want the stored one", got)
			}
			for path, want := range map[string]string{"/kept": "stored", "/purged": "fetched"} {
				if got := n.body(t, "a.test", path); got != want {
					t.Errorf("%s: %q, want %q", path, got, want)
				}
			}
			if release != "0.2" && release != "0.11" {
				n.wantFixtureResponses(t)
			}
			if release == "0.14" {
				n.wantFixtureCopy(t)
			}
			n.wantPages(t, "/", "200 two", "/docs/", "200 docs")
			n.publish(t, 0, "--rollback")
			n.wantPages(t, "/", "200 one", "/first.js", "200 first")
			n.publish(t, 0, siteDir(t, "index.html", "three"))
			n.wantPages(t, "/", "200 three")
			if log := n.output.String(); strings.Contains(log, "damaged") {
				t.Errorf("the node finds damage, want none:\n%s", log)
			}
		})
	}
}
