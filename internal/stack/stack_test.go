package stack

import (
	"runtime"
	"runtime/debug"
	"sync"
	"testing"
)

// The compiler could drop the unused frame, or move it to the heap.
func TestStacksGrow(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	const goroutines = 500
	for want, grow := range map[uint64]func(){8 << 10: Grow8K, 16 << 10: Grow16K} {
		var before, after runtime.MemStats
		var grown sync.WaitGroup
		grown.Add(goroutines)
		runtime.ReadMemStats(&before)
		for range goroutines {
			go func() {
				grow()
				grown.Done()
				<-t.Context().Done()
			}()
		}
		grown.Wait()
		runtime.ReadMemStats(&after)
		if got := (after.StackInuse - before.StackInuse) / goroutines; got < want*3/4 {
			t.Errorf("stacks of %d bytes, want %d", got, want)
		}
	}
}
