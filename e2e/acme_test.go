package e2e

// ACME dns-01 challenges, served by edge's own DNS server to a local CA.

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/testlevel"
)

const dnsChallengeConfig = `node: {name}
data: "{data}"
server:
  http: ["{http}"]
  https: ["{https}"]
  tls: {unknown: refuse, acme: {names: ["*.cdn.example", cdn.example], challenge: dns, ca: "{ca}", ca_root: "{root}"}}
admin: {listen: "{admin}"}
cluster: {listen: "{listen}", advertise: "{listen}", preset: local, seeds: ["{seed}"], secrets: [the secret of all nodes]}
origins: {o: {url: "http://127.0.0.1:1"}}
hosts: [{names: ["*"], origin: o}]
dns:
  listen: ["{dns}"]
  response_limits: {off: true}
  zones: [{name: cdn.example, name_servers: [ns1.cdn.example], dynamic: [{name: www}]}]
`

// queryTXT returns the TXT records that a DNS server has for name.
func queryTXT(t *testing.T, server, name string) (all []string) {
	t.Helper()
	m := new(dns.Msg)
	m.SetQuestion(name, dns.TypeTXT)
	answer, err := dns.Exchange(m, server)
	if err != nil {
		t.Logf("%s: %v", server, err)
		return nil
	}
	for _, rr := range answer.Answer {
		all = append(all, strings.Join(rr.(*dns.TXT).Txt, ""))
	}
	return all
}

// Two nodes of a cluster obtain certificates for a wildcard and for its parent domain. Both challenges
// use the same TXT name, and the CA queries only the first node's DNS server. TXT records that an
// operator adds also reach all nodes, survive a restart and can be deleted.
func TestACMEChallengesThroughOwnDNS(t *testing.T) {
	testlevel.RequireRelease(t)
	listen, addrs := freeAddresses(t, "127.0.0.1", "127.0.0.1"), freeAddresses(t, "127.0.0.1", "127.0.0.1")
	ca := startCA(t, addrs[0], freeAddress(t), freeAddress(t), longLifetime)
	directory, root := ca.directoryURL, ca.root
	var nodes []*node
	for i := range 2 {
		n := newNode(t)
		text := strings.NewReplacer("{name}", string(rune('a'+i)), "{listen}", listen[i], "{seed}", listen[0], "{dns}", addrs[i], "{ca}", directory, "{root}", root).Replace(dnsChallengeConfig)
		file := filepath.Join(n.dataDir, "edge.yaml")
		writeFile(t, file, n.expandPlaceholders(text))
		n.args = []string{"serve", "--config", file}
		n.start(t)
		nodes = append(nodes, n)
	}
	certNames := func(n *node, name string) []string {
		conn, err := tls.Dial("tcp", n.https, &tls.Config{ServerName: name, InsecureSkipVerify: true})
		if err != nil {
			return nil
		}
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].DNSNames
	}
	for i, n := range nodes {
		eventuallyWithin(t, 4*waitTimeout, "certificates of both names", func() bool {
			return slices.Contains(certNames(n, "any.cdn.example"), "*.cdn.example") && slices.Contains(certNames(n, "cdn.example"), "cdn.example")
		})
		if certNames(n, "a.b.cdn.example") != nil {
			t.Errorf("node %d shows a certificate for what is below the wildcard's names", i)
		}
	}
	const challenge, own = "_acme-challenge.cdn.example.", "_own.cdn.example."
	eventually(t, "proofs are taken away again", func() bool { return len(queryTXT(t, addrs[0], challenge))+len(queryTXT(t, addrs[1], challenge)) == 0 })

	edge(t, "dns", "txt", "put", own, "one", "two", "--data", nodes[1].dataDir)
	want := []string{"one", "two"}
	everywhere := func(want []string) func() bool {
		return func() bool {
			return slices.Equal(queryTXT(t, addrs[0], own), want) && slices.Equal(queryTXT(t, addrs[1], own), want)
		}
	}
	eventually(t, "all responders have the records", everywhere(want))
	nodes[0].signal(t, os.Interrupt)
	nodes[0].wait(t)
	nodes[0].start(t)
	eventually(t, "they are there after a restart", everywhere(want))
	edge(t, "dns", "txt", "put", own, "two", "--data", nodes[0].dataDir)
	eventually(t, "one is gone everywhere", everywhere([]string{"two"}))
	if out := edge(t, "dns", "txt", "--data", nodes[1].dataDir); !strings.Contains(out, own) || !strings.Contains(out, `["two"]`) {
		t.Errorf("edge dns txt:\n%s", out)
	}
	edge(t, "dns", "txt", "delete", own, "--data", nodes[1].dataDir)
	eventually(t, "all are gone", everywhere(nil))
}

// writeSelfSigned writes a self-signed certificate for 127.0.0.1 and its key, and returns their paths.
func writeSelfSigned(t *testing.T, dir string) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "authority"}, NotAfter: time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		KeyUsage:    x509.KeyUsageDigitalSignature | x509.KeyUsageCertSign,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	cert, key = filepath.Join(dir, "authority.pem"), filepath.Join(dir, "authority.key")
	writeFile(t, cert, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	writeFile(t, key, string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})))
	return cert, key
}

// The guide's example gets a wildcard on a single node, for a domain whose DNS is hosted elsewhere.
func TestACMEWildcardOfTheGuide(t *testing.T) {
	testlevel.RequireRelease(t)
	edgeDNS := freeAddress(t)
	resolver := startResolver(t, edgeDNS)
	ca := startCA(t, resolver, freeAddress(t), freeAddress(t), longLifetime)
	testCA := `ca: "` + ca.directoryURL + `", ca_root: "` + ca.root + `", resolvers: ["` + resolver + `"], `
	example := strings.NewReplacer(
		`":80"`, `"{http}"`,
		`":443"`, `"{https}"`,
		"192.0.2.1:53", edgeDNS,
		"acme: {", "acme: {"+testCA,
		"acme.example.com", "cdn.example",
		"example.com", "delegated.example",
	).Replace(yamlFromGuide(t, "tls.md", "delegate: acme.example.com"))
	n, _ := startConfigured(t, "data: {data}\nadmin: {listen: \"{admin}\"}\n"+example)
	for _, name := range []string{"any.delegated.example", "delegated.example"} {
		eventuallyWithin(t, 4*waitTimeout, "a certificate for "+name, func() bool {
			conn, err := tls.Dial("tcp", n.https, &tls.Config{ServerName: name, InsecureSkipVerify: true})
			if err != nil {
				return false
			}
			defer conn.Close()
			return conn.ConnectionState().PeerCertificates[0].VerifyHostname(name) == nil
		})
	}
}
