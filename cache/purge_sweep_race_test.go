package cache

import (
	"strings"
	"testing"
	"testing/synctest"

	"edgecdn/cache/purged"
	"edgecdn/cache/store"
	"edgecdn/route"
)

// slowOpen calls meanwhile once, between opening an object and returning it, as a slow disk read allows.
type slowOpen struct {
	Store
	meanwhile *func()
}

func (s slowOpen) Lookup(store.Key) (store.Stored, bool) { return store.Stored{}, false }

func (s slowOpen) Open(key store.Key) (*store.Stored, error) {
	stored, err := s.Store.Open(key)
	if meanwhile := *s.meanwhile; meanwhile != nil {
		*s.meanwhile = nil
		meanwhile()
	}
	return stored, err
}

func TestSweepThatOvertakesAReadRestoresNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var meanwhile func()
		b := newBed(t, route.Host{}, true, func(s Store) Store { return slowOpen{s, &meanwhile} })
		b.origin.answers[""] = staticFile("page")
		b.getFile()
		if err := b.restart(false); err != nil { // the object is now on disk only
			t.Fatal(err)
		}
		meanwhile = func() {
			b.purge(purged.Purge{Kind: purged.Host, Host: "a.test"})
			if err := b.sweep(); err != nil {
				t.Error(err)
			}
		}
		if got := b.getFile().sent.Get("Cache-Status"); !strings.Contains(got, "fwd=uri-miss") {
			t.Error(got)
		}
	})
}
