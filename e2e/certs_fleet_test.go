package e2e

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/server/certs"
)

// certFleet is a cluster whose nodes have the same ports on different loopback addresses. Its DNS
// sends the CA to the first node only.
type certFleet struct {
	t                                   *testing.T
	ca                                  *testCA
	nodes                               []*certNode
	http, https, dns, cluster, resolver string
	hosts                               []string
	origin, hostSettings                string // YAML settings of the origin and the host
	unknownNames                        string // server.tls.unknown; refuse by default
	moreYAML                            string // further sections
}

type certNode struct {
	*node
	name, ip, advertise string
	acmeYAML, tlsYAML   string // YAML settings of these sections
}

// addressWithPortOf returns the node's IP address with the port of addr.
func (n *certNode) addressWithPortOf(addr string) string {
	return n.ip + addr[strings.LastIndex(addr, ":"):]
}

// newCertFleet prepares nodes, but does not start them.
func newCertFleet(t *testing.T, size int, lifetime time.Duration) *certFleet {
	t.Parallel() // these tests mostly wait
	f := &certFleet{t: t, http: freeAddress(t), https: freeAddress(t), dns: freeAddress(t), cluster: freeAddress(t), hosts: []string{"*"}}
	f.origin = fmt.Sprintf("directory: %q", t.TempDir())
	f.resolver = startResolver(t, f.dns)
	f.ca = startCA(t, f.resolver, f.http, f.https, lifetime)
	for range size {
		f.addNode()
	}
	return f
}

func (f *certFleet) addNode() *certNode {
	number := len(f.nodes) + 1
	n := &certNode{node: newNode(f.t), name: fmt.Sprint("n", number), ip: fmt.Sprint("127.0.0.", number)}
	n.http, n.https, n.advertise = n.addressWithPortOf(f.http), n.addressWithPortOf(f.https), n.addressWithPortOf(f.cluster)
	n.acmeYAML = fmt.Sprintf("hosts: true, delegate: cdn.example, resolvers: [%q]", f.resolver)
	n.args = []string{"serve", "--config", filepath.Join(f.t.TempDir(), "edge.yaml")}
	f.nodes = append(f.nodes, n)
	return n
}

func (f *certFleet) writeConfig(n *certNode) {
	writeFile(f.t, n.args[2]+".new", n.expandPlaceholders(fmt.Sprintf(`node: %s
data: "{data}"
server:
  http: ["{http}"]
  https: ["{https}"]
  tls: {unknown: %[14]s, acme: {ca: %[2]q, ca_root: %q, %s}, %s}
admin: {listen: "{admin}"}
cluster: {listen: %q, advertise: %q, seeds: [%q], public: [%s], site: %[1]s, place: {lat: 50, lon: 8}, preset: local, share_timeout: 5s, secrets: [the secret of all nodes]}
origins: {o: {%[10]s}}
hosts: [{names: %s, origin: o, %s}]
dns:
  listen: [%q]
  response_limits: {off: true}
  leave: {cold: false}
  zones: [{name: cdn.example, name_servers: [ns1.example.net], dynamic: [{name: first, sites: [n1]}, {name: all, answers: 8, answer_sites: 8}]}]
%[15]s
`, n.name, f.ca.directoryURL, f.ca.root, n.acmeYAML, n.tlsYAML, n.addressWithPortOf(f.cluster), n.advertise, f.nodes[0].advertise, n.ip, f.origin, must(json.Marshal(f.hosts)), f.hostSettings, n.addressWithPortOf(f.dns), cmp.Or(f.unknownNames, "refuse"), f.moreYAML)))
	if err := os.Rename(n.args[2]+".new", n.args[2]); err != nil {
		f.t.Fatal(err)
	}
}

// start starts the nodes that are not running, and waits until each node's DNS server lists all nodes
// and none is fenced.
func (f *certFleet) start() *certFleet {
	f.t.Helper()
	for _, n := range f.nodes {
		if n.process == nil || !n.running() {
			f.startNode(n)
		}
	}
	for _, n := range f.nodes {
		eventually(f.t, "all nodes are in the DNS of "+n.name, func() bool { return len(f.dnsAddresses(n)) == len(f.nodes) })
		awaitMetric(f.t, n.node, 0, "edge_purge_fenced")
	}
	return f
}

func (f *certFleet) startNode(n *certNode) {
	f.writeConfig(n)
	n.process = start(f.t, n.program, n.args...)
}

