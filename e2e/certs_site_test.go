package e2e

// ACME combined with other site features, and with third-party clients.

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/testlevel"
)

const (
	redirectToHTTPS = `redirects: [{scheme: http, to: "https://{host}{target}", status: 301}]`
	requirePassword = `access: {users: {ann: "{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g="}}` // "password"
)

// startStandaloneNode starts a node without a cluster. The returned reload function sets its ACME
// names.
func startStandaloneNode(t *testing.T, listeners, hosts string) (f *certFleet, n *certNode, reload func(names string)) {
	testlevel.RequireRelease(t)
	f = newCertFleet(t, 1, longLifetime)
	n = f.nodes[0]
	write := func(tls string) {
		writeFile(t, n.args[2], n.expandPlaceholders(fmt.Sprintf(`data: "{data}"
server: {%s, tls: {unknown: refuse, %s}}
admin: {listen: "{admin}"}
origins: {o: {directory: %q}}
hosts: [%s]
`, listeners, tls, t.TempDir(), hosts)))
	}
	write("")
	n.start(t)
	return f, n, func(names string) {
		write(fmt.Sprintf("acme: {ca: %q, ca_root: %q, resolvers: [%q], email: ops@example.com, names: [%s]}", f.ca.directoryURL, f.ca.root, f.resolver, names))
		edge(t, "reload", "--data", n.dataDir)
	}
}

func TestCertsChallengesPrecedeRedirectsAndAccessChecks(t *testing.T) {
	clientCA, _ := writeSelfSigned(t, t.TempDir())
	var names, hosts []string
	for i, policy := range []string{redirectToHTTPS, requirePassword, "access: {ask: {origin: o, path: /missing}}", "client_ca: " + clientCA} {
		names = append(names, fmt.Sprintf("www%d.single.example", i))
		hosts = append(hosts, fmt.Sprintf("{names: [%s], origin: o, %s}", names[i], policy))
	}
	for challenge, listeners := range map[string]string{"http-01": `http: ["{http}"], https: ["{https}"]`, "tls-alpn-01": `https: ["{https}"]`} {
		t.Run(challenge, func(t *testing.T) {
			f, n, reload := startStandaloneNode(t, listeners, strings.Join(hosts, ","))
			f.ca.challengeType.Store(challenge)
			reload(strings.Join(names, ","))
			eventually(t, "all names have a certificate", func() bool { return metric(t, n.node, "edge_tls_acme_obtained_total") == 4 })
			f.wantEqual("orders", f.ca.orderCount(), 4)
		})
	}
}

// The certificate lasts 15 s, so the node renews it by itself.
func TestCertsRenewalFailsBecauseDNSMoved(t *testing.T) {
	testlevel.RequireRelease(t)
	t.Parallel()
	const name = "www.moving.example"
	var pointsTo atomic.Value
	pointsTo.Store("127.0.0.1")
	f := &certFleet{t: t, http: freeAddress(t), https: freeAddress(t), dns: freeAddress(t), cluster: freeAddress(t), hosts: []string{name}}
	f.origin = fmt.Sprintf("directory: %q", t.TempDir())
	f.resolver = serveDNS(t, func(w dns.ResponseWriter, query *dns.Msg) {
		reply := new(dns.Msg).SetReply(query)
		if query.Question[0].Qtype == dns.TypeA {
			reply.Answer = []dns.RR{must(dns.NewRR(fmt.Sprint(name, ". A ", pointsTo.Load())))}
		}
		w.WriteMsg(reply)
	})
	f.ca = startCA(t, f.resolver, f.http, f.https, 15*time.Second)
	n := f.addNode()
	f.start()
	eventuallyWithin(t, 2*waitTimeout, "a certificate", func() bool { return metric(t, n.node, "edge_tls_acme_obtained_total") > 0 })
	pointsTo.Store("127.0.0.9")
	eventuallyWithin(t, 3*waitTimeout, "a renewal fails", func() bool { return metric(t, n.node, "edge_tls_acme_failures_total") > 0 })
	f.awaitFailure(n)
	eventually(t, "edge status names the cause", func() bool {
		status, _, _ := run(t, n.program, "status", "--data", n.dataDir)
		return strings.Contains(status, "cannot renew the certificate for "+name+": "+name+" points to 127.0.0.9, not to a known address of a node; the CA reports")
	})
}

