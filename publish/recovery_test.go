package publish

import (
	"bytes"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestRollingReplacementKeepsAllVersions(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		old := nodes[0]
		old.publish("index.html", "one", "1.html", "1")
		old.publish("index.html", "two", "2.html", "2", "lost.html", "lost")
		os.Remove(old.blobFile("lost")) // must not keep nodes unready for ever
		old.wantContent("lost", "error")
		old.withLock(func() { old.cluster.slowNetwork = true })
		for range 3 {
			next := old.cluster.add(Config{})
			if warnings := old.LastCopyWarnings(old.ctx); len(warnings) != 1 || next.NotReady() == "" {
				t.Fatalf("before the copy: warnings %q, not ready: %q", warnings, next.NotReady())
			}
			for i := 0; i < 1000 && next.NotReady() != ""; i++ {
				synctest.Sleep(10 * time.Millisecond)
			}
			if warnings := old.LastCopyWarnings(old.ctx); warnings != nil || next.NotReady() != "" {
				t.Fatalf("after the copy: warnings %q, not ready: %q", warnings, next.NotReady())
			}
			if old.withLock(func() { old.peer.Draining = true }); next.LastCopyWarnings(next.ctx) == nil {
				t.Error("the copy on a draining node counts")
			}
			old.wipe()
			next.stop()
			next.start()
			old = next
		}
		old.wantContent("", "two", "2", "2")
		old.change(Change{Action: Rollback})
		old.wantContent("", "one", "1", "1")
	})
}

// wantReadyFor checks that the nodes stay ready for the duration d.
func wantReadyFor(d time.Duration, nodes ...*testNode) {
	for end := time.Now().Add(d); time.Now().Before(end); synctest.Sleep(20 * time.Millisecond) {
		for _, n := range nodes {
			if reason := n.NotReady(); reason != "" {
				n.cluster.t.Fatalf("node %s is not ready: %s", n.node.Name, reason)
			}
		}
	}
}

func TestNodesStayReadyWhenAPartitionHeals(t *testing.T) {
	inAnnouncingCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.withLock(func() { a.cluster.slowNetwork = true })
		for _, round := range []string{"running", "restarted"} {
			a.cluster.split(b)
			for _, n := range nodes {
				if n.publish("1", round+n.node.Name, "2", n.node.Name+round); round == "restarted" {
					n.stop()
					n.start()
				}
				synctest.Sleep(time.Second)
			}
			a.cluster.split()
			wantReadyFor(5*time.Second, a, b)
			a.wantStored(round+"b", true)
			b.wantStored(round+"a", true)
		}
	})
}

func TestEmptyNodeThatIsFoundLateWaitsForTheSite(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.publish("1", "1", "2", "2", "3", "3", "4", "4")
		b.wipe()
		a.cluster.split(b)
		b.withLock(func() { b.seesOnlyOwnPartition, b.cluster.slowNetwork = true, true })
		b.start()
		wantReadyFor(time.Second, a, b)
		a.cluster.split()
		if wantReadyFor(600*time.Millisecond, a); b.NotReady() == "" {
			t.Error("ready during the first copy")
		}
		synctest.Sleep(5 * time.Second)
		wantReadyFor(time.Second, a, b)
	})
}

func TestSiteThatDoesNotFit(t *testing.T) {
	inAnnouncingCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, large := nodes[0], func(s string) string { return strings.Repeat(s, 600<<10) }
		small := a.cluster.add(Config{Bytes: 1 << 20})
		a.publish("old.bin", large("1"))
		duringPartition(a.cluster.nodes, func() { a.publish("new.bin", large("2")) })
		wantReadyFor(time.Second, small)
		small.wantContent("new.bin", large("2"))
		small.stop()
		small.start()
		if synctest.Sleep(time.Second); !strings.Contains(small.NotReady(), "publish.bytes") {
			t.Errorf("a starting node reports %q", small.NotReady())
		}
		a.change(Change{Action: Forget}) // as that message advises
		synctest.Sleep(2 * retryInterval)
		small.wantStored(large("1"), false)
		small.wantStored(large("2"), true)
		wantReadyFor(time.Second, small)
	})
}

