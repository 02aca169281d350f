package cluster

// These tests replace, reinstall and move nodes. They run in a synctest bubble.

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// kill stops a node without announcing its departure.
func (n *testNode) kill() {
	n.Cluster.cancel(ErrDuplicateName)
	<-n.done
}

func startThreeNodes(t *testing.T, e *memNetwork, change func(*Config)) (a, b, c *testNode) {
	var nodes []*testNode
	for i := 1; i <= 3; i++ {
		cfg := config(t, i)
		if change != nil {
			change(&cfg)
		}
		nodes = append(nodes, startNode(t, e, cfg, Hooks{}, nil))
	}
	waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(nodes...) })
	time.Sleep(5 * time.Second)
	return nodes[0], nodes[1], nodes[2]
}

func TestReinstalledSeedKnowsItsCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for name, end := range map[string]func(*memNetwork, *testNode){
		"stopped":     func(_ *memNetwork, n *testNode) { n.stop() },
		"killed":      func(_ *memNetwork, n *testNode) { n.kill() },
		"powered off": func(e *memNetwork, n *testNode) { e.partition(1, "10.0.0.1"); n.kill() },
	} {
		for _, down := range []time.Duration{0, 3 * time.Second, 70 * time.Second} {
			t.Run(fmt.Sprint(name, " for ", down), func(t *testing.T) {
				runInSynctest(t, func(t *testing.T) {
					e := newMemNetwork()
					a, b, _ := startThreeNodes(t, e, nil)
					b.Facts().Set(KindPublished, "a.test", nil, time.Time{})
					end(e, a)
					time.Sleep(down)
					e.partition(0, "10.0.0.1")
					a = startNode(t, e, config(t, 1), Hooks{}, nil)
					waitFor(t, 10*time.Second, "the search ends", func() bool { return !a.Searching() })
					if _, ok := a.Facts().Get(KindPublished, "a.test"); !ok || len(a.Members()) != 3 {
						t.Errorf("it knows %d members; has the fact: %v", len(a.Members()), ok)
					}
				})
			})
		}
	}
}

func TestTwoNodesWithoutStateDiscoverTheCluster(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a, b, _ := startThreeNodes(t, e, nil)
		stopAll(a, b)
		a, b = startNode(t, e, config(t, 1), Hooks{}, nil), startNode(t, e, config(t, 2), Hooks{}, nil)
		for _, n := range []*testNode{b, a} {
			waitFor(t, 10*time.Second, "the search ends", func() bool { return !n.Searching() })
			if n.member("c").Name == "" {
				t.Errorf("%s does not know c", n.cfg.Name)
			}
		}
	})
}

func TestFirstNodeFinishesDiscovery(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		a := startNode(t, newMemNetwork(), config(t, 1), Hooks{}, nil)
		if took := waitFor(t, time.Minute, "the search ends", func() bool { return !a.Searching() }); took != discoveryTimeout {
			t.Errorf("it took %v", took)
		}
	})
}

// Node c is cut off after node b has left. It repeats that news to node a just after b has returned at a new address,
// and before b has sent any gossip.
func TestLateDepartureDoesNotRemoveAMovedNode(t *testing.T) {
	for name, takesOverName := range map[string]bool{"after a stop": false, "after a stop, a start and a kill": true} {
		t.Run(name, func(t *testing.T) {
			runInSynctest(t, func(t *testing.T) { testLateDeparture(t, takesOverName) })
		})
	}
}

func testLateDeparture(t *testing.T, takesOverName bool) {
	e := newMemNetwork()
	a, b, c := startThreeNodes(t, e, func(cfg *Config) { cfg.Preset = "lan" })
	b.stop()
	hasLeft := func() bool { return a.member("b").Status == Left && c.member("b").Status == Left }
	waitFor(t, 5*time.Second, "b has left", hasLeft)
	e.partition(1, "10.0.0.3")
	cfg := b.cfg
	if takesOverName {
		// Otherwise the takeover would wait for c, and b would send gossip meanwhile.
		waitFor(t, time.Minute, "c is dead", func() bool { return a.member("c").Status == Dead })
		b = startNode(t, e, cfg, Hooks{}, nil)
		waitFor(t, time.Second, "b is back", func() bool { return a.member("b").Status == Alive })
		b.kill()
	}
	cfg.Listen = "10.0.0.9:7946"
	b = startNode(t, e, cfg, Hooks{}, nil)
	waitFor(t, 5*time.Second, "b has moved", func() bool {
		synctest.Wait()
		moved := a.member("b")
		return moved.Status == Alive && moved.Address == b.Address()
	})

	e.partition(0, "10.0.0.3")
	if err := c.join(a.Address()); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	if status := a.member("b").Status; status != Alive {
		t.Errorf("after the late news, b is %v", status)
	}
}

func TestKilledNodeReturnsAtAnotherAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for _, preset := range []string{"local", "lan", "wan"} {
		for _, down := range []time.Duration{0, 2 * time.Second, 5 * time.Second, 12 * time.Second} {
			t.Run(fmt.Sprint(preset, " after ", down), func(t *testing.T) {
				runInSynctest(t, func(t *testing.T) {
					e := newMemNetwork()
					a, b, c := startThreeNodes(t, e, func(cfg *Config) { cfg.Preset = preset })
					b.kill()
					time.Sleep(down)
					cfg := b.cfg
					cfg.Listen = "10.0.0.9:7946"
					b = startNode(t, e, cfg, Hooks{}, nil)
					time.Sleep(8 * time.Second)
					for second := 8; second < 20; second++ {
						if !allConnected(a, b, c) || a.member("b").Address != b.Address() || c.member("b").Address != b.Address() {
							t.Fatalf("after %d s: %+v and %+v", second, a.member("b"), c.member("b"))
						}
						time.Sleep(time.Second)
					}
				})
			})
		}
	}
}

func TestDepartureReachesANodeThatWasDown(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a, b, c := startThreeNodes(t, e, nil)
		b.stop()
		c.stop()
		d := startNode(t, e, config(t, 4), Hooks{}, nil)
		waitFor(t, 10*time.Second, "linked", func() bool { return allConnected(a, d) })
		a.stop() // the only node that saw c leave
		cfg := b.cfg
		cfg.Seeds = []string{"10.0.0.4"}
		b = startNode(t, e, cfg, Hooks{}, nil)
		waitFor(t, 10*time.Second, "both know that a and c have left", func() bool {
			return b.member("a").Status == Left && b.member("c").Status == Left && d.member("c").Status == Left
		})
	})
}

// A node that was not serving when another left may lack its purges. It remembers that until it serves.
func TestOnlyAServingNodeConfirmsADeparture(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a, b, c := startThreeNodes(t, e, nil)
		a.SetPhase(Serving)
		b.SetPhase(Fenced)
		c.stop()
		waitFor(t, 10*time.Second, "c has left", func() bool { return a.member("c").Status == Left && b.member("c").Status == Left })
		stopAll(a, b)
		a, b = startNode(t, e, a.cfg, Hooks{}, nil), startNode(t, e, b.cfg, Hooks{}, nil)
		d := startNode(t, e, config(t, 4), Hooks{}, nil)
		waitFor(t, 10*time.Second, "d learns of c", func() bool { return d.member("c").Status == Left })
		if atA, atB, atD := a.member("c").LeftUnconfirmed, b.member("c").LeftUnconfirmed, d.member("c").LeftUnconfirmed; atA || !atB || !atD {
			t.Errorf("unconfirmed at a: %v, at b: %v, at d: %v; want it at b and d", atA, atB, atD)
		}
		b.SetPhase(Serving)
		waitFor(t, time.Second, "b confirms it", func() bool { return !b.member("c").LeftUnconfirmed })
	})
}

// A node that has returned and is then partitioned still serves clients, so purges must wait for it.
func TestOldDepartureDoesNotHideANode(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		a, b, c := startThreeNodes(t, e, nil)
		c.stop()
		b.stop()
		c = startNode(t, e, config(t, 3), Hooks{}, nil) // an empty disk, so the same boot count
		waitFor(t, 10*time.Second, "linked", func() bool { return allConnected(a, c) })
		e.partition(1, "10.0.0.3")
		waitFor(t, time.Minute, "c is dead", func() bool { return a.member("c").Status == Dead })
		b = startNode(t, e, b.cfg, Hooks{}, nil)
		time.Sleep(10 * time.Second)
		if atA, atB := a.member("c").Status, b.member("c").Status; atA != Dead || atB != Dead {
			t.Errorf("c is %v at a and %v at b", atA, atB)
		}
	})
}