func TestCertsOfASingleNode(t *testing.T) {
	const a, b, c, limited = "a.single.example", "b.single.example", "c.single.example", "limited.single.example"
	f, n, reload := startStandaloneNode(t, `http: ["{http}"], https: ["{https}"]`, `{names: ["*"], origin: o}`)
	value := func(name string) int { return int(metric(t, n.node, "edge_tls_"+name)) }

	// A name that the CA refuses is reported, and does not delay other names.
	reload(blockedName + "," + a + "," + b)
	first := f.awaitCertificate(waitTimeout, a, "")
	f.awaitCertificate(waitTimeout, b, "")
	wantAll(t, f.awaitFailure(n).LastError, "rejectedIdentifier")
	n.awaitOutput(t, `"ERROR","msg":"cannot obtain a certificate","name":"`+blockedName)
	f.wantEqual("certificate of the refused name", n.servedSerial(blockedName), "")
	f.wantEqual("missing", value("acme_missing_certificates"), 1)
	f.wantEqual("failures", value("acme_failures_total"), 1)
	expires := value(`certificate_expiry_timestamp_seconds{key="ecdsa",name="` + a + `"}`)
	f.wantEqual("expiry", time.Until(time.Unix(int64(expires), 0)).Round(time.Hour), longLifetime)

	f.renew(n, a)
	renewed := f.awaitCertificate(waitTimeout, a, first)
	f.wantEqual("obtained, with the renewal", value("acme_obtained_total"), 3)

	// A 429 for one name does not delay others either. Reloads keep the certificates of unchanged
	// names.
	f.ca.refuseOnce("/order-plz", 429, "rateLimited", "1")
	began := time.Now()
	reload(a + "," + limited)
	f.wantEqual("the next attempt is a minute away", f.awaitFailure(n).NextAttempt.Sub(began) >= 59*time.Second, true)
	reload(a + "," + limited + "," + c)
	eventually(t, "the added name is served", func() bool {
		f.wantEqual("certificate during the reload", n.servedSerial(a), renewed)
		return n.servedSerial(c) != ""
	})
	f.wantEqual("certificate of the removed name", n.servedSerial(b), "")
	f.wantEqual("certificate of the limited name", n.servedSerial(limited), "")
	eventually(t, "an operator may order after Retry-After", func() bool {
		_, _, code := run(t, n.program, "certs", "renew", limited, "--data", n.dataDir)
		return code == 0
	})

	n.kill()
	f.ca.kill()
	n.start(t)
	f.wantEqual("certificate after a restart without the CA", n.servedSerial(a), renewed)
	f.wantEqual("missing after the restart", value("acme_missing_certificates"), 0)
}

func TestCertsProtectedSiteWithRealClients(t *testing.T) {
	for _, program := range []string{"curl", "openssl", "gtlsclient"} {
		requireProgram(t, program)
	}
	full(t)
	f := newCertFleet(t, 2, longLifetime)
	var fetches atomic.Int64
	origin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Cache-Control", "public, max-age=3600")
		fmt.Fprint(w, "fetch ", fetches.Add(1))
	}))
	t.Cleanup(origin.Close)
	f.origin = fmt.Sprintf("url: %q, shield: n1", origin.URL)
	f.hostSettings = redirectToHTTPS + ", " + requirePassword
	f.ca.challengeType.Store("http-01")
	f.start().addHosts(f.nodes[1:], customerName) // n2 orders, and n1 responds to the CA
	f.awaitOrderingNode(customerName)
	f.addHosts(f.nodes[:1])
	serial, root := f.awaitCertificate(waitTimeout, customerName, ""), filepath.Join(t.TempDir(), "root.pem")
	response := must(f.ca.client.Get("https://" + f.ca.managementURL + "/roots/0"))
	defer response.Body.Close()
	writeFile(t, root, string(must(io.ReadAll(response.Body))))

	const page = customerName + "/page"
	client := func(program string, args ...string) string {
		stdout, stderr, _ := run(t, program, args...)
		return stdout + stderr
	}
	check := func(body string) {
		t.Helper()
		for _, n := range f.nodes {
			curl := func(args ...string) string {
				return client("curl", append(args, "-isS", "--noproxy", "*", "--cacert", root, "--connect-to", ":80:"+n.http, "--connect-to", ":443:"+n.https)...)
			}
			wantAll(t, curl("-L", "http://"+customerName+"/.well-known/acme-challenge/unknown"), "HTTP/1.1 301", "HTTP/2 401")
			wantAll(t, curl("-u", "ann:password", "https://"+page), "HTTP/2 200", body)
			wantAll(t, client("openssl", "s_client", "-tls1_2", "-connect", n.https, "-servername", customerName, "-verify_hostname", customerName, "-CAfile", root), "Verified peername: "+customerName)
			_, port, _ := net.SplitHostPort(n.https)
			wantAll(t, client("gtlsclient", "--sni="+customerName, "--no-quic-dump", "--exit-on-all-streams-close", n.ip, port, "https://"+page), "[:status: 401]")
			f.wantEqual("certificate of "+n.name, n.servedSerial(customerName), serial)
		}
	}
	check("fetch 1")
	f.renew(f.nodes[0], customerName)
	serial = f.awaitCertificate(waitTimeout, customerName, serial)
	edge(t, "purge", "--data", f.nodes[1].dataDir, "https://"+page)
	edge(t, "reload", "--data", f.nodes[0].dataDir)
	check("fetch 2")
	f.ca.kill()
	f.nodes[1].signal(t, syscall.SIGTERM)
	f.nodes[1].wait(t)
	f.start()
	check("fetch 2")
	f.wantEqual("orders", f.ca.orderCount(), 2)
	for _, n := range f.nodes {
		f.wantEqual("a key is in the log", strings.Contains(n.output.String(), "PRIVATE KEY"), false)
	}
}

