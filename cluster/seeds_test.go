package cluster

// These tests cover seeds, DNS names and the cleanup of departed nodes. They run in a synctest bubble
// unless they use real sockets.

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// The seed is a Kubernetes headless service: its name does not exist at first, then lists a single
// node, and later changes. Nodes join soon after the name resolves to another node.
func TestSeedByDNSName(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		const service = "edge.default.svc"
		e := newMemNetwork()
		node := func(i int) *testNode {
			cfg := config(t, i)
			cfg.Seeds = []string{service}
			return startNode(t, e, cfg, Hooks{}, nil)
		}
		a, b := node(1), node(2)
		time.Sleep(5 * time.Minute)
		if len(a.Members()) != 1 || strings.Count(a.logs.String(), "no such host") != 1 {
			t.Errorf("a name that is not there: %v\n%s", a.Members(), a.logs)
		}
		e.setAddresses(service, "10.0.0.1")
		took := waitFor(t, 25*time.Second, "b finds a", func() bool { return allConnected(a, b) })
		t.Logf("joined %v after the name was there", took)

		e.setAddresses(service, "10.0.0.3") // only c's own address, so the others must find c
		c := node(3)
		waitFor(t, rejoinMax+5*time.Second, "the others find c", func() bool { return allConnected(a, b, c) })

		b.stop() // b returns at a different address
		cfg := b.cfg
		cfg.Listen = "10.0.0.9:7946"
		e.setAddresses(service, "10.0.0.9", "10.0.0.3", "10.0.0.1")
		b = startNode(t, e, cfg, Hooks{}, nil)
		waitFor(t, 30*time.Second, "b is known elsewhere", func() bool {
			return allConnected(a, b, c) && a.member("b").Address.Addr() == netip.MustParseAddr("10.0.0.9")
		})
		stopAll(a, b, c)
	})
}

// Nodes that have left leave no state behind.
func TestDepartedNodesArePruned(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a := startNode(t, e, config(t, 1), Hooks{}, nil)
		a.SetPhase(Serving)
		for i := 2; i <= 6; i++ {
			n := startNode(t, e, config(t, i), Hooks{}, nil)
			waitFor(t, 20*time.Second, "linked", func() bool { return a.member(n.cfg.Name).StreamUp })
			n.stop()
			waitFor(t, 20*time.Second, "left", func() bool { return a.member(n.cfg.Name).Status == Left })
		}
		time.Sleep(10 * time.Second)
		a.peers.mu.Lock()
		if len(a.peers.dials) != 0 || len(a.peers.streams) != 0 {
			t.Errorf("%d dials and %d streams are kept", len(a.peers.dials), len(a.peers.streams))
		}
		a.peers.mu.Unlock()
		peer := startNode(t, e, config(t, 7), Hooks{}, nil) // a node with seeds forgets nobody while it is alone
		waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, peer) })
		time.Sleep(10 * time.Second)
		a.mu.Lock()
		for _, m := range a.members {
			m.StatusChangedAt = m.StatusChangedAt.Add(-departedTTL)
		}
		a.mu.Unlock()
		time.Sleep(3 * time.Second)
		if n := len(a.Members()); n != 2 {
			t.Errorf("%d members are known after three days, want the 2 that run", n)
		}
		if known, err := readPeers(a.cfg.Dir); err != nil || len(known) != 1 {
			t.Errorf("%d are in the file, want 1: %v", len(known), err)
		}
		a.stop()
	})
	f := newFacts("a", "", new(Stats))
	for i := range 3 * knownNodesMax {
		f.shouldSync(fmt.Sprint(i), 1, time.Now())
	}
	if len(f.syncStateByPeer) > knownNodesMax {
		t.Errorf("comparing with %d peers", len(f.syncStateByPeer))
	}
}

// The wan preset takes longer than lan to declare a silent node dead. With both, the missing heartbeats
// make it suspect quickly.
func TestPresets(t *testing.T) {
	for preset, alive := range map[string]bool{"lan": false, "wan": true} {
		t.Run(preset, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T) {
				e := newMemNetwork()
				var nodes []*testNode
				for i := 1; i <= 3; i++ {
					cfg := config(t, i)
					cfg.Preset = preset
					nodes = append(nodes, startNode(t, e, cfg, Hooks{}, nil))
				}
				waitFor(t, 30*time.Second, "linked", func() bool { return allConnected(nodes...) })
				e.partition(1, "10.0.0.3")
				waitFor(t, 3*time.Second, "it is suspect", func() bool { return nodes[0].member("c").Status == Suspect })
				time.Sleep(15 * time.Second)
				if status := nodes[0].member("c").Status; (status == Suspect) != alive {
					t.Errorf("after 15 seconds it is %v", status)
				}
				waitFor(t, 2*time.Minute, "it is dead", func() bool { return nodes[0].member("c").Status == Dead })
				e.partition(0, "10.0.0.3")
				waitFor(t, 90*time.Second, "it is back", func() bool { return allConnected(nodes...) })
				stopAll(nodes...)
			})
		})
	}
}

// resolverNetwork uses real sockets and a custom DNS resolver.
type resolverNetwork struct {
	sockets
	resolver *net.Resolver
}

func (n resolverNetwork) lookup(ctx context.Context, host string) ([]netip.Addr, error) {
	return n.resolver.LookupNetIP(ctx, "ip", host)
}

