package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go/http3"

	"edgecdn/server/wiretest"
)

// protocols lists one client protocol per HTTP version. h1 is plain text; newClient also accepts h1s,
// which is HTTP/1.1 over TLS.
var protocols = []string{"h1", "h2", "h3"}

// client sends requests to a node over a single protocol. Clients do not share connections.
type client struct {
	*http.Client
	name, baseURL string
}

func newClient(t *testing.T, n *node, protocol string) *client {
	t.Helper()
	c := &client{name: protocol, baseURL: "https://" + n.https}
	if protocol == "h1" {
		c.baseURL = "http://" + n.http
	}
	transport := newTransport(t, n, protocol)
	c.Client = &http.Client{
		Transport:     transport,
		Timeout:       2 * time.Minute,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return c
}

func newTransport(t *testing.T, n *node, protocol string) http.RoundTripper {
	t.Helper()
	if protocol == "h3" {
		transport := &http3.Transport{TLSClientConfig: clientTLSConfig(t, n), DisableCompression: true}
		t.Cleanup(func() { transport.Close() })
		return transport
	}
	var enabled http.Protocols
	enabled.SetHTTP1(protocol == "h1" || protocol == "h1s")
	enabled.SetHTTP2(protocol == "h2")
	transport := &http.Transport{TLSClientConfig: clientTLSConfig(t, n), Protocols: &enabled, DisableCompression: true, MaxIdleConnsPerHost: 1000}
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// clientTLSConfig returns a TLS configuration that trusts the node's development CA.
func clientTLSConfig(t *testing.T, n *node) *tls.Config {
	t.Helper()
	pem, err := os.ReadFile(n.caFile())
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		t.Fatalf("%s: no certificate", n.caFile())
	}
	return &tls.Config{RootCAs: pool}
}

// request returns a request whose target is sent verbatim.
func (c *client) request(t *testing.T, method, target string, body io.Reader) *http.Request {
	t.Helper()
	req, err := http.NewRequest(method, c.baseURL, body)
	if err != nil {
		t.Fatal(err)
	}
	req.URL.Opaque = target
	if strings.HasPrefix(target, "//") { // otherwise parsed as an authority
		req.URL.Opaque = "//" + req.URL.Host + target
	}
	return req
}

// fullResponse is a response whose body has been read.
type fullResponse struct {
	*http.Response
	body string
}

func (c *client) do(t *testing.T, req *http.Request) fullResponse {
	t.Helper()
	a, err := c.tryDo(req)
	if err != nil {
		t.Fatalf("%s %s: %v", c.name, req.URL.Opaque, err)
	}
	return a
}

func (c *client) tryDo(req *http.Request) (fullResponse, error) { return c.tryDoWithPause(req, nil) }

// tryDoWithPause calls pause, unless it is nil, between the header and the body.
func (c *client) tryDoWithPause(req *http.Request, pause func()) (fullResponse, error) {
	sender := *c.Client
	if h3, ok := c.Transport.(*http3.Transport); ok {
		sender.Transport = wiretest.ResendAfterOwnClose{RoundTripper: h3}
	}
	resp, err := sender.Do(req)
	if err != nil {
		return fullResponse{}, err
	}
	defer resp.Body.Close()
	if pause != nil {
		pause()
	}
	body, err := io.ReadAll(resp.Body)
	return fullResponse{resp, string(body)}, err
}

// get fetches target. fields are request headers: name, value, name, value.
func (c *client) get(t *testing.T, target string, fields ...string) fullResponse {
	t.Helper()
	req := c.request(t, "GET", target, nil)
	for i := 0; i < len(fields); i += 2 {
		req.Header.Set(fields[i], fields[i+1])
	}
	return c.do(t, req)
}

func (a fullResponse) want(t *testing.T, status int, cacheStatus string) {
	t.Helper()
	if a.StatusCode != status {
		t.Errorf("%s %s: status %d, want %d; %d bytes: %q", a.Proto, a.Request.URL.Opaque, a.StatusCode, status, len(a.body), a.body[:min(60, len(a.body))])
	}
	if got := a.Header.Get("Cache-Status"); !regexp.MustCompile("^" + cacheStatus + "$").MatchString(got) {
		t.Errorf("%s %s: Cache-Status %q, want %s", a.Proto, a.Request.URL.Opaque, got, cacheStatus)
	}
}

// rawHTTP1 sends text to a plain HTTP listener, and returns everything it receives until the connection
// closes.
func rawHTTP1(t *testing.T, address, text string) string {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(waitTimeout))
	if _, err := io.WriteString(conn, text); err != nil {
		t.Fatal(err)
	}
	response, err := io.ReadAll(conn)
	if err != nil {
		t.Fatal(err)
	}
	return string(response)
}

// scriptedResponseTarget returns a target for which the sample origin sends a scripted response. params
// are its query parameters: name, value, name, value.
func scriptedResponseTarget(params ...string) string {
	var query strings.Builder
	for i := 0; i < len(params); i += 2 {
		fmt.Fprintf(&query, "&%s=%s", params[i], url.QueryEscape(params[i+1]))
	}
	return "/_origin/respond?" + strings.TrimPrefix(query.String(), "&")
}
