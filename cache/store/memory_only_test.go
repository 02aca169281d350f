package store_test

import (
	"errors"
	"testing"

	"edgecdn/cache/store"
)

func TestMemoryOnly(t *testing.T) {
	r := openTiered(t, twoTiers(t))
	for i, memoryOnly := range []bool{true, false} {
		key, meta := r.Hasher().Key("small"), store.Meta{MemoryOnly: memoryOnly}
		w, err := r.Create(key, meta)
		if err != nil {
			t.Fatal(err)
		}
		s, err := w.Commit(meta)
		for range 3 { // each hit may queue another copy to disk
			if err != nil {
				t.Fatal(err)
			}
			s.Close()
			s, err = r.Open(key)
		}
		s.Close()
		if copies := r.waitForCopies(t).CopiesMade; copies != int64(i) {
			t.Errorf("MemoryOnly %v: %d copies to disk", memoryOnly, copies)
		}
	}
	for _, announced := range []int64{store.BodyMax + 1, -1} {
		w, err := r.Create(r.Hasher().Key("large"), store.Meta{Length: announced, MemoryOnly: true})
		if err == nil {
			_, err = w.Write(make([]byte, store.BodyMax+1))
			w.Abort()
		}
		if !errors.Is(err, store.ErrTooLarge) {
			t.Errorf("a large body announced as %d: %v", announced, err)
		}
	}
}
