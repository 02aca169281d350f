package publish

import (
	"testing"
	"testing/synctest"
	"time"
)

// changeAsLegacy makes a change on a partitioned node, and stores it as release c12f149 does.
func (n *testNode) changeAsLegacy(c Change, files ...string) {
	synctest.Sleep(time.Second)
	n.change(c, files...)
	n.stop()
	v := *n.state()
	v.History = history{}
	v.seal()
	n.testSite().save(&v)
	n.start()
}

func TestChangeOfAnOlderReleaseKeepsConcurrentVersions(t *testing.T) {
	inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, old := nodes[0], nodes[1]
		a.publish("index.html", "one", "secret.pdf", "secret")
		duringPartition(nodes, func() { old.changeAsLegacy(Change{}, "index.html", "two") })
		a.wantVersions(2)

		var lost Hash
		duringPartition(nodes, func() {
			lost = a.change(Change{Forget: true}, "index.html", "from a").Version.ID
			old.changeAsLegacy(Change{}, "index.html", "from old")
		})
		for _, n := range nodes {
			n.wantContent("", "from old", "secret.pdf", "404")
			n.wantVersions(2, lost)
		}

		a.change(Change{Action: Rollback, To: lost.Short()})
		duringPartition(nodes, func() {
			old.wipe()
			old.start()
			old.changeAsLegacy(Change{Path: "news"}, "news", "news")
		})
		a.wantVersions(3, lost)
		duringPartition(nodes, func() { old.changeAsLegacy(Change{Action: Forget}) })
		a.wantVersions(1)
	})
}
