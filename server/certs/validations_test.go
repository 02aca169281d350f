package certs

// Waiting for DNS must not use up the CA's limit of failed validations.

import (
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/miekg/dns"

	"edgecdn/cluster"
)

func (w *testCluster) pointDNSAt(to string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.foreignDNSTarget = to
}

// restart replaces n with a new node that uses the given data directory.
func (w *testCluster) restart(n *simNode, data string, cfg Config) *simNode {
	n.stop()
	w.mu.Lock()
	w.members = slices.DeleteFunc(w.members, func(m cluster.Member) bool { return m.Name == n.name })
	w.mu.Unlock()
	return w.startIn(data, n.name, cfg)
}

// maxHourlyValidations returns the highest number of validations used within any one hour.
func (w *testCluster) maxHourlyValidations() (most int) {
	seen := w.loggedAttempts()
	for i, first := range seen {
		n := 0
		for _, a := range seen[i:] {
			if a.at.Sub(first.at) < time.Hour {
				n += validationsPerOrder
			}
		}
		most = max(most, n)
	}
	return most
}

func TestAutomaticOrdersReserveAValidationForTheOperator(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	cfg := configFor(testHost)
	for name, disturb := range map[string]func(*testCluster, []*simNode, int){
		"waiting": func(*testCluster, []*simNode, int) {},
		"all nodes restart": func(w *testCluster, nodes []*simNode, _ int) {
			for _, n := range nodes {
				n.stop()
			}
			for i, n := range nodes {
				nodes[i] = w.restart(n, n.node.Data, cfg)
			}
		},
		"nodes lose their disks in turn": func(w *testCluster, nodes []*simNode, round int) {
			i := round % len(nodes)
			nodes[i] = w.restart(nodes[i], w.t.TempDir(), cfg)
		},
		"the name is removed and added": func(_ *testCluster, nodes []*simNode, _ int) {
			for _, step := range []Config{configFor(), cfg} {
				for _, n := range nodes {
					n.Apply(step)
				}
			}
		},
		"the settings change": func(_ *testCluster, nodes []*simNode, round int) {
			changed := cfg
			changed.ACME.Delegate = fmt.Sprintf("cdn%d.example.test", round)
			for _, n := range nodes {
				n.Apply(changed)
			}
		},
	} {
		for hidden, want := range map[bool]int{false: 2, true: 4} {
			simulate(t, func(t *testing.T, w *testCluster) {
				label := fmt.Sprintf("%s, lookups fail: %v", name, hidden)
				w.foreignDNSTarget, w.lookupsFail = "the old server", hidden
				nodes := w.startAll("abc", cfg)
				for round := range 5 {
					advance(3 * time.Minute)
					disturb(w, nodes, round)
				}
				advance(time.Minute)
				equal(t, label+": failed validations", w.maxHourlyValidations(), want)
				equal(t, label+": the error keeps the CA's", strings.Contains(nodes[0].FailingNames()[0].LastError, "refused"), true)
				w.pointDNSAt("")
				_, err := nodes[1].Renew(t.Context(), testHost, KeepOld)
				equal(t, label+": error of the operator's order", err, nil)
				w.commonSerial(testHost, nodes...)
			})
		}
	}
}

func TestDelayedOrdersResume(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.foreignDNSTarget = "the old server"
		n := w.start("", configFor(testHost))
		advance(150 * time.Second)
		equal(t, "error", n.FailingNames()[0].LastError, "waiting up to an hour for DNS to change (edge certs renew orders now): the old server; refused [2J ")
		w.pointDNSAt("another server") // or a node's address behind NAT
		advance(10 * time.Minute)
		equal(t, "orders after DNS has changed", len(w.loggedAttempts()), 2)
		equal(t, "next attempt", n.FailingNames()[0].NextAttempt.Sub(w.loggedAttempts()[0].at).Round(time.Minute), time.Hour)
		advance(5 * time.Hour)
		equal(t, "orders go on although DNS stays wrong", len(w.loggedAttempts()) > 3, true)
		equal(t, "failed validations are within the limit", w.maxHourlyValidations() < caValidationsMax, true)
		w.pointDNSAt("")
		advance(backoffMax + validationWindow + time.Minute)
		w.commonSerial(testHost, n)
		equal(t, "files of expired counts", len(glob(n.store.dir, "*/*"+validationsExtension)), 0)
	})
}

