package publish

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

const intranetHost = "intranet.example.com"

// withBothStorageNames runs a test twice with a site shared by intranetHost and testHost, stored once
// under each name.
func withBothStorageNames(t *testing.T, size int, test func(t *testing.T, c *testCluster)) {
	t.Parallel()
	for _, names := range [][]string{{intranetHost, testHost}, {testHost, intranetHost}} {
		t.Run("under "+names[0], func(t *testing.T) {
			inCluster(t, size, func(t *testing.T, nodes []*testNode) {
				nodes[0].cluster.configure(names)
				nodes[0].publish("index.html", "private")
				test(t, nodes[0].cluster)
			})
		})
	}
}

// wantSites checks the home pages of intranetHost and testHost, now and after a restart.
func (c *testCluster) wantSites(private, public string) {
	c.t.Helper()
	for range 2 {
		wantPreview(c.t, c.nodes, testHost, public)
		wantPreview(c.t, c.nodes, intranetHost, private)
		synctest.Sleep(2 * headSyncInterval)
		for _, n := range c.nodes {
			if _, err := n.testSite().Export(n.ctx, ""); (err != nil) != (public == "404") {
				c.t.Errorf("node %s, export: %v", n.node.Name, err)
			}
			n.stop()
			n.start()
		}
	}
}

func TestReusedNameStartsEmpty(t *testing.T) {
	withBothStorageNames(t, 2, func(t *testing.T, c *testCluster) {
		c.configure([]string{intranetHost})
		c.configure([]string{intranetHost}, []string{testHost})
		c.wantSites("private", "404")
		c.nodes[0].publish("index.html", "public")
		c.add(Config{})
		c.wantSites("private", "public")
		c.nodes[0].wantVersions(1)

		c.configure([]string{intranetHost, testHost})
		c.nodes[1].publish("index.html", "private 2")
		c.configure([]string{intranetHost}, []string{testHost})
		c.wantSites("private 2", "public")
	})
}

func TestReusedNameDoesNotAdoptAnUnservedSite(t *testing.T) {
	withBothStorageNames(t, 1, func(t *testing.T, c *testCluster) {
		a := c.nodes[0]
		c.configure([]string{intranetHost})
		c.configure([]string{testHost})
		a.wantContent("", "404")
		site, err := a.Site(intranetHost, true)
		if err != nil || !slices.Equal(site.Names(), []string{intranetHost}) || len(site.Status().Versions) != 1 {
			t.Fatalf("the unserved site: %v", err)
		}
		c.configure([]string{intranetHost}, []string{testHost})
		c.wantSites("private", "404")
	})
}

func TestNameMovedToAnotherEntryLosesItsSite(t *testing.T) {
	withBothStorageNames(t, 2, func(t *testing.T, c *testCluster) {
		c.configure(c.hosts[0], []string{"other.example.com"})
		c.configure([]string{intranetHost}, []string{testHost, "other.example.com"})
		c.wantSites("private", "404")
	})
}

func TestSplitCopiesTheSite(t *testing.T) {
	withBothStorageNames(t, 2, func(t *testing.T, c *testCluster) {
		for _, n := range c.nodes {
			n.stop()
		}
		c.hosts = [][]string{{intranetHost}, {testHost}}
		for _, n := range c.nodes {
			n.start()
		}
		c.wantSites("private", "private")
		c.nodes[0].publish("index.html", "public")
		c.wantSites("private", "public")
	})
}

// Older releases leave a removed name in the state.
func TestReusedNameInTheStateOfAnOlderRelease(t *testing.T) {
	for _, withUpgrade := range []bool{false, true} {
		t.Run(fmt.Sprint("reused with the upgrade: ", withUpgrade), func(t *testing.T) {
			withBothStorageNames(t, 1, func(t *testing.T, c *testCluster) {
				a := c.nodes[0]
				a.stop()
				a.previousHosts, c.hosts = [][]string{{intranetHost}}, [][]string{{intranetHost}}
				if withUpgrade {
					c.hosts = append(c.hosts, []string{testHost})
				}
				a.start()
				synctest.Sleep(time.Second)
				c.configure([]string{intranetHost}, []string{testHost})
				c.add(Config{})
				c.wantSites("private", "404")
			})
		})
	}
}

