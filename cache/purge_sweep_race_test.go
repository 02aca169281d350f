package cache

import (
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/request/route"
)

// slowOpenStore simulates a slow disk read: it calls duringOpen once, between opening an object and
// returning it.
type slowOpenStore struct {
	Store
	duringOpen *func()
}

func (s slowOpenStore) Lookup(store.Key) (store.Stored, bool) { return store.Stored{}, false }

func (s slowOpenStore) Open(key store.Key) (*store.Stored, error) {
	stored, err := s.Store.Open(key)
	if duringOpen := *s.duringOpen; duringOpen != nil {
		*s.duringOpen = nil
		duringOpen()
	}
	return stored, err
}

func TestSweepDuringReadDoesNotServePurgedObject(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var duringOpen func()
		b := newFixture(t, route.Host{}, true, func(s Store) Store { return slowOpenStore{s, &duringOpen} })
		b.origin.handlers[""] = staticFile("page")
		b.getFile()
		if err := b.restart(false); err != nil { // the object is now on disk only
			t.Fatal(err)
		}
		duringOpen = func() {
			b.purge(purged.Purge{Kind: purged.Host, Host: "a.test"})
			if err := b.sweep(); err != nil {
				t.Error(err)
			}
		}
		if got := b.getFile().sentHeader.Get("Cache-Status"); !strings.Contains(got, "fwd=uri-miss") {
			t.Error(got)
		}
	})
}
