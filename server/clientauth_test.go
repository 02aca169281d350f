package server

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// clientAuthorityFile creates a CA file and a client certificate that the CA has signed.
func clientAuthorityFile(t *testing.T) (file string, client tls.Certificate) {
	t.Helper()
	dir := t.TempDir()
	file = filepath.Join(dir, "ca.pem")
	root := &x509.Certificate{
		Subject: pkix.Name{CommonName: "staff"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	ca, err := generatePair(file, filepath.Join(dir, "ca.key"), root, nil)
	if err != nil {
		t.Fatal(err)
	}
	leaf := &x509.Certificate{
		Subject: pkix.Name{CommonName: "somebody"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature, ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	pair, err := generatePair(filepath.Join(dir, "client.pem"), filepath.Join(dir, "client.key"), leaf, ca)
	if err != nil {
		t.Fatal(err)
	}
	return file, *pair
}

// mtlsEdge is a server on which staff.test requires client certificates and plain.test does not.
type mtlsEdge struct {
	*edge
	setup      setup
	hooks      Hooks
	table      *route.Table
	caFile     string
	clientCert tls.Certificate
}

func startMTLS(t *testing.T) *mtlsEdge {
	t.Helper()
	g := &mtlsEdge{}
	g.caFile, g.clientCert = clientAuthorityFile(t)
	g.setup = setup{hosts: []route.Host{
		{Names: []string{"plain.test"}, Origin: "o"},
		{Names: []string{"staff.test", "*.staff.test"}, ClientCA: g.caFile, Origin: "o",
			Redirects: []route.Redirect{{Scheme: "http", Path: "/go", To: "https://{host}{target}"}}},
	}}
	g.setup.config.HTTP, g.setup.config.HTTPS = []string{"127.0.0.1:0"}, []string{"127.0.0.1:0"}
	g.setup.config.ClientCAs = []string{g.caFile}
	g.setup.config.TLS.Certificates = []Certificate{writeCertificate(t, "all", false, "plain.test", "staff.test", "*.staff.test")}
	g.hooks = g.setup.fillDefaults(t)
	var err error
	if g.table, err = route.NewTable(g.setup.hosts); err != nil {
		t.Fatal(err)
	}
	g.hooks.ClientCA = func(name string) string { return g.table.ClientCA(name) }
	g.edge = startWith(t, g.setup, g.hooks)
	return g
}

// statusVia connects with the given SNI and requests a page of host. It returns the status, or 0 if the
// request failed.
func (g *mtlsEdge) statusVia(t *testing.T, proto message.Proto, sni, host string, certificates ...tls.Certificate) int {
	t.Helper()
	c := g.connect(t, proto, sni, certificates...)
	return g.status(t, c, host)
}

func (g *mtlsEdge) connect(t *testing.T, proto message.Proto, sni string, certificates ...tls.Certificate) *http.Client {
	t.Helper()
	config := &tls.Config{ServerName: sni, InsecureSkipVerify: true, Certificates: certificates}
	if proto == message.HTTP3 {
		tr := &http3.Transport{TLSClientConfig: config, Dial: func(ctx context.Context, _ string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
			return quic.DialAddr(ctx, g.httpsAddr, tc, qc)
		}}
		t.Cleanup(func() { _ = tr.Close() })
		return plainClient(tr)
	}
	tr := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: proto == message.HTTP2, DialContext: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, g.httpsAddr)
	}}
	t.Cleanup(tr.CloseIdleConnections)
	return plainClient(tr)
}

func (g *mtlsEdge) status(t *testing.T, c *http.Client, host string) int {
	t.Helper()
	resp, err := c.Get("https://" + host + "/")
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
	return resp.StatusCode
}

func TestClientCertificates(t *testing.T) {
	g := startMTLS(t)
	_, outsider := clientAuthorityFile(t)
	for _, proto := range []message.Proto{message.HTTP1, message.HTTP2, message.HTTP3} {
		for _, test := range []struct {
			name, sni, host string
			certificates    []tls.Certificate
			want            int
		}{
			{"nobody is asked where none is wanted", "plain.test", "plain.test", nil, 200},
			{"with one", "staff.test", "staff.test", []tls.Certificate{g.clientCert}, 200},
			{"with one, by a wildcard", "a.b.staff.test", "A.B.staff.test.", []tls.Certificate{g.clientCert}, 200},
			{"without", "staff.test", "staff.test", nil, 0},
			{"of a outsider", "staff.test", "staff.test", []tls.Certificate{outsider}, 0},
			{"over a connection to another host", "plain.test", "staff.test", nil, 421},
			{"over a connection to another host, with one at hand", "plain.test", "staff.test", []tls.Certificate{g.clientCert}, 421},
			{"over a connection to nobody", "127.0.0.1", "staff.test", nil, 421},
			{"over a connection to the unknown", "unknown.test", "staff.test:8443", nil, 421},
			{"another host over a guarded connection", "staff.test", "plain.test", []tls.Certificate{g.clientCert}, 200},
			{"names of one host share connections", "x.staff.test", "staff.test", []tls.Certificate{g.clientCert}, 200},
		} {
			if got := g.statusVia(t, proto, test.sni, test.host, test.certificates...); got != test.want {
				t.Errorf("h%d, %s: %d, want %d", proto, test.name, got, test.want)
			}
		}
	}
	asked := false
	config := &tls.Config{ServerName: "plain.test", InsecureSkipVerify: true, GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked = true
		return &g.clientCert, nil
	}}
	if servedCommonName(t, g.httpsAddr, config); asked {
		t.Error("clients of a host without client_ca were asked for a certificate")
	}
}