func (f *certFleet) dnsAddresses(server *certNode) (addresses []string) {
	if answer, err := dns.Exchange(new(dns.Msg).SetQuestion("all.cdn.example.", dns.TypeA), server.addressWithPortOf(f.dns)); err == nil {
		for _, rr := range answer.Answer {
			addresses = append(addresses, rr.(*dns.A).A.String())
		}
	}
	return addresses
}

// addHosts adds host names to the fleet, and rewrites the configuration of the given nodes, which
// reload it.
func (f *certFleet) addHosts(nodes []*certNode, names ...string) {
	f.hosts = append(f.hosts, names...)
	for _, n := range nodes {
		f.writeConfig(n)
	}
}

// servedSerial returns the serial number of the certificate that the node serves for name, or "" if it
// serves no valid one.
func (n *certNode) servedSerial(name string) string {
	name = strings.Replace(name, "*", "any", 1)
	conn, err := tls.DialWithDialer(&net.Dialer{Timeout: waitTimeout}, "tcp", n.https, &tls.Config{ServerName: name, InsecureSkipVerify: true})
	if err != nil {
		return ""
	}
	defer conn.Close()
	leaf := conn.ConnectionState().PeerCertificates[0]
	if leaf.VerifyHostname(name) != nil || time.Now().After(leaf.NotAfter) {
		return ""
	}
	return leaf.SerialNumber.Text(16)
}

// awaitCertificate waits until all running nodes serve the same certificate for name, with a serial
// number other than old, and returns that number. If old is set, no handshake may fail meanwhile.
func (f *certFleet) awaitCertificate(limit time.Duration, name, old string) string {
	f.t.Helper()
	var serials []string
	eventuallyWithin(f.t, limit, "all nodes serve one new certificate for "+name, func() bool {
		serials = nil
		for _, n := range f.nodes {
			if n.running() {
				serials = append(serials, n.servedSerial(name))
			}
		}
		if old != "" && slices.Contains(serials, "") {
			f.t.Fatalf("a handshake for %s failed: %q", name, serials)
		}
		return len(slices.Compact(serials)) == 1 && serials[0] != old
	})
	return serials[0]
}

// awaitOrderingNode waits until a node has obtained a certificate for name, and returns that node.
func (f *certFleet) awaitOrderingNode(name string) *certNode {
	var i int
	eventually(f.t, "a node logs the order", func() bool {
		i = slices.IndexFunc(f.nodes, func(n *certNode) bool {
			return strings.Contains(n.output.String(), `"obtained a certificate","name":"`+name)
		})
		return i >= 0
	})
	return f.nodes[i]
}

func (f *certFleet) listCertificates(n *certNode) (list certs.List) {
	if err := json.Unmarshal([]byte(edge(f.t, "certs", "--json", "--data", n.dataDir)), &list); err != nil {
		f.t.Fatal(err)
	}
	return list
}

// awaitFailure waits until the first entry in the node's certificate list has an error, and returns it.
func (f *certFleet) awaitFailure(n *certNode) certs.Entry {
	f.t.Helper()
	var all []certs.Entry
	eventually(f.t, "a name fails", func() bool {
		all = f.listCertificates(n).Certificates
		return len(all) > 0 && all[0].LastError != ""
	})
	return all[0]
}

// runExpectingFailure runs an edge command that must exit with 1, and returns its output.
func (f *certFleet) runExpectingFailure(n *certNode, args ...string) string {
	f.t.Helper()
	stdout, stderr, code := run(f.t, n.program, append(args, "--data", n.dataDir)...)
	f.wantEqual(fmt.Sprint("exit code of ", args), code, 1)
	return stdout + stderr
}

// renew runs edge certs renew. A certificate is served a moment before its order has ended, and until
// then the command is refused.
func (f *certFleet) renew(n *certNode, name string) {
	f.t.Helper()
	eventually(f.t, "the previous order has ended", func() bool {
		stdout, stderr, code := run(f.t, n.program, "certs", "renew", name, "--data", n.dataDir)
		if code != 0 && !strings.Contains(stderr, "already being ordered") {
			f.t.Fatalf("edge certs renew %s: exit code %d\n%s%s", name, code, stdout, stderr)
		}
		return code == 0
	})
}

func (f *certFleet) wantEqual(what string, got, want any) {
	f.t.Helper()
	if got != want {
		f.t.Errorf("%s: %v, want %v", what, got, want)
	}
}