func TestCertsExternalAccountBinding(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 2, longLifetime)
	f.ca.kill()
	f.ca = startPebble(t, f.resolver, f.http, f.https, longLifetime, true)
	n, secret := f.nodes[0], filepath.Join(t.TempDir(), "eab.secret")
	wrongKey := strings.ToLower(externalAccountKey)
	useKey := func(key string) {
		writeFile(t, secret, key+"\r\n")
		for _, n := range f.nodes {
			n.acmeYAML = fmt.Sprintf("hosts: true, eab: {key_id: %s, secret_file: %q}", externalAccountID, secret)
			f.writeConfig(n)
			edge(t, "reload", "--data", n.dataDir)
		}
	}
	failsWith := func(text string) {
		eventually(t, "the error says "+text, func() bool { return strings.Contains(f.awaitFailure(n).LastError, text) })
	}
	f.start().addHosts(f.nodes, customerName)
	failsWith("set acme.eab")
	useKey(wrongKey)
	failsWith("check acme.eab")
	f.wantEqual("accounts without a valid binding", f.ca.accountCount(), 0)

	useKey(externalAccountKey) // ends the backoff
	serial := f.awaitCertificate(waitTimeout, customerName, "")

	// On each node, the account still works after the binding key has become invalid.
	useKey(wrongKey)
	for _, n := range f.nodes {
		f.renew(n, customerName)
		serial = f.awaitCertificate(waitTimeout, customerName, serial)
	}
	f.wantEqual("accounts", f.ca.accountCount(), 1)
	for _, n := range f.nodes {
		shown := n.output.String() + edge(t, "certs", "--json", "--data", n.dataDir)
		f.wantEqual("the key is shown", strings.Contains(strings.ToLower(shown), wrongKey), false)
		f.wantEqual("the account key was replaced", strings.Contains(shown, "replacing the ACME account"), false)
	}
}

// A node that lacks a file for ACME serves its certificates, but sends the CA nothing until a reload finds the file.
func TestCertsWithoutTheRootFile(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 1, longLifetime)
	f.hostSettings = `}, {names: [localhost], origin: o` // a node with only one host would refuse to start
	n := f.nodes[0]
	f.start().addHosts(f.nodes, customerName)
	serial := f.awaitCertificate(waitTimeout, customerName, "")
	root := string(must(os.ReadFile(f.ca.root)))
	n.kill()
	f.wantEqual("error in removing the file", os.Remove(f.ca.root), nil)

	connections := f.ca.acceptedConns.Load()
	f.startNode(n)
	eventually(t, "the stored certificate is served", func() bool { return n.servedSerial(customerName) == serial })
	f.addHosts(f.nodes, "shop.customer.example")
	wantAll(t, f.awaitFailure(n).LastError, f.ca.root)
	f.wantEqual("connections to the CA", f.ca.acceptedConns.Load(), connections)

	writeFile(t, f.ca.root, root)
	edge(t, "reload", "--data", n.dataDir)
	f.awaitCertificate(waitTimeout, "shop.customer.example", "")
	f.wantEqual("orders", f.ca.orderCount(), 2)
}