// To a node that missed the removal, the reuse looks like a split.
func TestReusedNameOnANodeThatWasOffline(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		t.Run(fmt.Sprint("cut off: ", cutOff), func(t *testing.T) {
			withBothStorageNames(t, 3, func(t *testing.T, c *testCluster) {
				all, away := c.nodes, c.nodes[2]
				away.stop()
				for _, c.hosts = range [][][]string{{{intranetHost}}, {{intranetHost}, {testHost}}} {
					for _, n := range all[:2] {
						n.Apply(n.cfg, c.hosts)
					}
					synctest.Sleep(time.Second)
				}
				if cutOff {
					c.split(away)
				}
				away.withLock(func() { c.slowNetwork = true })
				if away.start(); cutOff {
					synctest.Sleep(time.Minute)
					c.split()
					synctest.Sleep(time.Second)
				}
				away.wantContent("", "404")
				c.wantSites("private", "404")
			})
		})
	}
}

func TestCommandsCheckTheNameAgain(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, c := nodes[0], nodes[0].cluster
		c.configure([]string{testHost, intranetHost})
		a.publish("index.html", "private")
		site := a.testSite()
		c.configure([]string{intranetHost})
		c.configure([]string{intranetHost}, []string{testHost})
		_, err := site.Change(a.ctx, Change{Action: Remove, Host: testHost})
		wantError(t, err, ErrUnavailable, "changed during the request")
		c.wantSites("private", "404")
	})
}

func TestNodesWithDifferentNamesConverge(t *testing.T) {
	withBothStorageNames(t, 2, func(t *testing.T, c *testCluster) {
		a, b := c.nodes[0], c.nodes[1]
		a.Apply(a.cfg, [][]string{{intranetHost}})
		synctest.Sleep(2 * headSyncInterval)
		head := b.state().head
		if synctest.Sleep(2 * maintainInterval); b.state().head != head {
			t.Error("the nodes keep changing the state")
		}
		b.wantContent("", "private")
		b.Apply(b.cfg, [][]string{{testHost}}) // a name that b has served all along
		b.wantContent("", "private")
	})
}

func TestReusedNameDoesNotGetAnUnusedCopy(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, c := nodes[0], nodes[0].cluster
		c.configure([]string{intranetHost, testHost})
		a.publish("index.html", "forgotten")
		c.configure([]string{intranetHost}, []string{testHost})
		c.configure([]string{intranetHost, testHost})
		a.change(Change{Forget: true}, "index.html", "private")
		c.configure([]string{intranetHost})
		c.configure([]string{intranetHost}, []string{testHost})
		c.wantSites("private", "404")
		c.configure([]string{intranetHost, testHost})
		c.configure([]string{intranetHost}, []string{testHost})
		c.wantSites("private", "private")
	})
}

func TestRemovedNameThatAPreviewWildcardMatches(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		const name = "branch-main"
		a := nodes[0]
		limitPreviews(nodes, PreviewConfig{Max: 1})
		a.cluster.configure([]string{name})
		stored, _ := a.Site(name, false)
		l, _ := stored.Unpack(bytes.NewReader(archive([]string{"index.html", "production"})), WholeLimit)
		stored.Change(a.ctx, Change{Action: Publish, Host: name, Files: l.Files})
		a.cluster.configure()
		wantPreview(t, nodes, name, "404")

		a.changePreview(name, Publish, "preview", nil)
		for _, wantsPreview := range []bool{true, false} {
			site, _ := a.Site(name, true)
			_, exportErr := site.Export(a.ctx, "")
			_, err := site.Change(a.ctx, Change{Action: Remove, Host: name})
			if err = cmp.Or(exportErr, err); err != nil || site.IsPreview() != wantsPreview {
				t.Errorf("preview: %v, error: %v", site.IsPreview(), err)
			}
		}
		if site, _ := a.Site(name, true); !stored.isRemoved() || !site.IsPreview() {
			t.Errorf("after the removal: %+v", stored.Status())
		}
	})
}