func TestClientCertificatesOverPlainHTTP(t *testing.T) {
	g := startMTLS(t)
	c := g.h1()
	for path, want := range map[string]int{"/": 403, "/go": 308} {
		r := c.request(t, "GET", path, nil)
		r.Host = "staff.test"
		if resp, body := c.do(t, r); resp.StatusCode != want || strings.Contains(body, "made by the handler") {
			t.Errorf("%s: %s %q", path, resp.Status, body)
		}
	}
}

// After a reload changes the CA, connections and certificates that the old CA verified are refused.
func TestClientAuthorityChanges(t *testing.T) {
	for _, proto := range []message.Proto{message.HTTP1, message.HTTP2, message.HTTP3} {
		g := startMTLS(t)
		open := g.connect(t, proto, "staff.test", g.clientCert)
		if got := g.status(t, open, "staff.test"); got != 200 {
			t.Fatalf("h%d: %d", proto, got)
		}
		file, client := clientAuthorityFile(t)
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(g.caFile, content, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := g.Apply(g.liveConfig.Load().config); err != nil {
			t.Fatal(err)
		}
		if got := g.status(t, open, "staff.test"); got != 421 {
			t.Errorf("h%d: %d over a connection from before", proto, got)
		}
		if got := g.statusVia(t, proto, "staff.test", "staff.test", g.clientCert); got != 0 {
			t.Errorf("h%d: %d with a certificate of the authority before", proto, got)
		}
		if got := g.statusVia(t, proto, "staff.test", "staff.test", client); got != 200 {
			t.Errorf("h%d: %d with one of the new authority", proto, got)
		}
		g.shutdown()
	}
}

// A session with a host that needs no client certificate cannot be resumed with a host that needs one.
func TestTicketsDoNotBypassClientAuth(t *testing.T) {
	g := startMTLS(t)
	sessions := tls.NewLRUClientSessionCache(1)
	handshake := func(sni string, certificates ...tls.Certificate) (resumed bool, err error) {
		c, err := tls.Dial("tcp", g.httpsAddr, &tls.Config{ServerName: sni, InsecureSkipVerify: true, ClientSessionCache: singleKeyCache{sessions},
			Certificates: certificates, MaxVersion: tls.VersionTLS12}) // in TLS 1.2, a rejected certificate fails the client's handshake
		if err != nil {
			return false, err
		}
		defer c.Close()
		return c.ConnectionState().DidResume, nil
	}
	if _, err := handshake("plain.test"); err != nil {
		t.Fatal(err)
	}
	if resumed, err := handshake("plain.test"); err != nil || !resumed {
		t.Errorf("resumed %v, %v", resumed, err)
	}
	if resumed, err := handshake("staff.test"); err == nil {
		t.Errorf("let in without a certificate, resumed %v", resumed)
	}
	if resumed, err := handshake("staff.test", g.clientCert); err != nil || resumed {
		t.Errorf("with a certificate: resumed %v, %v", resumed, err)
	}
	if resumed, err := handshake("staff.test", g.clientCert); err != nil || !resumed {
		t.Errorf("with a certificate, again: resumed %v, %v", resumed, err)
	}
}

// singleKeyCache offers the same session to every server name.
type singleKeyCache struct{ tls.ClientSessionCache }

func (o singleKeyCache) Get(string) (*tls.ClientSessionState, bool) {
	return o.ClientSessionCache.Get("")
}
func (o singleKeyCache) Put(_ string, s *tls.ClientSessionState) { o.ClientSessionCache.Put("", s) }

func TestClientAuthorityFileMustBeValid(t *testing.T) {
	o := setup{config: Config{HTTPS: []string{"127.0.0.1:0"}, ClientCAs: []string{"missing.pem"}}}
	if _, err := New(o.config, o.fillDefaults(t), slog.New(slog.DiscardHandler)); err == nil || !strings.Contains(err.Error(), "client_ca") {
		t.Errorf("a missing file: %v", err)
	}
	empty := filepath.Join(t.TempDir(), "empty.pem")
	if err := os.WriteFile(empty, []byte("nothing"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := loadClientAuthority(empty); err == nil {
		t.Error("a file without certificates was taken")
	}
}
