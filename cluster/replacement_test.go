package cluster

// Nodes are replaced, reinstalled and moved. Time is that of a synctest bubble.

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// kill ends a node without a goodbye.
func (n *tester) kill() {
	n.Cluster.end(ErrNamesake)
	<-n.done
}

func trio(t *testing.T, e *ether, change func(*Config)) (a, b, c *tester) {
	var nodes []*tester
	for i := 1; i <= 3; i++ {
		cfg := settings(t, i)
		if change != nil {
			change(&cfg)
		}
		nodes = append(nodes, begin(t, e, cfg, Hooks{}, nil))
	}
	soon(t, 20*time.Second, "linked", func() bool { return linked(nodes...) })
	time.Sleep(5 * time.Second)
	return nodes[0], nodes[1], nodes[2]
}

func TestReinstalledSeedKnowsItsCluster(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for name, end := range map[string]func(*ether, *tester){
		"stopped":     func(_ *ether, n *tester) { n.stop() },
		"killed":      func(_ *ether, n *tester) { n.kill() },
		"powered off": func(e *ether, n *tester) { e.split(1, "10.0.0.1"); n.kill() },
	} {
		for _, down := range []time.Duration{0, 3 * time.Second, 70 * time.Second} {
			t.Run(fmt.Sprint(name, " for ", down), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					e := newEther()
					a, b, _ := trio(t, e, nil)
					b.Facts().Set(KindPublished, "a.test", nil, time.Time{})
					end(e, a)
					time.Sleep(down)
					e.split(0, "10.0.0.1")
					a = begin(t, e, settings(t, 1), Hooks{}, nil)
					soon(t, 10*time.Second, "the search ends", func() bool { return !a.Searching() })
					if _, ok := a.Facts().Get(KindPublished, "a.test"); !ok || len(a.Members()) != 3 {
						t.Errorf("it knows %d members; has the fact: %v", len(a.Members()), ok)
					}
				})
			})
		}
	}
}

func TestTwoEmptyNodesWaitForTheRest(t *testing.T) {
	bubble(t, func(t *testing.T) {
		e := newEther()
		a, b, _ := trio(t, e, nil)
		stopAll(a, b)
		a, b = begin(t, e, settings(t, 1), Hooks{}, nil), begin(t, e, settings(t, 2), Hooks{}, nil)
		for _, n := range []*tester{b, a} {
			soon(t, 10*time.Second, "the search ends", func() bool { return !n.Searching() })
			if n.member("c").Name == "" {
				t.Errorf("%s does not know c", n.cfg.Name)
			}
		}
	})
}

func TestFirstNodeEndsItsSearch(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := begin(t, newEther(), settings(t, 1), Hooks{}, nil)
		if took := soon(t, time.Minute, "the search ends", func() bool { return !a.Searching() }); took != discoveryTime {
			t.Errorf("it took %v", took)
		}
	})
}

