package publish

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
)

func isTestPreview(name string) bool { return strings.HasPrefix(name, "branch-") }

func limitPreviews(nodes []*testNode, cfg PreviewConfig) {
	for _, n := range nodes {
		n.cfg = Config{Bytes: unit.MiB, Previews: cfg}
		n.Apply(n.cfg, n.cluster.hosts)
		n.SetPreviewHosts(1)
	}
}

// changePreview changes a preview as the admin API does, and checks that the error matches want.
func (n *testNode) changePreview(name string, action Action, index string, want error) {
	n.cluster.t.Helper()
	site, _ := n.Site(name, false)
	site, release, err := site.Acquire(action, WholeLimit)
	var l Listing
	if err == nil {
		defer release()
	}
	if err == nil && action == Publish {
		l, err = site.Unpack(bytes.NewReader(archive([]string{"index.html", index})), WholeLimit)
	}
	if err == nil {
		_, err = site.Change(n.ctx, Change{Action: action, Host: name, Files: l.Files})
	}
	if !errors.Is(err, want) {
		n.cluster.t.Fatalf("%s %s: %v, want %v", action, name, err, want)
	}
}

func wantPreview(t *testing.T, nodes []*testNode, name, want string) {
	t.Helper()
	for _, n := range nodes {
		found, err := n.Find(n.ctx, name, Request{})
		got := fmt.Append(nil, found.Status)
		if found.Status == 200 {
			r, err := found.Open(n.ctx, found.File, 0, found.File.Size)
			if err != nil {
				t.Fatal(err)
			}
			got, _ = io.ReadAll(r)
			r.Close()
		}
		if string(got) != want {
			t.Errorf("node %s, %s: %.40q (%v), want %.40q", n.node.Name, name, got, err, want)
		}
	}
}

func wantNoPreviewsLeft(t *testing.T, nodes []*testNode) {
	t.Helper()
	for _, n := range nodes {
		entries, _ := os.ReadDir(n.previews.node.Dir)
		if sites, size := len(n.previews.list()), n.PreviewStats().Bytes.Load(); sites+len(entries) > 0 || size != 0 || n.Announced("") != (Head{}) {
			t.Errorf("node %s: %d sites, %d directories, %d bytes, announced %v", n.node.Name, sites, len(entries), size, n.Announced(""))
		}
	}
}

func TestPreviewsLeaveNothingBehind(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, nodes []*testNode) {
		nodes[0].withLock(func() { nodes[0].cluster.announceHeads = true })
		limitPreviews(nodes, PreviewConfig{Max: 5, TTL: 5 * time.Second})
		for i := range 40 {
			name := fmt.Sprint("branch-", i)
			nodes[i%3].changePreview(name, Publish, name, nil)
			if wantPreview(t, nodes, name, name); i%2 == 0 {
				nodes[(i+1)%3].changePreview(name, Remove, "", nil)
				wantPreview(t, nodes, name, "404")
			}
			synctest.Sleep(time.Second)
		}
		synctest.Sleep(8 * time.Second)
		wantPreview(t, nodes, "branch-39", "404")
		wantNoPreviewsLeft(t, nodes)
		if got := nodes[1].PreviewStats().Expired.Load(); got != 20 {
			t.Errorf("%d previews expired, want 20", got)
		}
	})
}

func TestPreviewsOnANodeThatWasOffline(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, nodes []*testNode) {
		a, c := nodes[0], nodes[2]
		limitPreviews(nodes, PreviewConfig{TTL: time.Minute})
		a.changePreview("branch-removed", Publish, "old", nil)
		a.changePreview("branch-renewed", Publish, "old", nil)
		c.stop()
		synctest.Sleep(40 * time.Second)
		a.changePreview("branch-removed", Remove, "", nil)
		a.changePreview("branch-renewed", Publish, "new", nil)
		c.start()
		wantPreview(t, nodes, "branch-removed", "404")
		wantPreview(t, nodes, "branch-renewed", "new")

		a.cluster.split(c)
		a.changePreview("branch-split", Publish, "split", nil)
		a.cluster.split()
		synctest.Sleep(30 * time.Second)
		wantPreview(t, nodes, "branch-split", "split")
		wantPreview(t, nodes, "branch-renewed", "new")

		c.stop()
		before := a.PreviewVersion("branch-renewed")
		if synctest.Sleep(40 * time.Second); a.PreviewVersion("branch-renewed") == before {
			t.Error("an expired preview is still served from the cache")
		}
		c.start()
		wantPreview(t, nodes, "branch-renewed", "404")
		wantNoPreviewsLeft(t, nodes)
	})
}

