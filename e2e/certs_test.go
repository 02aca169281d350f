package e2e

// Certificates in a cluster. pebble validates every challenge through edge's own DNS.

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	network "edgecdn/e2e/relay"

	"edgecdn/internal/testlevel"
)

const customerName = "www.customer.example"

func TestCertsOneOrderForSixNodes(t *testing.T) {
	f := newCertFleet(t, 6, longLifetime).start()
	for i, c := range []struct{ challenge, name string }{
		{"http-01", customerName}, {"tls-alpn-01", "shop.customer.example"},
		{"dns-01", "*.cdn.example"}, {"dns-01", "*.delegated.example"}, {"dns-01", "delegated.example"},
	} {
		f.ca.challengeType.Store(c.challenge)
		began := time.Now()
		f.addHosts(f.nodes, c.name)
		f.awaitCertificate(15*time.Second, c.name, "")
		t.Logf("%s with %s: ordered by %s, on all nodes after %v", c.name, c.challenge, f.awaitOrderingNode(c.name).name, time.Since(began).Round(time.Millisecond))
		f.wantEqual("orders", f.ca.orderCount(), i+1)
	}
	f.wantEqual("accounts", f.ca.accountCount(), 1)
	f.wantEqual("connections to the CA", int(f.ca.acceptedConns.Load()), f.ca.orderCount())
	wantAll(t, edge(t, "certs", "--data", f.nodes[3].dataDir), customerName, "acme", "n1,n2,n3,n4,n5,n6")
	eventually(t, "no connection to the CA stays open", func() bool { return f.ca.openConns.Load() == 0 })

	// While the CA is down, start a seventh node, then a node with a wiped disk, then the wiped seed.
	var requests atomic.Int64
	f.ca.intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
		requests.Add(1)
		acmeProblem(w, 503, "serverInternal")
	})
	witness := f.nodes[1]
	for _, n := range []*certNode{f.addNode(), f.nodes[2], f.nodes[0]} {
		if n.process != nil {
			n.kill()
			eventually(t, n.name+" leaves DNS", func() bool { return !slices.Contains(f.dnsAddresses(witness), n.ip) })
			n.dataDir = t.TempDir()
		}
		f.startNode(n)
		eventually(t, n.name+" is ready or in DNS", func() bool {
			return n.readyStatus() == 200 || slices.Contains(f.dnsAddresses(witness), n.ip) || slices.Contains(f.dnsAddresses(n), n.ip)
		})
		for _, name := range f.hosts[1:] {
			f.wantEqual(name+" on "+n.name, n.servedSerial(name), witness.servedSerial(name))
		}
		f.start()
	}
	f.wantEqual("requests to the CA", requests.Load(), int64(0))
}

func TestCertsOrderingNodeIsKilled(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 3, longLifetime)
	for i, step := range []string{"/sign-me-up", "/order-plz", "/chalZ/", "/finalize-order/", "/certZ/"} {
		f.start()
		name, before := fmt.Sprintf("step%d.customer.example", i), f.ca.issuedCertCount()
		var first, reached atomic.Bool
		f.ca.intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
			if !strings.HasPrefix(r.URL.Path, step) || first.Swap(true) {
				pebble.ServeHTTP(w, r)
				return
			}
			pebble.ServeHTTP(httptest.NewRecorder(), r) // the CA handles it, but the response is lost
			reached.Store(true)
			<-r.Context().Done()
		})
		f.addHosts(f.nodes[2:], name)
		eventually(t, "the order reaches "+step, reached.Load)
		f.addHosts(f.nodes[:2])
		edge(t, "reload", "--data", f.nodes[0].dataDir)
		f.nodes[2].kill()
		began := time.Now()
		f.awaitCertificate(time.Minute, name, "")
		issued := f.ca.issuedCertCount() - before
		t.Logf("killed at %s: %d certificates, served after %v", step, issued, time.Since(began).Round(time.Millisecond))
		f.wantEqual("at most two certificates", issued <= 2, true)
	}
}