func TestFullClusterRefusesANode(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		start := func(i int) *testNode {
			return startNode(t, e, config(t, i), Hooks{}, func(c *Cluster) { c.nodesMax = 3 })
		}
		a, b, last := start(1), start(2), start(3)
		waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, b, last) })
		for i, end := range []func(*testNode){(*testNode).stop, (*testNode).kill} {
			next := start(4 + i)
			time.Sleep(10 * time.Second)
			if next.SizeLimitError() == nil || !next.Searching() || a.SizeLimitError() != nil || a.member(next.cfg.Name).Name != "" || !strings.Contains(next.logs.String(), "the cluster is full") {
				t.Fatalf("refused: %v; the seed knows %d members", next.SizeLimitError(), len(a.Members()))
			}
			end(last)
			waitFor(t, 30*time.Second, "it takes the free place", func() bool { return allConnected(a, b, next) && next.SizeLimitError() == nil })
			last = next
		}
		b.kill()
		b = startNode(t, e, b.cfg, Hooks{}, func(c *Cluster) { c.nodesMax = 3 })
		waitFor(t, 10*time.Second, "a member restarts in a full cluster", func() bool { return allConnected(a, b, last) })
	})
}

func TestDepartedNodesDoNotExhaustLimits(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	runInSynctest(t, func(t *testing.T) {
		a := startNode(t, newMemNetwork(), config(t, 1), Hooks{}, func(c *Cluster) { c.facts.path = "" })
		add := func(name string) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.addAbsentMember(&Member{Name: name, Status: Dead, StatusChangedAt: time.Now()})
		}
		// A node that starts with a dead member keeps searching, and deletes no facts meanwhile.
		waitFor(t, time.Minute, "the search ends", func() bool { return !a.Searching() })
		add("cut-off")
		a.Facts().Set(KindOut, SiteOutOfServiceKey("fra"), nil, time.Time{})
		for i := range 800 {
			add(fmt.Sprint("pod-", i))
			a.Facts().Set(KindGone, fmt.Sprint("pod-", i), nil, time.Time{})
			if i%50 == 0 {
				time.Sleep(time.Second)
			}
		}
		time.Sleep(20 * time.Second)
		if n := len(a.Facts().All(KindGone)); n > knownNodesMax+orphanFactsMax || !a.member("pod-799").DeclaredGone || a.member("cut-off").Status != Dead || !a.member("a").OutOfService {
			t.Errorf("%d facts; the node that is cut off is %v", n, a.member("cut-off").Status)
		}
	})
}

// Partitioned members still have clients and need purges, even if other nodes have filled the cluster
// meanwhile. The restart also covers a cluster that an earlier release let grow beyond the limit.
func TestFullClusterReadmitsKnownMembers(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	runInSynctest(t, func(t *testing.T) {
		e := newMemNetwork()
		start := func(cfg Config) *testNode { return startNode(t, e, cfg, Hooks{}, func(c *Cluster) { c.nodesMax = 3 }) }
		a, b, c := start(config(t, 1)), start(config(t, 2)), start(config(t, 3))
		waitFor(t, 20*time.Second, "linked", func() bool { return allConnected(a, b, c) })
		e.partition(1, "10.0.0.3")
		time.Sleep(2 * time.Minute)
		d := start(config(t, 4))
		waitFor(t, 20*time.Second, "the free place is taken", func() bool { return allConnected(a, b, d) })
		e.partition(0, "10.0.0.3")
		whole := func() bool { return allConnected(a, b, c, d) && c.SizeLimitError() == nil }
		waitFor(t, 2*time.Minute, "the partition heals", whole)
		for _, cfg := range []Config{c.cfg, config(t, 3)} { // with its disk, and with an empty one
			c.stop()
			time.Sleep(2 * time.Minute)
			c = start(cfg)
			waitFor(t, 30*time.Second, "a member restarts", whole)
		}
		extra := start(config(t, 5))
		if time.Sleep(time.Minute); extra.SizeLimitError() == nil || len(a.Members()) != 4 {
			t.Errorf("a new node gets %v; the seed knows %d members", extra.SizeLimitError(), len(a.Members()))
		}
	})
}
