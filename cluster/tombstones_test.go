package cluster

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// meet makes two nodes exchange all their facts, as when their digests differ.
func meet(t *testing.T, a, b *Facts) {
	t.Helper()
	for _, pair := range [][2]*Facts{{a, b}, {b, a}, {a, b}} {
		pair[0].expire(time.Now())
		for _, part := range pair[0].encodeAll() {
			if _, err := pair[1].merge(part); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// order sets or deletes a fact that never expires, a second after the previous order.
func order(t *testing.T, f *Facts, kind FactKind, key string, set bool) {
	t.Helper()
	time.Sleep(time.Second)
	var err error
	if set {
		err = f.Set(kind, key, nil, time.Time{})
	} else {
		err = f.Delete(kind, key)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestLastOrderHoldsAfterALongAbsence(t *testing.T) {
	for _, kind := range []FactKind{KindOut, KindGone} {
		for _, replicated := range []bool{true, false} {
			synctest.Test(t, func(t *testing.T) {
				a, away := newFacts("a", "", new(Stats)), newFacts("away", "", new(Stats))
				order(t, away, kind, "fra", true)
				if replicated {
					meet(t, a, away)
				}
				order(t, a, kind, "fra", false)
				time.Sleep(1000 * 24 * time.Hour)
				meet(t, a, away)
				if len(a.All(kind))+len(away.All(kind)) > 0 {
					t.Errorf("kind %d, replicated %v: the deleted fact is back, want the deletion to hold", kind, replicated)
				}
			})
		}
	}
}

func TestOldestTombstonesAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, away := newFacts("a", "", new(Stats)), newFacts("b", "", new(Stats)), newFacts("away", "", new(Stats))
		const excess = 100
		for i := range lastingTombstonesMax + excess {
			order(t, a, KindOut, fmt.Sprint(i), false)
			if i == lastingTombstonesMax-1 {
				meet(t, a, b)
				meet(t, a, away)
				order(t, away, KindOut, "0", true)
			}
		}
		meet(t, a, b)
		for _, peer := range []*Facts{away, b} {
			meet(t, a, peer)
		}
		if _, ok := a.Get(KindOut, "0"); !ok {
			t.Error("dropping a tombstone overrode a later order, want that order to hold")
		}
		time.Sleep(2 * droppedTTL)
		meet(t, a, b)
		if got := len(a.entries); got != lastingTombstonesMax+1 || a.entries[factID{KindOut, fmt.Sprint(excess - 1)}] != nil || a.currentDigest() != b.currentDigest() {
			t.Errorf("%d entries, want the same on both nodes: the newest %d tombstones and one fact", got, lastingTombstonesMax)
		}
	})
}