func TestPreviewsCannotUseProductionSpace(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b, large := nodes[0], nodes[1], strings.Repeat("x", 900<<10)
		limitPreviews(nodes, PreviewConfig{Max: 2, Bytes: 2 * unit.MiB})
		a.changePreview("branch-1", Publish, large, nil)
		a.changePreview("branch-2", Publish, large, nil)
		b.changePreview("branch-3", Publish, "3", ErrInvalid)
		b.changePreview("branch-2", Publish, large+"2", ErrNoSpace)
		b.changePreview("branch-2", Publish, "2", nil)
		b.changePreview("branch-2", Rollback, "", nil)
		a.publish("index.html", large)

		small := a.cluster.add(Config{Previews: PreviewConfig{Bytes: unit.MiB}})
		if synctest.Sleep(3 * time.Second); small.NotReady() != "" {
			t.Errorf("previews that do not fit delay readiness: %s", small.NotReady())
		}
		wantPreview(t, a.cluster.nodes, "branch-2", large)
		small.stop()
		a.changePreview("branch-1", Remove, "", nil)
		synctest.Sleep(time.Second)
		b.changePreview("branch-3", Publish, large, nil)

		a.stats.Bytes.Add(1 << 60) // production is larger than the free disk space
		a.changePreview("branch-3", Publish, "3", ErrNoSpace)
		wantError(t, a.previews.checkSpace(1), ErrNoSpace, "lower store.disk.bytes")
	})
}

func TestAbandonedPreviewUploadIsDeleted(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		site, _ := nodes[0].Site("branch-1", false)
		site, release, _ := site.Acquire(Publish, WholeLimit)
		_, err := site.Unpack(bytes.NewReader(archive([]string{"index.html", "1"})), WholeLimit)
		release()
		if synctest.Sleep(time.Minute); err != nil || len(site.blobs.hashes()) != 1 {
			t.Errorf("the upload was not kept: %v", err)
		}
		synctest.Sleep(TimeoutMax)
		wantNoPreviewsLeft(t, nodes)
	})
}

func TestRemovedPreviewsAreLimited(t *testing.T) {
	if testing.Short() {
		t.Skip("reaches a large limit")
	}
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		n := nodes[0]
		for i := range removalsMax + 30 {
			n.changePreview(fmt.Sprint("branch-", i), Remove, "", nil)
		}
		if synctest.Sleep(3 * time.Second); len(n.previews.list()) != removalsMax {
			t.Errorf("%d removals are remembered", len(n.previews.list()))
		}
		n.changePreview("branch-new", Publish, "new", nil)
		n.publish("index.html", "production")
	})
}

func TestReleasedPreviewOpens(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		n := nodes[0]
		limitPreviews(nodes, PreviewConfig{Max: 10})
		n.stop()
		if err := os.MkdirAll(n.dir, 0o700); err != nil {
			t.Fatal(err)
		}
		const rename = `s,^\./publish/\.previews/pr-7,.previews/branch-7,`
		unpack := exec.Command("tar", "-C", n.dir, "--no-same-owner", "--transform", rename,
			"-xzf", "../e2e/testdata/released/0.11.tar.gz", "./publish/.previews")
		if out, err := unpack.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		dayAfter := time.Date(2027, time.January, 6, 0, 0, 0, 0, time.UTC)
		n.clockSkew.Store(int64(time.Until(dayAfter)))
		n.start()
		wantPreview(t, nodes, "branch-7.preview.example.com", "preview")
	})
}
