package publish

// Random commands and failures in a synctest bubble, checked against the guarantees of
// docs/guides/publish.md. A seed fixes the random choices; goroutines still interleave freely.

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

func TestRandomOperations(t *testing.T) {
	seeds := testlevel.Size[uint64](50, 1000)
	if testing.Short() {
		seeds = 5
	}
	first, count := testseed.Range(t, 0, seeds)
	for seed := first; seed < first+count; seed++ {
		t.Run(fmt.Sprint("EDGE_SEED=", seed), func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, nodes []*testNode) {
				s := &simulation{testCluster: nodes[0].cluster, rand: rand.New(rand.NewPCG(seed, 0)), confirmedVersions: map[Hash][]File{}}
				nodes[0].stop()
				s.slowNetwork, s.announceHeads, nodes[0].cfg.Keep = true, true, []int{1, 2, 3, 5, keepMax}[seed%5]
				nodes[0].start()
				for range 1 + seed%3 {
					s.add(nodes[0].cfg)
				}
				s.run()
			})
		})
	}
}

type simulation struct {
	*testCluster
	rand  *rand.Rand
	steps []string
	// confirmedVersions holds the versions that must survive: no later forget or remove could have seen
	// them, and they are within the Keep limit.
	confirmedVersions map[Hash][]File
	forgottenFiles    []forgottenFile
	// droppedVersions lists the forgotten versions. Only a rollback in another partition may keep them
	// listed.
	droppedVersions, rollbackTargets []Hash
	failedPublishFiles               []string // files that were only in failed publishes
}

type forgottenFile struct {
	File
	forgottenBy changeID
}

func (s *simulation) logStep(format string, args ...any) {
	s.steps = append(s.steps, fmt.Sprintf(format, args...))
}

func (s *simulation) fail(format string, args ...any) {
	s.t.Helper()
	s.t.Fatalf("%s, after\n%s", fmt.Sprintf(format, args...), strings.Join(s.steps, "\n"))
}

func (n *testNode) running() bool    { return n.ctx.Err() == nil }
func (n *testNode) state() *snapshot { return n.testSite().currentState.Load() }

func (n *testNode) hasOnDisk(f File) bool {
	_, err := os.Stat(n.testSite().blobs.path(f.Hash))
	return err == nil
}

// reachableNodes returns the running nodes in n's partition, including n.
func (n *testNode) reachableNodes() []*testNode {
	return slices.DeleteFunc(slices.Clone(n.cluster.nodes), func(other *testNode) bool { return !other.running() || other.partition.Load() != n.partition.Load() })
}

func (s *simulation) run() {
	for range 30 {
		var serving []*Sites
		for _, n := range s.nodes {
			if n.running() && n.state().head != (Head{}) && n.NotReady() == "" {
				serving = append(serving, n.Sites)
			}
		}
		s.step(s.nodes[s.rand.IntN(len(s.nodes))])
		synctest.Sleep(600 * time.Millisecond) // heads spread in this time; most copies take longer
		for _, n := range s.nodes {
			if n.running() {
				s.gossip(n)
				s.checkServed(n, false)
				if reason := n.NotReady(); reason != "" && slices.Contains(serving, n.Sites) {
					s.fail("%s has stopped being ready: %s", n.peer.Name, reason)
				}
			}
		}
	}
	s.split()
	for _, n := range s.nodes {
		if !n.running() {
			n.start()
		}
	}
	synctest.Sleep(40 * time.Second)
	for _, n := range s.nodes {
		if n.state().head != s.nodes[0].state().head || n.NotReady() != "" {
			s.fail("%s has not converged: %q, %+v", n.peer.Name, n.NotReady(), n.testSite().Status())
		}
		n.stop()
	}
	for _, n := range s.nodes { // check each node alone, after collecting unused files
		n.start()
		n.testSite().blobs.unpinAll()
		n.testSite().collectGarbage()
		s.checkServed(n, true)
		for id, files := range s.confirmedVersions {
			if !n.state().hasVersion(id) || slices.ContainsFunc(files, func(f File) bool { return !n.hasOnDisk(f) }) {
				s.fail("%s has lost version %s (listed: %v)", n.peer.Name, id.Short(), n.state().hasVersion(id))
			}
		}
		n.stop()
	}
}

