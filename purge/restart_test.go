package purge

// What the log keeps, and notices, from one start to the next.

import (
	"strings"
	"testing"
)

// segmentBytes is the size of all segment files.
func (m *memFS) segmentBytes() (size int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, f := range m.files {
		if strings.HasSuffix(name, segmentSuffix) {
			size += int64(len(f.data))
		}
	}
	return size
}

// kill ends a node without closing its log, and returns what the next process finds.
func (n *testNode) kill() *memFS {
	next := n.t.fs.(*memFS).restart(false)
	n.stop()
	return next
}

func TestLogShrinksAcrossRestarts(t *testing.T) {
	for _, killed := range []bool{false, true} {
		fsys, disk := newMemFS(1), &objects{}
		for start := range 21 {
			n := startNode(t, smallTuning(fsys), disk)
			if replayed := n.Stats().Replayed.Load(); replayed != 0 {
				t.Fatalf("start %d replays %d swept purges", start, replayed)
			}
			made(t, n, start, 1)
			n.cache.sweep()
			n.followSweep()
			receipts := n.List(ID{}, 100)
			if len(receipts) > n.t.receipts {
				t.Fatalf("start %d: %d entries remain", start, len(receipts))
			}
			for _, r := range receipts {
				if r.State != Swept || !r.Counts.Counted {
					t.Fatalf("start %d: %+v", start, r)
				}
			}
			if !killed {
				n.stop()
			}
			fsys = n.kill()
		}
	}
}

// Earlier releases skipped a note at the end of a segment, and left logs with entries that no note lists.
func TestStuckLogShrinks(t *testing.T) {
	fsys, disk := newMemFS(1), &objects{}
	n := startNode(t, smallTuning(fsys), disk)
	last := made(t, n, 0, 30)[29].Entry.Order
	n.cache.sweep()
	if err := n.do(t.Context(), func() error { return n.note(last, 1, nil) }); err != nil {
		t.Fatal(err)
	}
	n = startNode(t, smallTuning(n.kill()), disk)
	n.followSweep()
	if s := n.Stats(); s.Replayed.Load() != 0 || s.Entries.Load() > 10 {
		t.Errorf("%d entries replayed, %d remain", s.Replayed.Load(), s.Entries.Load())
	}
}

func TestReplayCountsNoBytes(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &objects{})
	made(t, n, 0, 30)
	fsys := n.kill()
	n = startNode(t, smallTuning(fsys), n.cache.disk)
	if s := n.Stats(); s.Replayed.Load() != 30 || s.Bytes.Load() != fsys.segmentBytes() {
		t.Errorf("%d replayed, %d bytes counted, %d in files", s.Replayed.Load(), s.Bytes.Load(), fsys.segmentBytes())
	}
}

// The store compares its directories with the swept order, so that must not fall when its note is trimmed.
func TestSweptOrderOutlastsItsNote(t *testing.T) {
	n := startNode(t, smallTuning(newMemFS(1)), &objects{})
	swept := made(t, n, 0, 1)[0].Entry.Order
	n.cache.sweep()
	n.followSweep()
	n = startNode(t, smallTuning(n.kill()), n.cache.disk)
	made(t, n, 1, 20)
	n.followSweep()
	n = startNode(t, smallTuning(n.kill()), n.cache.disk)
	if n.index[0].order <= swept || n.swept != swept {
		t.Errorf("the log begins at order %d, and is swept up to %d, want %d", n.index[0].order, n.swept, swept)
	}
}
