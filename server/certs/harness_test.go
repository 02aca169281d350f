package certs

// An in-memory cluster and CA for tests that run in a synctest bubble. e2e/certs_test.go uses a real
// CA.

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"edgecdn/cluster"
	"edgecdn/cluster/clustertest"
	"edgecdn/internal/wait"
)

const (
	testHost = "www.example.test"
	testCA   = "https://ca.test/dir"
	testCAID = "ca.test-dir"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func equal[T comparable](t *testing.T, label string, got, want T) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %v, want %v", label, got, want)
	}
}

func selfSigned(name string, begin time.Time, lifetime time.Duration) (keyPEM, chain []byte) {
	private := must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{DNSNames: []string{name}, NotBefore: begin, NotAfter: begin.Add(lifetime)}
	der := must(x509.CreateCertificate(rand.Reader, template, template, private.Public(), private))
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(private))}), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// testRecord returns a certificate that is valid for one hour, starting at now plus begin.
func testRecord(ca, name string, begin time.Duration) *record {
	return must(newRecord(header{key: key{ca, name}}, joinLines(selfSigned(name, time.Now().Add(begin), time.Hour))))
}

func configFor(names ...string) Config {
	return Config{Share: true, ACME: ACME{CA: testCA, Names: names}}
}

func testNode(name, data string) Node {
	return Node{
		Name: name, Data: data, ReadyChanged: func() {}, Files: func() []Status { return nil },
		HasFile:    func(name string) bool { return name == "file.example.test" },
		HasWebsite: func(name string) bool { return name != "nohost.example.test" },
	}
}

func open(node Node, cfg Config) *Manager {
	m := New(node, slog.New(slog.DiscardHandler))
	m.Load()
	m.store.roots = x509.NewCertPool()
	return must(m, m.Apply(cfg))
}

type loggedAttempt struct {
	node, name, account string
	at                  time.Time
}

type testCluster struct {
	t       *testing.T
	network clustertest.Network
	// These are set before a node starts.
	invalidName       string // a name that never passes validation
	searchingForPeers bool
	paced             bool // orders keep to the rate of the real client
	app               testApplication

	mu         sync.Mutex
	members    []cluster.Member
	attempts   []loggedAttempt
	revoked    []string
	ariPolls   int
	orderError func(node string) error
	nameError  func(name string) error
	// mustReplace is the serial number of a certificate that the CA wants replaced. Without it, the CA has
	// no renewal information.
	mustReplace string
	// foreignDNSTarget is the foreign server that makes validations fail. dnsMismatch returns it unless
	// lookupsFail is set.
	foreignDNSTarget string
	lookupsFail      bool
	movedSuffix      string // if set, foreignDNSTarget applies only to the names that end with it
}

func simulate(t *testing.T, test func(*testing.T, *testCluster)) {
	synctest.Test(t, func(t *testing.T) { test(t, &testCluster{t: t}) })
}

func advance(d time.Duration) {
	synctest.Sleep(d)
}

// simNode is a Manager that also implements its own Cluster and caClient.
type simNode struct {
	*Manager
	cluster.Network
	caClient
	testCluster *testCluster
	name        string
	stop        func()
	pace        acmeClient
}

// start runs a node. Without a name, it has no cluster.
func (w *testCluster) start(name string, cfg Config) *simNode {
	return w.startIn(w.t.TempDir(), name, cfg)
}

func (w *testCluster) startIn(data, name string, cfg Config) *simNode {
	n := &simNode{testCluster: w, name: name, Network: w.network.Node(name)}
	n.pace = newACMEClient(Node{}, nil)
	node := testNode(name, data)
	node.Get = w.app.get
	if name != "" {
		node.Cluster = n
	}
	n.Manager = open(node, cfg)
	n.ca = n
	w.mu.Lock()
	w.members = append(w.members, cluster.Member{Name: name, Status: cluster.Alive})
	w.mu.Unlock()
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	n.stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(n.stop)
	return n
}