// gossip spreads the announced head, as the cluster does even if no node has its state.
func (s *simulation) gossip(n *testNode) { n.Announce(testHost, n.Announced(testHost)) }

func (s *simulation) step(n *testNode) {
	switch roll := s.rand.IntN(100); {
	case !n.running():
		s.start(n)
	case roll < 55:
		s.runRandomChange(n)
	case roll < 70:
		isolated := []*testNode{n, s.nodes[s.rand.IntN(len(s.nodes))]}
		s.logStep("split off %s and %s", n.peer.Name, isolated[1].peer.Name)
		s.split(isolated...)
	case roll < 76:
		s.logStep("heal")
		s.split()
	case roll < 82:
		n.clockSkew.Store(int64(s.rand.IntN(21)-10) * int64(time.Hour))
		s.logStep("skew %s by %v", n.peer.Name, time.Duration(n.clockSkew.Load()))
	case roll < 88:
		s.logStep("kill %s", n.peer.Name)
		if n.stop(); roll%2 == 0 {
			os.WriteFile(n.testSite().file(headFile), nil, 0o600)
		}
	default:
		s.replaceNode(n)
	}
}

// replaceNode restarts a node with an empty disk, unless LastCopyWarnings warns about data loss.
func (s *simulation) replaceNode(n *testNode) {
	if len(n.state().Versions) == 0 && len(n.reachableNodes()) == 1 || len(n.LastCopyWarnings(n.ctx)) > 0 {
		return
	}
	s.logStep("wipe %s", n.peer.Name)
	n.wipe()
	if s.rand.IntN(3) == 0 {
		s.logStep("%s believes it is the whole cluster", n.peer.Name)
		s.split(n)
		n.withLock(func() { n.seesOnlyOwnPartition = true })
	}
	s.start(n)
}

// start starts a node and checks that it has the latest state and live files once it is ready.
func (s *simulation) start(n *testNode) {
	s.logStep("start %s", n.peer.Name)
	var heads []Head
	held := map[File]bool{}
	for _, peer := range n.reachableNodes() {
		heads = append(heads, peer.state().head)
		for _, f := range peer.state().files() {
			held[f] = held[f] || peer.hasOnDisk(f)
		}
	}
	n.start()
	for began := time.Now(); n.NotReady() != ""; synctest.Sleep(100 * time.Millisecond) {
		if time.Since(began) > time.Minute {
			s.fail("%s stays unready: %s", n.peer.Name, n.NotReady())
		}
	}
	if slices.ContainsFunc(heads, func(h Head) bool { return h.after(n.state().head) }) {
		s.fail("%s is ready with an outdated state", n.peer.Name)
	}
	for _, f := range n.state().live().Files {
		if held[f] && !n.hasOnDisk(f) {
			s.fail("%s is ready without %s", n.peer.Name, f.Path)
		}
	}
}

func (s *simulation) randomChange(v *snapshot) (c Change, files []string) {
	unique := fmt.Sprint(len(s.steps), ".js")
	c.Forget = s.rand.IntN(8) == 0
	switch roll := s.rand.IntN(100); {
	case roll < 35:
		c.Action, files = Publish, []string{unique, unique, "index.html", "page of " + unique}
	case roll < 65 || len(v.Versions) == 0:
		c.Action, c.Path, files = Publish, unique, []string{unique, unique}
	case roll < 82:
		c.Action, c.To = Rollback, v.Versions[roll%len(v.Versions)].ID.Short()
	case roll < 97:
		c.Action = Forget
	default:
		c.Action = Remove
	}
	return c, files
}

