package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func (n *node) statusText(t *testing.T) string {
	t.Helper()
	stdout, stderr, _ := run(t, n.program, "status", "--data", n.dataDir)
	return stdout + stderr
}

// publishDivergentVersions publishes a different version on each of two nodes while the other is down.
// b's version is the newer one.
func (c *siteCDN) publishDivergentVersions(t *testing.T, a, b *member) {
	t.Helper()
	b.kill()
	a.publish(t, 0, siteDir(t, "index.html", "from a"))
	a.kill()
	alone := b.startStandaloneCopy(t)
	alone.publish(t, 0, siteDir(t, "index.html", "from b"))
	alone.kill()
	mustRun(t, "rm", "-r", filepath.Join(b.dataDir, "publish"))
	mustRun(t, "mv", filepath.Join(alone.dataDir, "publish"), b.dataDir)
	a.start(t)
	b.start(t)
	c.awaitSameState(t)
}

func (c *siteCDN) awaitSameState(t *testing.T) {
	t.Helper()
	c.awaitMembership(t)
	eventually(t, "all nodes have saved the same state", func() bool {
		for _, m := range c.nodes {
			if m.publishedHeadJSON() != c.nodes[0].publishedHeadJSON() {
				return false
			}
		}
		return true
	})
}

func TestPublishWarnsOfTheLastCopy(t *testing.T) {
	full(t)
	t.Parallel()
	cdn := startSiteCDN(t, 2, 0)
	a, b := cdn.nodes[0], cdn.nodes[1]
	a.publish(t, 0, siteDir(t, "index.html", "one"))
	if out := edge(t, "drain", "--data", b.dataDir); strings.Contains(out, "warning") {
		t.Errorf("with two copies: %s", out)
	}
	b.kill()
	wantAll(t, edge(t, "drain", "--data", a.dataDir), "warning: this node has the last copy")
}

func TestPublishRollsBackAndForgetsOnAFullDisk(t *testing.T) {
	t.Parallel()
	n, _ := startConfigured(t, publishedConfig+publishedHosts)
	dir := filepath.Join(n.dataDir, "publish")
	mountTmpfs(t, dir)
	n.publish(t, 0, siteDir(t, "index.html", "one"))
	n.publish(t, 0, siteDir(t, "index.html", "two", "2.js", "js"))
	for _, flag := range []string{"--rollback", "--forget"} {
		eventually(t, "space is reserved", func() bool {
			info, err := os.Stat(filepath.Join(dir, "*", "reserve"))
			return err == nil && info.Size() > 0
		})
		if os.WriteFile(filepath.Join(dir, "filler"+flag), make([]byte, 2<<20), 0o600) == nil {
			t.Fatal("the disk is not full")
		}
		n.publish(t, 0, flag)
	}
	n.wantPages(t, "/", "200 one", "/2.js", "404")
}

// A cluster of the second release is upgraded node by node, and one node is downgraded again.
func TestPublishWithTheSecondRelease(t *testing.T) {
	full(t)
	t.Parallel()
	old, current := releasedEdge(t, secondRelease), newNode(t).program
	cdn := &siteCDN{program: old}
	a, b, c := cdn.addNode(t), cdn.addNode(t), cdn.addNode(t)
	cdn.awaitMembership(t)
	restartAs := func(m *member, program string) {
		m.kill()
		m.program = program
		m.start(t)
		cdn.awaitSameState(t)
	}
	a.publish(t, 0, siteDir(t, "index.html", "one", "secret.pdf", "secret"))
	a.publish(t, 0, siteDir(t, "index.html", "two"))
	copied := a.startStandaloneCopy(t)
	copied.wantPages(t, "/", "200 two", "/secret.pdf", "200 secret")
	copied.publish(t, 0, "--rollback")
	copied.wantPages(t, "/", "200 one")

	restartAs(a, current)
	if out := edge(t, "drain", "--data", a.dataDir); strings.Contains(out, "warning") {
		t.Errorf("with copies on older nodes: %s", out)
	}
	edge(t, "undrain", "--data", a.dataDir)
	for _, pair := range [][2]*member{{a, c}, {c, a}} {
		wantAll(t, pair[0].publish(t, 0, siteDir(t, "index.html", "three", "3.js", "js")), "a +applied", "b +applied", "c +applied")
		cdn.wantPages(t, "/", "200 three")
		pair[1].publish(t, 0, "--rollback")
		cdn.wantPages(t, "/", "200 two", "/3.js", "200 js")
		pair[0].publish(t, 0, "--forget")
		cdn.wantPages(t, "/", "200 two", "/3.js", "404", "/secret.pdf", "404")
	}

	restartAs(b, current)
	cdn.publishDivergentVersions(t, a, b)
	cdn.wantPages(t, "/", "200 from b")
	wantAll(t, a.statusText(t), "lost to a concurrent change")
	wantAll(t, b.publish(t, 0, "--list"), `(?s) live .* conflict .* kept `)
	restartAs(b, old)
	lost := strings.Fields(strings.Split(b.publish(t, 0, "--list"), "\n")[2])[1]
	b.publish(t, 0, "--rollback", "--to", lost)
	cdn.wantPages(t, "/", "200 from a")
}
