package purge

import (
	"syscall"
	"testing"
	"time"
)

// If a peer's entry is damaged, a returning node gets it from another peer. Without another peer, it
// purges its whole cache.
func TestDamagedEntryIsNotSent(t *testing.T) {
	for name, damage := range map[string]func(fsys *memFS, path string, r *record){
		"bit":        func(m *memFS, path string, r *record) { m.files[path].data[r.offset+int64(r.length)-1] ^= 1 }, // /0 becomes /1
		"truncation": func(m *memFS, path string, r *record) { m.files[path].data = m.files[path].data[:r.offset+1] },
		"missing":    func(m *memFS, path string, _ *record) { delete(m.files, path) },
		"read error": func(m *memFS, path string, _ *record) { m.injectFault(failOn(syscall.EIO, path, "read")) },
	} {
		for _, nodes := range []int{2, 3} {
			s := newFaultFreeSim(t, nodes)
			source, served := s.nodes[0], s.cachePage(1)
			s.crashNodes(1)
			s.purgeURL(source, 0)
			s.run(s.now + 4*time.Second)
			r := &source.log.index[0]
			damage(source.fsys, segmentPath(testDir, r.segment.sequence), r)
			catchUpMessages(source.log, EntryID{Log: source.log.sourceID}, 0) // detect the damage even if the request goes to the other peer
			s.startNodes(1)
			s.run(s.now + 10*time.Second)
			s.check(name+": the purged page is gone", !served() && !s.allFenced(1))
			s.check(name+": the cache is purged only if nobody has the entry", (len(s.nodes[1].fullPurges) == 1) == (nodes == 2))
			s.check(name+": it is counted once", source.log.stats.EntriesDamaged.Load() == 1 && source.log.stats.Errors.Load() == 1)
		}
	}
}

func TestDamageFoundBeforeCrash(t *testing.T) {
	fsys := newMemFS(1)
	n := startNode(t, smallTuning(fsys), &fakeStore{})
	id := mustPurgeURLs(t, n, 0, 1)[0].ID
	fsys.injectFault(failOn(syscall.EMFILE, segmentSuffix, "open"))
	if _, ok := n.Receipt(id); ok || n.Stats().EntriesDamaged.Load() != 0 {
		t.Error("a lack of file descriptors counts as damage")
	}
	fsys.injectFault(nil)
	fsys.files[segmentPath(testDir, 1)].data[n.index[0].offset+60] ^= 1
	n.Receipt(id)
	n.recordSweepProgress()
	if n = startNode(t, smallTuning(n.kill()), n.cache.disk); n.Stats().Lost.Load() != 1 {
		t.Errorf("the damaged last frame is taken for an incomplete write: %s", n.logOutput)
	}
}

func TestDamagedEntryIsTrimmed(t *testing.T) {
	fsys := newMemFS(1)
	n := startNode(t, smallTuning(fsys), &fakeStore{})
	id := mustPurgeURLs(t, n, 0, 20)[0].ID
	fsys.files[segmentPath(testDir, 1)].data[n.index[0].offset+60] ^= 1
	n.Receipt(id)
	before := n.Stats().EntriesDamaged.Load()
	n.cache.sweep()
	n.recordSweepProgress()
	if after := n.Stats().EntriesDamaged.Load(); before != 1 || after != 0 {
		t.Errorf("%d damaged entries before the log was trimmed, and %d after", before, after)
	}
}