// runRandomChange runs a random change, during which a node may be killed or partitioned.
func (s *simulation) runRandomChange(n *testNode) {
	before := n.state()
	c, files := s.randomChange(before)
	var known []Version
	for _, peer := range n.reachableNodes() {
		known = append(known, peer.state().Versions...)
	}
	var receipt Receipt
	done := make(chan error)
	go func() {
		r, err := n.tryChange(c, files...)
		receipt = r
		done <- err
	}()
	if victim := s.nodes[s.rand.IntN(len(s.nodes))]; s.rand.IntN(5) == 0 {
		synctest.Sleep(time.Duration(s.rand.IntN(3)*400+s.rand.IntN(30)) * time.Millisecond)
		if s.rand.IntN(2) == 0 && len(n.reachableNodes()) == len(s.nodes) {
			s.logStep("during the next command, split off %s", victim.peer.Name)
			s.split(victim)
		} else {
			s.logStep("during the next command, kill %s", victim.peer.Name)
			victim.stop()
		}
	}
	err := <-done
	after := n.state()
	s.logStep("%s: %s %q path=%q to=%q forget=%v: live %s, %v, %v", n.peer.Name, c.Action, files, c.Path, c.To, c.Forget, after.liveID().Short(), receipt.Nodes, err)
	if err != nil && !strings.Contains(err.Error(), "was applied") {
		s.failedPublishFiles = append(s.failedPublishFiles, files[:min(len(files), 1)]...)
		return
	}
	if c.dropsOldVersions() {
		for _, version := range known {
			if version.ID != after.liveID() {
				delete(s.confirmedVersions, version.ID)
			}
		}
	}
	if !c.dropsOldVersions() {
		s.checkRetention(n.cfg.Keep, before, after, known)
	}
	if c.Action == Rollback {
		s.rollbackTargets = append(s.rollbackTargets, after.liveID())
	}
	if receipt.Converged && (c.Action == Publish || c.Action == Rollback) {
		s.confirmedVersions[receipt.Version.ID] = after.manifests[receipt.Version.ID].Files
	}
	for _, version := range before.Versions {
		if receipt.Converged && c.dropsOldVersions() && version.ID != after.liveID() {
			s.droppedVersions = append(s.droppedVersions, version.ID)
		}
	}
	for _, f := range before.files() {
		if receipt.Converged && c.dropsOldVersions() && !slices.Contains(after.live().Files, f) {
			s.forgottenFiles = append(s.forgottenFiles, forgottenFile{f, after.Forgotten})
		}
	}
}

// checkRetention checks the Keep limit after a publish or rollback, and removes the evicted versions
// from s.confirmedVersions.
func (s *simulation) checkRetention(keep int, before, after *snapshot, known []Version) {
	if slices.Equal(before.History.Changes, after.History.Changes[:len(after.History.Changes)-1]) { // no concurrent change
		want := slices.DeleteFunc(slices.Clone(before.Versions), func(v Version) bool { return v.ID == after.liveID() })
		if known = before.Versions; !slices.Equal(after.Versions[1:], want[:min(len(want), keep-1)]) {
			s.fail("keep: %d turned %v into %v", keep, before.Versions, after.Versions)
		}
	}
	for _, version := range known {
		if len(after.Versions) >= keep && !after.hasVersion(version.ID) {
			delete(s.confirmedVersions, version.ID)
		}
	}
}

// checkServed checks that n serves no forgotten file once it has seen the forget, or at all if final is
// true. It also checks that n lists no file of a failed publish.
func (s *simulation) checkServed(n *testNode, final bool) {
	v := n.state()
	for _, f := range s.forgottenFiles {
		if found, ok := v.resolve(f.Path); ok && found.File == f.File && (final || v.History.includes(f.forgottenBy)) {
			s.fail("%s serves the forgotten file %s", n.peer.Name, f.Path)
		}
	}
	for _, version := range v.Versions {
		if final && version.Actor != mergeActor && slices.Contains(s.droppedVersions, version.ID) && !slices.Contains(s.rollbackTargets, version.ID) {
			s.fail("%s lists the forgotten version %s", n.peer.Name, version.ID.Short())
		}
	}
	for _, f := range v.files() {
		if slices.Contains(s.failedPublishFiles, f.Path) {
			s.fail("%s lists %s of a failed publish", n.peer.Name, f.Path)
		}
	}
}