// The CA's renewal information (ARI) triggers the renewal, which would otherwise begin only after 80 s.
func TestCertsRenewalAfterOrdererIsGone(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 3, 2*time.Minute).start()
	killed := make(chan struct{})
	var ordered atomic.Bool // the order itself also requests renewal information
	f.ca.intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if !strings.Contains(r.URL.Path, "renewalInfo") || !ordered.Load() {
			pebble.ServeHTTP(w, r)
			return
		}
		select { // on a slow machine the renewal could otherwise come first
		case <-killed:
		case <-r.Context().Done():
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"suggestedWindow": {"start": "2020-01-01T00:00:00Z", "end": "2020-01-02T00:00:00Z"}}`)
	})
	f.addHosts(f.nodes[2:], customerName) // the node that the CA reaches does not list the name yet
	gone := f.awaitOrderingNode(customerName)
	ordered.Store(true)
	f.addHosts(f.nodes[:2])
	old := f.awaitCertificate(waitTimeout, customerName, "")
	gone.kill()
	close(killed)
	f.awaitCertificate(55*time.Second, customerName, old)
	f.wantEqual("certificates", f.ca.issuedCertCount(), 2)
	f.wantEqual("replacements", f.ca.replacementOrderCount(), 1)
	f.wantEqual("accounts", f.ca.accountCount(), 1)
}

func TestCertsPartitionDuringRenewal(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 4, longLifetime)
	var relays []*network.Relay
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for _, n := range f.nodes {
		r := must(network.Listen(n.addressWithPortOf(freeAddress(t)), n.advertise, network.Conditions{}))
		relays, n.advertise = append(relays, r), r.Address()
		running.Go(func() { r.Run(t.Context()) })
	}
	f.start().addHosts(f.nodes, customerName)
	old := f.awaitCertificate(waitTimeout, customerName, "")
	// The network splits after the validation, before the new certificate is sent.
	f.ca.intercept(func(w http.ResponseWriter, r *http.Request, pebble http.Handler) {
		if strings.HasPrefix(r.URL.Path, "/finalize-order/") {
			for i, relay := range relays {
				relay.Partition(netip.MustParseAddr(f.nodes[i^2].ip), netip.MustParseAddr(f.nodes[i^3].ip))
			}
		}
		pebble.ServeHTTP(w, r)
	})
	f.renew(f.nodes[3], customerName)
	f.wantEqual("certificate on the other side", f.nodes[0].servedSerial(customerName), old)
	f.renew(f.nodes[1], customerName)
	newer, older := f.nodes[0].servedSerial(customerName), f.nodes[2].servedSerial(customerName)
	if newer == older || slices.Contains([]string{"", old}, newer) || slices.Contains([]string{"", old}, older) {
		t.Fatalf("the sides serve %q and %q, and before %q", newer, older, old)
	}
	for _, r := range relays {
		r.Heal()
	}
	f.wantEqual("certificate after healing", f.awaitCertificate(3*waitTimeout, customerName, old), newer)
	f.wantEqual("certificates", f.ca.issuedCertCount(), 3)
}

func TestCertsOneOfHundredNamesHasNoCNAME(t *testing.T) {
	const wrong = "www.forgotten.example"
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 6, longLifetime).start()
	names := []string{wrong}
	for i := range 99 {
		names = append(names, fmt.Sprintf("www%d.customer.example", i))
	}
	began := time.Now()
	f.addHosts(f.nodes, names...)
	eventuallyWithin(t, 6*waitTimeout, "99 certificates", func() bool { return f.ca.issuedCertCount() >= 99 })
	for _, name := range names[1:] {
		f.awaitCertificate(waitTimeout, name, "")
	}
	failed := f.awaitFailure(f.nodes[4])
	f.wantEqual("failing name", failed.Name, wrong)
	f.wantEqual("nodes that lack it", len(failed.Nodes), 6)
	f.wantEqual("next attempt is a minute away", failed.NextAttempt.Sub(began) >= time.Minute, true)
	status, _, _ := run(t, f.nodes[2].program, "status", "--data", f.nodes[2].dataDir)
	wantAll(t, status, "no ACME certificate for "+wrong, "the CA reports", "next attempt", "CNAME")

	f.addNode() // a new node neither waits for the name nor tries it again
	f.start()
	attempts := 0
	for _, n := range f.nodes {
		attempts += strings.Count(n.output.String(), "cannot obtain a certificate")
	}
	t.Logf("%d orders and %d failed attempts in %v", f.ca.orderCount(), attempts, time.Since(began).Round(time.Second))
	f.wantEqual("at most one attempt a minute", attempts <= 1+int(time.Since(began).Minutes()), true)
	f.wantEqual("certificates", f.ca.issuedCertCount(), 99)
	f.wantEqual("accounts", f.ca.accountCount(), 1)
}

func TestCertsRenewAndRevoke(t *testing.T) {
	testlevel.RequireRelease(t)
	f := newCertFleet(t, 2, longLifetime)
	a, b := f.nodes[0], f.nodes[1]
	cert, key := writeSelfSigned(t, t.TempDir())
	a.tlsYAML = fmt.Sprintf("certificates: [{cert: %q, key: %q}]", cert, key)
	f.start().addHosts(f.nodes, customerName)
	first := f.awaitCertificate(waitTimeout, customerName, "")
	wantAll(t, f.runExpectingFailure(b, "certs", "renew", "other.example"), "not configured")

	f.ca.refuseOnce("/order-plz", 400, "malformed", "") // refuses the order that names the certificate it replaces
	f.renew(b, customerName)
	second := f.awaitCertificate(waitTimeout, customerName, first)
	f.wantEqual("revoked without --revoke", f.ca.isRevoked(first), false)

	accountFiles := func() []string { return must(filepath.Glob(a.dataDir + "/certs/*/account-*.pem")) }
	eventually(t, "the account is saved", func() bool { return len(accountFiles()) == 1 })
	accountFile := accountFiles()[0]
	stolen := readText(t, accountFile)
	wantAll(t, edge(t, "certs", "renew", "--all", "--revoke", "--data", b.dataDir), "Replaced the ACME account")
	third := f.awaitCertificate(waitTimeout, customerName, second)
	f.wantEqual("old certificate is revoked", f.ca.isRevoked(second), true)
	f.wantEqual("new certificate is revoked", f.ca.isRevoked(third), false)
	f.wantEqual("certificates", f.ca.issuedCertCount(), 3)
	f.wantEqual("accounts", f.ca.accountCount(), 2)

	f.ca.refuseOnce("/revoke-cert", 400, "malformed", "")
	wantAll(t, f.runExpectingFailure(a, "certs", "renew", customerName, "--revoke"), third+" is not revoked yet")
	fourth := f.awaitCertificate(waitTimeout, customerName, third)

	f.ca.refuseOnce("/order-plz", 429, "rateLimited", "7200")
	wantAll(t, f.runExpectingFailure(b, "certs", "renew", customerName), "rateLimited")
	wantAll(t, f.runExpectingFailure(a, "certs", "renew", customerName), "allows no attempt before")
	f.wantEqual("a rate limit is blamed on DNS", strings.Contains(f.awaitFailure(a).LastError, "CNAME"), false)
	f.wantEqual("next attempt", time.Until(f.awaitFailure(a).NextAttempt).Round(10*time.Minute), 2*time.Hour)
	f.wantEqual("certificate after a failed renewal", f.awaitCertificate(waitTimeout, customerName, ""), fourth)

	shown := edge(t, "certs", "--json", "--data", b.dataDir)
	wantAll(t, shown, `"source":"file"`)
	f.wantEqual("the API shows a key", strings.Contains(shown, "PRIVATE"), false)
	f.wantEqual("records: one account, one ACME certificate", len(must(filepath.Glob(b.dataDir+"/certs/*/*"))), 2)
	t.Run("dashboard", func(t *testing.T) {
		requireProgram(t, "chromium")
		p := openPage(t, startChromium(t, 4*waitTimeout), &viewCluster{nodes: []*node{b.node}})
		p.signIn(strings.TrimSpace(readText(t, b.dataDir+"/admin.token")))
		p.openScreen("nodes")
		p.awaitText("#node-list", customerName+`\s+acme\s+n1, n2\s+90 days\s+1\d\d min[^]*refused by the <b>test</b>`)
		f.wantEqual("errors of the page", p.errors.String(), "")
	})

	// Restoring a backup brings the old account back. The CA refuses it, and the node replaces it.
	b.kill()
	a.kill()
	if err := os.WriteFile(accountFile, []byte(stolen), 0o600); err != nil {
		t.Fatal(err)
	}
	a.start(t)
	eventually(t, "its DNS server responds", func() bool { return len(f.dnsAddresses(a)) > 0 })
	f.renew(a, customerName)
	a.awaitOutput(t, "replacing the ACME account")
}

// The limit is relative, because CPU time differs between machines, and on a shared one from minute to minute.
func TestCertsTenThousandStoredNames(t *testing.T) {
	testlevel.RequireRelease(t)
	if start, parsing := startWithTenThousandNames(t); start > 3*parsing {
		t.Errorf("the start took %v of CPU, want at most 3 times the %v for parsing its files", start, parsing)
	}
}

// startWithTenThousandNames returns the CPU time of a node's start, and that of only parsing its certificates.
// It writes the records itself, which also pins record format 1.
func startWithTenThousandNames(t *testing.T) (start, parsing time.Duration) {
	f := newCertFleet(t, 1, longLifetime)
	n, ca := f.nodes[0], strings.NewReplacer("https://", "", ":", "-", "/", "-").Replace(f.ca.directoryURL)
	dir := filepath.Join(n.dataDir, "certs", ca)
	os.MkdirAll(dir, 0o700)
	private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	key := string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(private))}))
	var names []string
	for i := range 10_000 {
		names = append(names, fmt.Sprintf("www%d.customer.example", i))
		template := &x509.Certificate{DNSNames: names[i:], NotBefore: time.Now(), NotAfter: time.Now().Add(longLifetime)}
		der := must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private))
		blocks := key + strings.Repeat(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), 6) // about 3 kB
		writeFile(t, filepath.Join(dir, names[i]+".pem"), fmt.Sprintf(`{"format":1,"ca":%q,"name":%q,"version":1,"sha256":"%x"}`+"\n%s", ca, names[i], sha256.Sum256([]byte(blocks)), blocks))
	}
	n.acmeYAML = "names: [" + strings.Join(names, ",") + "]"
	f.writeConfig(n)
	n.start(t)
	f.wantEqual("the last name is served", n.servedSerial(names[len(names)-1]) != "", true)
	n.kill()
	start = n.cmd.ProcessState.UserTime() + n.cmd.ProcessState.SystemTime()
	parsing = threadTime(t, func() {
		for _, name := range names {
			record := must(os.ReadFile(filepath.Join(dir, name+".pem")))
			must(tls.X509KeyPair(record, record))
		}
	})
	t.Logf("CPU time: %v for the start, %v for parsing", start, parsing)
	return start, parsing
}

// threadTime returns the CPU time of work, without that of parallel tests.
func threadTime(t *testing.T, work func()) time.Duration {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Timespec
	noError(t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &before))
	work()
	noError(t, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &after))
	return time.Duration(after.Nano() - before.Nano())
}