func TestKilledNodeReturnsAtAnotherAddress(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	for _, preset := range []string{"local", "lan", "wan"} {
		for _, down := range []time.Duration{0, 2 * time.Second, 5 * time.Second, 12 * time.Second} {
			t.Run(fmt.Sprint(preset, " after ", down), func(t *testing.T) {
				bubble(t, func(t *testing.T) {
					e := newEther()
					a, b, c := trio(t, e, func(cfg *Config) { cfg.Preset = preset })
					b.kill()
					time.Sleep(down)
					cfg := b.cfg
					cfg.Listen = "10.0.0.9:7946"
					b = begin(t, e, cfg, Hooks{}, nil)
					time.Sleep(8 * time.Second)
					for second := 8; second < 20; second++ {
						if !linked(a, b, c) || a.member("b").Address != b.Address() || c.member("b").Address != b.Address() {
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
	bubble(t, func(t *testing.T) {
		e := newEther()
		a, b, c := trio(t, e, nil)
		b.stop()
		c.stop()
		d := begin(t, e, settings(t, 4), Hooks{}, nil)
		soon(t, 10*time.Second, "linked", func() bool { return linked(a, d) })
		a.stop() // the only witness
		cfg := b.cfg
		cfg.Seeds = []string{"10.0.0.4"}
		b = begin(t, e, cfg, Hooks{}, nil)
		soon(t, 10*time.Second, "both know that a and c have left", func() bool {
			return b.member("a").Status == Left && b.member("c").Status == Left && d.member("c").Status == Left
		})
	})
}

// A node that has returned and is cut off still serves clients, so purges must wait for it.
func TestOldDepartureDoesNotHideANode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		e := newEther()
		a, b, c := trio(t, e, nil)
		c.stop()
		b.stop()
		c = begin(t, e, settings(t, 3), Hooks{}, nil) // an empty disk, so the same boot count
		soon(t, 10*time.Second, "linked", func() bool { return linked(a, c) })
		e.split(1, "10.0.0.3")
		soon(t, time.Minute, "c is dead", func() bool { return a.member("c").Status == Dead })
		b = begin(t, e, b.cfg, Hooks{}, nil)
		time.Sleep(10 * time.Second)
		if atA, atB := a.member("c").Status, b.member("c").Status; atA != Dead || atB != Dead {
			t.Errorf("c is %v at a and %v at b", atA, atB)
		}
	})
}

func TestFullClusterRefusesANode(t *testing.T) {
	bubble(t, func(t *testing.T) {
		e := newEther()
		start := func(i int) *tester { return begin(t, e, settings(t, i), Hooks{}, func(c *Cluster) { c.nodesMax = 3 }) }
		a, b, last := start(1), start(2), start(3)
		soon(t, 20*time.Second, "linked", func() bool { return linked(a, b, last) })
		for i, end := range []func(*tester){(*tester).stop, (*tester).kill} {
			next := start(4 + i)
			time.Sleep(10 * time.Second)
			if next.Refused() == nil || !next.Searching() || a.Refused() != nil || a.member(next.cfg.Name).Name != "" || !strings.Contains(next.logs.String(), "the cluster is full") {
				t.Fatalf("refused: %v; the seed knows %d members", next.Refused(), len(a.Members()))
			}
			end(last)
			soon(t, 30*time.Second, "it takes the free place", func() bool { return linked(a, b, next) && next.Refused() == nil })
			last = next
		}
		b.kill()
		b = begin(t, e, b.cfg, Hooks{}, func(c *Cluster) { c.nodesMax = 3 })
		soon(t, 10*time.Second, "a member restarts in a full cluster", func() bool { return linked(a, b, last) })
	})
}

func TestDepartedNodesUseNothingUp(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	bubble(t, func(t *testing.T) {
		a := begin(t, newEther(), settings(t, 1), Hooks{}, func(c *Cluster) { c.facts.path = "" })
		add := func(name string) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.addAbsent(&Member{Name: name, Status: Dead, Since: time.Now()})
		}
		add("cut-off")
		a.Facts().Set(KindOut, OutSite("fra"), nil, time.Time{})
		for i := range 800 {
			add(fmt.Sprint("pod-", i))
			a.Facts().Set(KindGone, fmt.Sprint("pod-", i), nil, time.Time{})
			if i%50 == 0 {
				time.Sleep(time.Second)
			}
		}
		time.Sleep(20 * time.Second)
		if n := len(a.Facts().All(KindGone)); n > rememberedMax+orphanFactsMax || !a.member("pod-799").Gone || a.member("cut-off").Status != Dead || !a.member("a").Out {
			t.Errorf("%d facts; the node that is cut off is %v", n, a.member("cut-off").Status)
		}
	})
}

// Members that were cut off still have clients and need purges, even if others took their places.
// The restart is also that of a cluster which an earlier release let grow beyond the limit.
func TestFullClusterTakesItsMembersBack(t *testing.T) {
	if testing.Short() {
		t.Skip("a long simulation")
	}
	bubble(t, func(t *testing.T) {
		e := newEther()
		start := func(cfg Config) *tester { return begin(t, e, cfg, Hooks{}, func(c *Cluster) { c.nodesMax = 3 }) }
		a, b, c := start(settings(t, 1)), start(settings(t, 2)), start(settings(t, 3))
		soon(t, 20*time.Second, "linked", func() bool { return linked(a, b, c) })
		e.split(1, "10.0.0.3")
		time.Sleep(2 * time.Minute)
		d := start(settings(t, 4))
		soon(t, 20*time.Second, "the free place is taken", func() bool { return linked(a, b, d) })
		e.split(0, "10.0.0.3")
		whole := func() bool { return linked(a, b, c, d) && c.Refused() == nil }
		soon(t, 2*time.Minute, "the partition heals", whole)
		for _, cfg := range []Config{c.cfg, settings(t, 3)} { // with its disk, and with an empty one
			c.stop()
			time.Sleep(2 * time.Minute)
			c = start(cfg)
			soon(t, 30*time.Second, "a member restarts", whole)
		}
		extra := start(settings(t, 5))
		if time.Sleep(time.Minute); extra.Refused() == nil || len(a.Members()) != 4 {
			t.Errorf("a new node gets %v; the seed knows %d members", extra.Refused(), len(a.Members()))
		}
	})
}