func (w *testCluster) startAll(names string, cfg Config) (nodes []*simNode) {
	for _, name := range names {
		nodes = append(nodes, w.start(string(name), cfg))
	}
	return nodes
}

func (w *testCluster) loggedAttempts() []loggedAttempt {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.attempts)
}

func (w *testCluster) setOrderError(f func(node string) error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.orderError = f
}

func refuseAll(string) error { return errors.New("refused\x1b[2J\n") }

// commonSerial checks that all nodes serve the same certificate, and returns its serial number.
func (w *testCluster) commonSerial(name string, nodes ...*simNode) string {
	w.t.Helper()
	want := servedSerial(nodes[0].Manager, name)
	for _, n := range nodes {
		if got := servedSerial(n.Manager, name); got == "" || got != want {
			w.t.Fatalf("%s: node %s serves %q, node %s %q", name, n.name, got, nodes[0].name, want)
		}
	}
	return want
}

func servedSerial(m *Manager, name string) string {
	if all := m.Certificates(name); len(all) > 0 {
		return serial(all[0].Leaf)
	}
	return ""
}

func (n *simNode) Searching() bool { return n.testCluster.searchingForPeers }

func (n *simNode) Members() []cluster.Member {
	n.testCluster.mu.Lock()
	defer n.testCluster.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(n.testCluster.members), func(m cluster.Member) bool { return m.Name == n.name })
}

// issue takes 3 s. Its certificates last an hour, and NotBefore is rounded to the minute.
func (n *simNode) issue(ctx context.Context, o *order) (*record, error) {
	if n.testCluster.paced {
		if err := n.pace.waitForTurn(ctx, o); err != nil {
			return nil, err
		}
	}
	n.testCluster.mu.Lock()
	n.testCluster.attempts = append(n.testCluster.attempts, loggedAttempt{n.name, o.name, o.account.Sum, time.Now()})
	refuse, nameError := n.testCluster.orderError, n.testCluster.nameError
	if n.testCluster.foreignDNSTarget != "" && strings.HasSuffix(o.name, n.testCluster.movedSuffix) {
		o.failedValidations, refuse = validationsPerOrder, refuseAll
	}
	n.testCluster.mu.Unlock()
	if !wait.For(ctx, 3*time.Second) {
		return nil, ctx.Err()
	}
	if o.name == n.testCluster.invalidName {
		return nil, errors.New("validation failed")
	}
	if nameError != nil && nameError(o.name) != nil {
		return nil, nameError(o.name)
	}
	if refuse != nil && refuse(n.name) != nil {
		return nil, refuse(n.name)
	}
	return o.issuedRecord("", joinLines(selfSigned(o.name, time.Now().Truncate(time.Minute), time.Hour)))
}

func (n *simNode) dnsMismatch(_ context.Context, o *order) string {
	n.testCluster.mu.Lock()
	defer n.testCluster.mu.Unlock()
	if n.testCluster.lookupsFail || !strings.HasSuffix(o.name, n.testCluster.movedSuffix) {
		return ""
	}
	return n.testCluster.foreignDNSTarget
}

func (n *simNode) revoke(_ context.Context, _ *settings, r *record) error {
	n.testCluster.mu.Lock()
	defer n.testCluster.mu.Unlock()
	n.testCluster.revoked = append(n.testCluster.revoked, serial(r.certificate.Leaf))
	return nil
}

func (n *simNode) renewalInfo(_ context.Context, _ *settings, r *record) (info acme.RenewalInfo, _ error) {
	n.testCluster.mu.Lock()
	defer n.testCluster.mu.Unlock()
	n.testCluster.ariPolls++
	if refuse := n.testCluster.orderError; refuse != nil && refuse(n.name) != nil {
		return info, refuse(n.name)
	}
	if serial(r.certificate.Leaf) != n.testCluster.mustReplace {
		return info, acme.ErrUnsupported
	}
	info.SuggestedWindow.Start, info.SuggestedWindow.End, info.SelectedTime = r.Obtained, time.Now(), r.Obtained
	return info, nil
}
