package publish

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// duringPartition runs changes while the last node is partitioned, and then waits for the nodes to
// converge.
func duringPartition(nodes []*testNode, changes func()) {
	c := nodes[0].cluster
	c.split(nodes[len(nodes)-1])
	synctest.Sleep(time.Second)
	changes()
	c.split()
	synctest.Sleep(10 * time.Second)
}

func inAnnouncingCluster(t *testing.T, size int, test func(t *testing.T, nodes []*testNode)) {
	inCluster(t, size, func(t *testing.T, nodes []*testNode) {
		nodes[0].withLock(func() { nodes[0].cluster.announceHeads = true })
		test(t, nodes)
	})
}

func (n *testNode) wantVersions(count int, conflicts ...Hash) {
	n.cluster.t.Helper()
	if st := n.testSite().Status(); len(st.Versions) != count || !slices.Equal(st.Conflicts, conflicts) || st.Problem != "" {
		n.cluster.t.Errorf("node %s: %+v, want %d versions and the conflicts %v", n.node.Name, st, count, conflicts)
	}
}

func TestLosingVersionStaysListed(t *testing.T) {
	inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.publish("index.html", "home")
		var lost Hash
		duringPartition(nodes, func() {
			lost = a.publish("index.html", "from a").Version.ID
			synctest.Sleep(time.Second)
			for i := range 2 * ancestorsMax {
				b.publish("index.html", fmt.Sprint(i))
			}
		})
		a.wantContent("", "63")
		a.wantVersions(6, lost) // a merge ignores the Keep limit
		b.wantVersions(6, lost)
		a.stop()
		b.publish("index.html", "next")
		b.wantVersions(5)
		b.change(Change{Action: Rollback, To: lost.Short()})
		b.wantContent("", "from a")
	})
}

func TestMinorityDoesNotUndoConfirmedChanges(t *testing.T) {
	for _, action := range []Action{Forget, Rollback, Remove} {
		t.Run(string(action), func(t *testing.T) {
			inAnnouncingCluster(t, 3, func(t *testing.T, nodes []*testNode) {
				a, c := nodes[0], nodes[2]
				a.publish("index.html", "zero", "logo.png", "logo")
				a.publish("index.html", "one")
				duringPartition(nodes, func() {
					a.clockSkew.Store(int64(-time.Hour))
					a.publish("index.html", "two", "logo.png", "logo")
					if c.change(Change{Action: action}).Converged {
						t.Error("a minority has confirmed a change")
					}
				})
				for _, n := range nodes {
					n.wantContent("", "two", "logo.png", "logo")
				}
			})
		})
	}
}

func TestForgottenFilesDoNotReturnInAMerge(t *testing.T) {
	for name, tt := range map[string]struct {
		change      Change
		files, want []string
	}{
		"rollback":         {Change{Action: Rollback}, nil, []string{"", "clean"}},
		"path":             {Change{Path: "news"}, []string{"news", "news"}, []string{"", "clean"}},
		"with the file":    {Change{}, []string{"index.html", "b", "a.pdf", "a"}, []string{"", "clean"}},
		"without the file": {Change{}, []string{"index.html", "b"}, []string{"", "b"}},
		"another forget":   {Change{Forget: true}, []string{"index.html", "one", "a.pdf", "a"}, []string{"", "clean", "b.pdf", "404"}},
	} {
		t.Run(name, func(t *testing.T) {
			inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
				a, b := nodes[0], nodes[1]
				a.publish("index.html", "zero", "a.pdf", "a")
				a.publish("index.html", "one", "a.pdf", "a", "b.pdf", "b")
				var fromA, fromB Receipt
				duringPartition(nodes, func() {
					fromA = a.change(Change{Forget: true}, "index.html", "clean", "b.pdf", "b")
					synctest.Sleep(time.Second)
					fromB = b.change(tt.change, tt.files...)
				})
				for _, n := range nodes {
					n.wantContent(append(tt.want, "a.pdf", "404")...)
					if !n.state().hasVersion(fromA.Version.ID) || !n.state().hasVersion(fromB.Version.ID) {
						t.Errorf("a confirmed version is lost: %+v", n.testSite().Status())
					}
				}
				if name != "without the file" {
					_, err := b.tryChange(Change{Action: Rollback, To: fromB.Version.ID.Short()})
					wantError(t, err, ErrInvalid, `deleted, such as "a.pdf"`)
				}
				a.publish("a.pdf", "a") // deliberately republish the forgotten file
				duringPartition(nodes, func() {
					a.change(Change{Path: "1"}, "1", "1")
					b.change(Change{Path: "2"}, "2", "2")
				})
				b.wantContent("a.pdf", "a")
			})
		})
	}
}

func TestPathOnAnEmptyNodeDoesNotReplaceTheSite(t *testing.T) {
	inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.publish("index.html", "home")
		var news Receipt
		duringPartition(nodes, func() {
			b.wipe()
			b.start()
			news = b.change(Change{Path: "news"}, "news", "news")
		})
		b.wantContent("", "home")
		a.wantVersions(2, news.Version.ID)
	})
}

func TestNodeThatMissedMoreChangesThanHistoryHolds(t *testing.T) {
	if testing.Short() {
		t.Skip("reaches a large limit")
	}
	inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.publish("secret.pdf", "secret")
		duringPartition(nodes, func() {
			a.publish("index.html", "home")
			for range changesMax + 1 {
				a.change(Change{Action: Forget})
			}
		})
		b.wantContent("", "home", "secret.pdf", "404")
		b.wantVersions(1)
		if got := len(b.state().History.Changes); got != changesMax {
			t.Errorf("%d changes are remembered", got)
		}
	})
}