// startDNSServer starts a DNS server that answers with the current contents of records.
func startDNSServer(t *testing.T) (records *atomic.Pointer[[]string], n resolverNetwork) {
	t.Helper()
	records = new(atomic.Pointer[[]string])
	records.Store(&[]string{})
	p, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	server := &dns.Server{PacketConn: p, Handler: dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) {
		m := new(dns.Msg)
		m.SetReply(q)
		if len(*records.Load()) == 0 {
			m.Rcode = dns.RcodeNameError
		}
		for _, text := range *records.Load() {
			r, err := dns.NewRR(q.Question[0].Name + " 5 IN " + text)
			if err != nil {
				t.Error(err)
			} else if r.Header().Rrtype == q.Question[0].Qtype {
				m.Answer = append(m.Answer, r)
			}
		}
		_ = w.WriteMsg(m)
	})}
	ended := make(chan error, 1)
	go func() { ended <- server.ActivateAndServe() }()
	t.Cleanup(func() {
		if err := server.Shutdown(); err != nil {
			t.Error(err)
		}
		<-ended
	})
	address := p.LocalAddr().String()
	return records, resolverNetwork{resolver: &net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "udp", address)
	}}}
}

// All current A and AAAA addresses of a seed's name are tried.
func TestSeedInDNS(t *testing.T) {
	records, n := startDNSServer(t)
	cfg := config(t, 1)
	cfg.Listen, cfg.Seeds = "127.0.0.1:0", []string{"edge.test.:7000"}
	c, err := open(cfg, Hooks{}, discardLogger(), n)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, test := range []struct {
		records []string
		want    string
		err     string
	}{
		{nil, "[]", "no such host"},
		{[]string{"A 10.1.0.1", "A 10.1.0.2", "AAAA 2001:db8::1"}, "[10.1.0.1:7000 10.1.0.2:7000 [2001:db8::1]:7000]", ""},
		{[]string{"A 10.1.0.2", "A " + c.Address().Addr().String()}, "[10.1.0.2:7000 127.0.0.1:7000]", ""},
	} {
		records.Store(&test.records)
		targets, err := c.joinTargets(t.Context())
		slices.SortFunc(targets, netip.AddrPort.Compare)
		if fmt.Sprint(targets) != test.want || (err != nil) != (test.err != "") || err != nil && !strings.Contains(err.Error(), test.err) {
			t.Errorf("%v: %v, %v", test.records, targets, err)
		}
	}
	own := []string{"A 10.1.0.2", "A 127.0.0.1"}
	records.Store(&own)
	cfg = c.cfg
	cfg.Seeds = []string{fmt.Sprintf("edge.test.:%d", c.Address().Port())}
	if err := c.Apply(cfg); err != nil {
		t.Fatal(err)
	}
	if targets, err := c.joinTargets(t.Context()); err != nil || len(targets) != 1 || targets[0].Addr().String() != "10.1.0.2" {
		t.Errorf("its own address is among the seeds: %v, %v", targets, err)
	}
}

// By default, a node advertises the IP in listen, or else the local IP that reaches a seed.
func TestAdvertise(t *testing.T) {
	records, n := startDNSServer(t)
	there := []string{"A 127.0.0.1"}
	records.Store(&there)
	for _, test := range []struct {
		name, listen, advertise string
		seeds                   []string
		want                    string // the IP; the port is always the listener's
	}{
		{"that of listen", "127.0.0.7:0", "", nil, "127.0.0.7"},
		{"said", "127.0.0.7:0", "192.0.2.1", nil, "192.0.2.1"},
		{"from where a seed is reached", ":0", "", []string{"127.0.0.1"}, "127.0.0.1"},
		{"from where a name is reached", ":0", "", []string{"edge.test."}, "127.0.0.1"},
		{"a seed that cannot be read is passed by", ":0", "", []string{"x y", "127.0.0.1"}, "127.0.0.1"},
	} {
		cfg := config(t, 1)
		cfg.Listen, cfg.Advertise, cfg.Seeds = test.listen, test.advertise, test.seeds
		c, err := open(cfg, Hooks{}, discardLogger(), n)
		if err != nil {
			t.Errorf("%s: %v", test.name, err)
			continue
		}
		if got := c.Address(); got.Addr().String() != test.want || got.Port() != addressOf(c.transport.listener.Addr()).Port() {
			t.Errorf("%s: %v", test.name, got)
		}
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	}
}

func discardLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

// If UDP is blocked, nodes still join, stay alive and receive broadcasts over TCP.
func TestWithoutUDP(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		e.deliverUDP = false
		var nodes []*testNode
		var recorders [3]recorder
		for i := range recorders {
			nodes = append(nodes, startNode(t, e, config(t, i+1), Hooks{}, func(c *Cluster) { c.Handle(20, recorders[i].handle) }))
		}
		// Two nodes that join concurrently may miss each other, and there is no gossip to correct that.
		// memberlist's next full state exchange does, within a minute.
		waitFor(t, 70*time.Second, "linked", func() bool { return allConnected(nodes...) })
		for range 120 {
			time.Sleep(time.Second)
			if !allConnected(nodes...) {
				t.Fatalf("a sees %v", nodes[0].Members())
			}
		}
		if err := nodes[2].Broadcast(20, []byte("all")); err != nil {
			t.Fatal(err)
		}
		waitFor(t, time.Second, "both hear it", func() bool { return recorders[0].count("c:all") > 0 && recorders[1].count("c:all") > 0 })
		stopAll(nodes...)
	})
}
