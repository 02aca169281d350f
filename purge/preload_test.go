package purge

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"edgecdn/internal/testseed"
)

// Whatever the old process does after Preload, Open has the same result as without it.
func TestPreloadChangesNoResult(t *testing.T) {
	random, used, discarded := rand.New(rand.NewPCG(testseed.For(t), 0)), 0, 0
	for round := range 60 {
		tune := smallTuning(newMemFS(1))
		n, next := startNode(t, tune, &fakeStore{}), 0
		work := func() {
			for range random.IntN(15) {
				mustPurgeURLs(t, n, next, 1)
				if next++; random.IntN(10) == 0 {
					n.cache.sweep()
					n.recordSweepProgress()
				}
			}
		}
		work()
		p := preload(Config{Dir: testDir}, func() {}, nil, tune)
		if p == nil {
			continue
		}
		early := p.log
		work()
		n.stop()
		plain, files := tune, tune.fs.(*memFS).restart(false)
		plain.fs, early.tuning.fs = files.restart(false), files
		files.crashed = false // it was only copied
		want, wantErr := open(Config{Dir: testDir}, nil, plain)
		got, err := open(Config{Dir: testDir, Preloaded: p}, nil, early.tuning)
		if err != nil || wantErr != nil {
			t.Fatalf("round %d: %v, and without Preload %v", round, err, wantErr)
		}
		state := func(l *Log) []any {
			return []any{l.index, l.segments, l.numberByID, l.positions, l.nextNumber, l.lastID, l.sweptOrder, l.sweptBoot, l.lastPurge, l.Boot(), l.stats.Bytes.Load(), l.stats.Lost.Load()}
		}
		if !reflect.DeepEqual(state(got), state(want)) {
			t.Fatalf("round %d:\ngot  %+v\nwant %+v", round, state(got), state(want))
		}
		if got == early {
			used++
		} else {
			discarded++
		}
	}
	if used == 0 || discarded == 0 {
		t.Errorf("%d preloaded logs were used and %d discarded, want some of both", used, discarded)
	}
}
