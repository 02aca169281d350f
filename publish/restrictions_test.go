package publish

import (
	"fmt"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// restrict sets the access checks of a node's hosts, given as pairs of name and checks.
func (n *testNode) restrict(pairs ...string) {
	n.withLock(func() {
		n.restrictions = map[string]string{}
		for i := 0; i < len(pairs); i += 2 {
			n.restrictions[pairs[i]] = pairs[i+1]
		}
	})
}

func (c *testCluster) restrict(pairs ...string) {
	for _, n := range c.nodes {
		n.restrict(pairs...)
	}
	synctest.Sleep(2 * time.Second)
}

func TestPartitionedNodeDoesNotExposeRemovedSite(t *testing.T) {
	for _, size := range []int{2, 3} {
		for _, next := range []string{"", "another password"} {
			t.Run(fmt.Sprint(size, " nodes, then ", next), func(t *testing.T) {
				inCluster(t, size, func(t *testing.T, nodes []*testNode) {
					a, away, c := nodes[0], nodes[size-1], nodes[0].cluster
					c.restrict(testHost, "password")
					a.publish("index.html", "private")
					synctest.Sleep(2 * time.Second)
					c.split(away)
					a.change(Change{Action: Remove})
					away.wantContent("", "private") // still behind the password

					c.restrict(testHost, next)
					away.wantContent("", "error")
					away.stop()
					away.start()
					away.wantContent("", "error")
					c.split()
					away.wantContent("", "404")
				})
			})
		}
	}
}

func TestPartitionedNodeDoesNotMistakeReusedNameForSplit(t *testing.T) {
	for _, size := range []int{2, 3} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			withBothStorageNames(t, size, func(t *testing.T, c *testCluster) {
				away := c.nodes[size-1]
				c.restrict(intranetHost, "password", testHost, "password")
				c.split(away)
				for _, n := range c.nodes[:size-1] {
					n.Apply(n.cfg, [][]string{{intranetHost}})
				}
				synctest.Sleep(time.Second)
				away.stop()
				c.hosts = [][]string{{intranetHost}, {testHost}}
				c.restrict(intranetHost, "password")
				away.start()
				c.configure(c.hosts...)
				if got := away.get(""); got != "404" && got != "error" {
					t.Errorf("the public host serves %q", got)
				}
				c.split()
				synctest.Sleep(2 * time.Second)
				c.wantSites("private", "404")
			})
		})
	}
}

func TestChangedRestrictionsKeepTheSite(t *testing.T) {
	withBothStorageNames(t, 3, func(t *testing.T, c *testCluster) {
		away := c.nodes[2]
		c.split(away)
		c.restrict(intranetHost, "password", testHost, "password")
		away.wantContent("", "private") // it was public
		for _, n := range c.nodes {
			n.restrict()
		}
		c.nodes[0].wantContent("", "private")
		away.wantContent("", "error")
		c.split()
		away.wantContent("", "private")

		c.restrict(intranetHost, "password", testHost, "password")
		c.configure([]string{intranetHost}, []string{testHost})
		c.restrict(intranetHost, "password")
		c.wantSites("private", "private")
	})
}

// Saving edge.yaml and running edge reload makes two reloads, a moment apart.
func TestRepeatedReloadFailsNoRequestThatConfirmsRestrictions(t *testing.T) {
	withBothStorageNames(t, 3, func(t *testing.T, c *testCluster) {
		a := c.nodes[0]
		c.restrict(intranetHost, "password", testHost, "password")
		a.wantContent("", "private")
		synctest.Wait()
		var reloaded atomic.Bool
		restrictionsOf := a.restrictionsOf
		a.restrictionsOf = func(name string) string {
			if !reloaded.Swap(true) {
				a.Apply(a.cfg, c.hosts)
			}
			return restrictionsOf(name)
		}
		a.restrict(intranetHost, "another password", testHost, "another password")
		a.wantContent("", "private")
	})
}

// An older release's state lists a name that was removed from the site and then served from an origin.
func TestHostSwitchedToPublishingDuringUpgrade(t *testing.T) {
	for _, split := range []bool{false, true} {
		t.Run(fmt.Sprint("split: ", split), func(t *testing.T) {
			withBothStorageNames(t, 1, func(t *testing.T, c *testCluster) {
				a := c.nodes[0]
				a.stop()
				os.Remove(a.testSite().file(restrictionsFile))
				c.hosts = [][]string{{intranetHost}, {testHost}}
				want := "private"
				if !split {
					a.previousHosts, want = c.hosts, "404"
				}
				a.restrict(intranetHost, "password")
				a.start()
				synctest.Sleep(time.Second)
				c.wantSites("private", want)
			})
		})
	}
}