func TestDamagedStateFilesLoseNothing(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		first := a.publish("index.html", "one").Version.ID
		a.publish("index.html", "two")
		site := a.testSite()
		restartWith := func(content string, files ...string) {
			a.stop()
			for _, file := range files {
				if os.WriteFile(file, []byte(content), 0o600); content == "missing" {
					os.Remove(file)
				}
			}
			a.start()
			synctest.Sleep(time.Second)
			a.testSite().blobs.unpinAll()
			a.testSite().collectGarbage()
		}
		for _, content := range []string{"", "{}", "\x00\x00", `{"time":1}`, "missing"} {
			for _, file := range []string{site.file(headFile), site.file(headBackupFile), site.blobs.path(site.head().State)} {
				restartWith(content, file)
				a.wantContent("", "two")
				a.wantVersions(2)
			}
		}
		restartWith("", site.file(headFile), site.file(headBackupFile))
		a.wantContent("", "error")
		if problem := a.testSite().Status().Problem; !strings.Contains(problem, headFile) || !strings.Contains(problem, first.Short()) {
			t.Errorf("problem: %q", problem)
		}
		a.change(Change{Action: Rollback, To: first.Short()})
		a.wantContent("", "one")
		synctest.Sleep(time.Second)
		a.wantVersions(2)
	})
}

func TestPublishingAgainRepairsAnUnreadFile(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		a.publish("index.html", "home")
		a.stop()
		os.WriteFile(a.blobFile("home"), []byte("HOME"), 0o600)
		a.start()
		if missing, err := a.testSite().MissingHashes(a.state().live().Files, WholeLimit); len(missing) != 1 {
			t.Errorf("missing: %v, %v", missing, err)
		}
	})
}

func TestRestoredDirectory(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b, backup := nodes[0], nodes[1], t.TempDir()
		id := a.publish("index.html", "home").Version.ID
		synctest.Sleep(time.Second)
		os.CopyFS(backup, os.DirFS(a.dir))
		restore := func() {
			synctest.Sleep(time.Second)
			a.wipe()
			os.CopyFS(a.dir, os.DirFS(backup))
			a.start()
			synctest.Sleep(time.Minute)
		}
		a.change(Change{Action: Remove})
		restore()
		a.wantContent("", "404")
		a.change(Change{Action: Rollback, To: id.Short()})
		b.wantContent("", "home")

		// The cluster still announces a head whose state is on no disk.
		announced := a.state().head
		b.wipe()
		restore()
		b.start()
		for _, n := range nodes {
			n.RecordPeerHead(testHost, announced)
			n.wantContent("", "home")
		}
		b.change(Change{Action: Forget})
		synctest.Sleep(time.Second)
		a.wantVersions(1)
	})
}

func TestFailedChangeListsNodesRemovedFromDNS(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		a.publish("index.html", "one")
		os.Mkdir(a.testSite().file(headFile+".new"), 0o700) // the head cannot be written
		_, err := a.tryChange(Change{Without: []string{"b"}}, "index.html", "two")
		wantError(t, err, ErrUnavailable, "Removed from DNS until you run edge nodes in: b")
		a.wantContent("", "one")
	})
}

func (c *testCluster) configure(hosts ...[]string) {
	c.hosts = hosts
	for _, n := range c.nodes {
		n.Apply(n.cfg, hosts)
	}
	synctest.Sleep(time.Second)
}

func TestSiteIsKeptWhenHostNamesChange(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, c := nodes[0], nodes[0].cluster
		c.configure([]string{"example.com"})
		first, _ := a.Site("example.com", false)
		l, _ := first.Unpack(bytes.NewReader(archive([]string{"index.html", "home"})), WholeLimit)
		first.Change(a.ctx, Change{Action: Publish, Files: l.Files})
		c.configure([]string{"example.com", testHost})
		c.configure([]string{testHost})
		a.wantContent("", "home")
		b := c.add(Config{})
		b.wantContent("", "home")
		_, err := a.Site("example.com", true) // --remove with the old name must not hit the site
		wantError(t, err, ErrNotFound, "not a published host")
		if r := b.change(Change{Path: "news"}, "news", "news"); r.Host != testHost {
			t.Errorf("the receipt names %s", r.Host)
		}
		b.stop()
		b.start()
		b.wantContent("", "home", "news", "news")

		c.configure([]string{"example.com", testHost})
		c.configure([]string{"example.com"}, []string{testHost}) // two sites from here on
		if _, err := first.Change(a.ctx, Change{Action: Remove}); err != nil {
			t.Fatal(err)
		}
		synctest.Sleep(time.Second)
		b.wantContent("", "home", "news", "news")
		c.configure([]string{"example.com", testHost}) // a removed site does not hide another one
		b.change(Change{Action: Rollback})
		a.wantContent("", "home")
	})
}

