package prefetch

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cluster"
)

const day = 24 * time.Hour

func newWorkers(t *testing.T) *Workers {
	t.Helper()
	facts, err := cluster.OpenLocalFacts("n", "")
	if err != nil {
		t.Fatal(err)
	}
	return NewWorkers(facts)
}

func (w *Workers) has(host string) bool { return !w.Until(host).IsZero() }

func TestWorkerIsKeptForThirtyDaysAfterItsLastRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkers(t)
		w.Note("a.test")
		if !w.has("a.test") || w.has("b.test") {
			t.Fatalf("a.test: %t, b.test: %t", w.has("a.test"), w.has("b.test"))
		}
		first := w.Until("a.test")
		synctest.Sleep(day - time.Minute)
		w.Note("a.test")
		if !w.Until("a.test").Equal(first) {
			t.Error("the fact was renewed within a day")
		}
		synctest.Sleep(30 * day)
		if !w.has("a.test") {
			t.Fatal("the worker was forgotten within 30 days")
		}
		w.Note("a.test")
		synctest.Sleep(30 * day)
		if !w.has("a.test") {
			t.Error("the fact was not renewed")
		}
		synctest.Sleep(day)
		if w.has("a.test") {
			t.Error("the worker is still known after 31 days")
		}
	})
}

// A worker that cannot be noted must not leave its host prefetching.
func TestWorkerWithoutRoomEndsAllOffers(t *testing.T) {
	for _, tt := range []struct {
		name  string
		kind  cluster.FactKind
		count int
	}{
		{"too many workers", cluster.KindServiceWorker, hostsMax},
		{"too many facts", cluster.KindTXT, cluster.FactsMax},
	} {
		w := newWorkers(t)
		for i := range tt.count {
			if err := w.facts.Put(tt.kind, strconv.Itoa(i), nil, time.Time{}); err != nil {
				t.Fatal(err)
			}
		}
		w.Note("a.test")
		w.Note("a.test")
		if !w.has("a.test") || !w.has("b.test") || w.Stats().Overflows.Load() != 1 {
			t.Errorf("%s: a.test: %t, b.test: %t, %d overflows", tt.name, w.has("a.test"), w.has("b.test"), w.Stats().Overflows.Load())
		}
	}
}