func TestDelayEndsBeforeTheCertificateExpires(t *testing.T) {
	for _, hidden := range []bool{false, true} {
		simulate(t, func(t *testing.T, w *testCluster) {
			w.lookupsFail = hidden
			nodes := w.startAll("ab", configFor(testHost))
			advance(time.Minute)
			first := w.commonSerial(testHost, nodes...)
			w.pointDNSAt("the old server")
			advance(49 * time.Minute)
			equal(t, "renewals have failed", len(w.loggedAttempts()) > 2, true)
			w.pointDNSAt("")
			advance(9 * time.Minute)
			equal(t, "renewed before the expiry", w.commonSerial(testHost, nodes...) != first, true)
		})
	}
}

func TestValidationCountResetsWhenTheClockIsSetBack(t *testing.T) {
	m := open(testNode("", t.TempDir()), configFor(testHost))
	o := &order{settings: m.settings.Load(), name: testHost, failedValidations: 1}
	k := o.recordKey(testHost)
	m.failedValidations.byKey[k] = &failedValidations{key: k, Times: slices.Repeat([]time.Time{time.Now().AddDate(1, 0, 0)}, 4)}
	equal(t, "count", m.failedValidations.get(k), nil)
	m.failedValidations.add(o, "refused")
	equal(t, "failures in the new count", len(m.failedValidations.byKey[k].Times), 1)
}

func TestInterruptedValidationsCount(t *testing.T) {
	simulate(t, func(t *testing.T, w *testCluster) {
		w.foreignDNSTarget = "the old server"
		n := w.start("", configFor(testHost))
		for range 5 {
			advance(time.Second)
			n = w.restart(n, n.node.Data, configFor(testHost))
		}
		equal(t, "validations", w.maxHourlyValidations(), 4)
	})
}

func TestInvalidCountsAreIgnored(t *testing.T) {
	now, k := time.Now(), key{testCAID, testHost}
	for name, v := range map[string]*failedValidations{
		"a path as CA":   {key: key{"../x", testHost}, Times: []time.Time{now}},
		"a path as name": {key: key{testCAID, "../x.test"}, Times: []time.Time{now}},
		"no time":        {key: k},
		"the future":     {key: k, Times: []time.Time{now.AddDate(1, 0, 0)}},
		"out of order":   {key: k, Times: []time.Time{now.AddDate(1, 0, 0), now}},
	} {
		node := testNode("", t.TempDir())
		m := open(node, configFor(testHost))
		m.merge("peer", update{Validations: v})
		equal(t, name+" from a peer", len(m.failedValidations.byKey), 0)
		for _, data := range [][]byte{must(json.Marshal(v)), []byte(`{"ca":`)} {
			equal(t, "write error", writePrivate(m.failedValidations.path(k), data), nil)
			loaded := open(node, configFor(testHost))
			equal(t, name+" in a file", loaded.failedValidations.get(k), nil)
			loaded.deleteExpired(t.Context())
			_, err := os.Stat(m.failedValidations.path(k))
			equal(t, name+": the file is deleted", os.IsNotExist(err), true)
		}
	}
}

func TestDNSMismatch(t *testing.T) {
	zone := map[string][]string{
		"node.test.":                      {"CNAME www.cdn.test.", "A 192.0.2.1"},
		"local.test.":                     {"A 127.0.0.1"},
		"old.test.":                       {"A 203.0.113.9", "A 203.0.113.8"},
		"half.test.":                      {"A 192.0.2.1", "AAAA 2001:db8::9"},
		"delegated.test.":                 {"A 203.0.113.9"},
		"_acme-challenge.delegated.test.": {"CNAME _acme-challenge.delegated.test.cdn.test."},
	}
	conn := must(net.ListenPacket("udp", "127.0.0.1:0"))
	defer conn.Close()
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, query *dns.Msg) {
		reply, name := new(dns.Msg).SetReply(query), query.Question[0].Name
		for _, data := range zone[name] {
			reply.Answer = append(reply.Answer, must(dns.NewRR(name+" "+data)))
		}
		if name == "broken.test." {
			reply.Rcode = dns.RcodeServerFailure
		}
		w.WriteMsg(reply)
	}))
	w := &testCluster{members: []cluster.Member{{Name: "b", PublicAddresses: []cluster.Address{{IP: netip.MustParseAddr("192.0.2.1")}}}}}
	client := acmeClient{node: Node{Cluster: &simNode{testCluster: w}}}
	s := &settings{Delegate: "cdn.test", Resolvers: []string{conn.LocalAddr().String()}}
	for name, want := range map[string]string{
		"node.test": "", "local.test": "", "delegated.test": "", "*.old.test": "", "broken.test": "",
		"old.test":     "old.test points to 203.0.113.8 and 203.0.113.9, not to a known address of a node",
		"half.test":    "half.test points to 2001:db8::9, not to a known address of a node",
		"missing.test": "missing.test has no address in DNS",
	} {
		equal(t, name, client.dnsMismatch(t.Context(), &order{settings: s, name: name}), want)
	}
}