// The copy that a split leaves behind must not undo what was done after the names were joined again.
func TestUnusedCopyDoesNotBringForgottenFilesBack(t *testing.T) {
	const apex = "example.com"
	for name, hosts := range map[string][][]string{"removed": {{testHost}}, "reordered": {{testHost, apex}}, "split": {{apex}, {testHost}}} {
		for _, action := range []Action{Publish, Remove} {
			t.Run(name+"/"+string(action), func(t *testing.T) {
				inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
					a, c, home := nodes[0], nodes[0].cluster, "404"
					c.configure([]string{apex, testHost})
					a.publish("index.html", "one", "secret.pdf", "secret")
					c.configure([]string{apex}, []string{testHost})
					c.configure([]string{apex, testHost})
					if action == Remove {
						a.change(Change{Action: Remove})
					} else {
						home = "two"
						a.change(Change{Forget: true}, "index.html", home)
					}
					c.configure(hosts...)
					for _, n := range nodes {
						n.wantContent("", home, "secret.pdf", "404")
						n.stop()
						n.start()
						n.wantContent("", home, "secret.pdf", "404")
					}
					a.publish("index.html", "three")
					synctest.Sleep(5 * time.Second)
					nodes[1].wantContent("", "three")
				})
			})
		}
	}
}

func TestCopyWithItsOwnVersionStaysSeparate(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a, c := nodes[0], nodes[0].cluster
		c.configure([]string{"example.com", testHost})
		a.publish("index.html", "one")
		c.configure([]string{"example.com"}, []string{testHost})
		a.publish("index.html", "own")
		c.configure([]string{"example.com", testHost})
		a.publish("index.html", "two")
		c.configure([]string{"example.com"}, []string{testHost})
		a.wantContent("", "own")
	})
}

func TestExportRestoresTheSameVersion(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
		a := nodes[0]
		id := a.change(Change{SPA: true}, "index.html", "home", "copy.html", "home", "empty", "", strings.Repeat("ü/", 200)+"a b", "\xff").Version.ID
		a.publish("index.html", "later")
		export, err := a.testSite().Export(a.ctx, id.Short())
		if err != nil {
			t.Fatal(err)
		}
		var whole, part bytes.Buffer
		if err := export.WriteTar(a.ctx, &whole); err != nil {
			t.Fatal(err)
		}
		os.WriteFile(a.blobFile("\xff"), []byte("damaged"), 0o600)
		wantError(t, export.WriteTar(a.ctx, &part), ErrNotFound, "a b")
		a.wipe()
		a.start()
		_, err = a.testSite().Unpack(&part, WholeLimit)
		wantError(t, err, ErrInvalid, "not a complete tar")
		l, _ := a.testSite().Unpack(&whole, WholeLimit)
		if got := a.change(Change{Action: Publish, Files: l.Files, SPA: l.SPA}).Version.ID; got != id {
			t.Errorf("restored %s, exported %s", got, id)
		}
	})
}

// Two nodes that drain at the same time do not know about each other's drain yet.
func TestLastCopyWithSimultaneousDrains(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		a, b := nodes[0], nodes[1]
		a.publish("index.html", "one")
		if warnings := a.LastCopyWarnings(a.ctx); warnings != nil {
			t.Errorf("both nodes have the site: %q", warnings)
		}
		if b.draining.Store(true); a.LastCopyWarnings(a.ctx) == nil {
			t.Error("the copy on a draining node counts")
		}
	})
}

// stopDuringCopy publishes a second version on the first node, and stops a node while files are copied.
func stopDuringCopy(nodes []*testNode, victim int) error {
	a := nodes[0]
	a.publish("index.html", "one")
	a.withLock(func() { a.cluster.slowNetwork = true })
	for _, n := range nodes {
		n.client.Close() // only new connections are slow
	}
	done := make(chan error, 1)
	go func() {
		_, err := a.tryChange(Change{}, "index.html", "two", "1.js", "1", "2.js", "2", "3.js", "3")
		done <- err
	}()
	synctest.Sleep(600 * time.Millisecond)
	nodes[victim].stop()
	return <-done
}

func TestInterruptedPublishReportsNoPeerFailure(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		if err := stopDuringCopy(nodes, 0); !errors.Is(err, errInterrupted) || !strings.Contains(err.Error(), "stays live: node a:") {
			t.Errorf("got %v", err)
		}
		nodes[0].start()
		nodes[0].wantContent("", "one")
		nodes[1].wantContent("", "one")
	})
}

func TestPublishSucceedsWhenAPeerStops(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, nodes []*testNode) {
		if err := stopDuringCopy(nodes, 1); err != nil {
			t.Error(err)
		}
		nodes[0].wantContent("", "two")
	})
}
