package store

import (
	"fmt"
	"sync/atomic"
	"testing"

	"edgecdn/internal/unit"
)

// Apply is held up at its first eviction, as on a busy node.
func TestFillHelpsAShrinkWithoutWaitingForIt(t *testing.T) {
	m := benchMemory(t, 64*unit.MiB)
	hasher := NewHasher(1)
	for n := range 500 {
		put(t, m, hasher.Key(fmt.Sprint(n)), make([]byte, 100_000))
	}
	var evictions atomic.Int64
	held := make(chan struct{})
	resume := make(chan struct{})
	m.onDiscard = func(Stored) {
		n := evictions.Add(1)
		if n == 1 {
			close(held)
			<-resume
		}
	}
	applied := make(chan error)
	go func() { applied <- m.Apply(MemoryConfig{Bytes: 16 * unit.MiB}) }()
	<-held
	for _, size := range []int{0, 1000, 100_000, BodyMax} {
		before := m.Stats().Used
		put(t, m, hasher.Key(fmt.Sprint("new", size)), make([]byte, size))
		if freed := before - m.Stats().Used; freed < shrinkShareBytes || freed > 8*shrinkShareBytes {
			t.Errorf("a fill of %d bytes freed %.1f MiB, want 1 to 8", size, mib(freed))
		}
	}
	close(resume)
	if err := <-applied; err != nil {
		t.Fatal(err)
	}
	if used := m.Stats().Used; used > int64(16*unit.MiB) {
		t.Errorf("%.1f MiB are used after the shrink, want at most 16", mib(used))
	}
}

func mib(n int64) float64 { return float64(n) / (1 << 20) }
