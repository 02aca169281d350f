package store

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"edgecdn/internal/unit"
)

// While objects are copied between the tiers, no reader gets a removed object, or an older object or
// header than the last one stored.
func TestTieredCopiesNeverRestoreOldData(t *testing.T) {
	store, err := Open(Config{
		Memory: MemoryConfig{Bytes: 16 * unit.MiB},
		Disk:   []DiskConfig{{Path: t.TempDir(), Bytes: 256 * unit.MiB}},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- store.Run(ctx) }()
	defer func() {
		cancel()
		if err := errors.Join(<-done, store.Close()); err != nil {
			t.Error(err)
		}
	}()
	const keys, rounds = 3, 500
	var group, readers sync.WaitGroup
	stop := make(chan struct{})
	for k := range keys {
		c := &keyMutator{store: store, key: store.Hasher().Key(fmt.Sprint("key ", k)), keyNumber: uint64(k), rng: rand.New(rand.NewPCG(uint64(k), 1))}
		group.Go(func() {
			for round := range rounds {
				if err := c.change(); err != nil {
					t.Errorf("key %d, round %d: %v", c.keyNumber, round, err)
					return
				}
			}
		})
		readers.Go(func() {
			for {
				select {
				case <-stop:
					return
				default:
				}
				minVersion := c.minVersion.Load()
				if err := c.check(minVersion); err != nil && !errors.Is(err, ErrNotFound) {
					t.Errorf("reader of key %d: %v", c.keyNumber, err)
					return
				}
			}
		})
	}
	group.Wait()
	close(stop)
	readers.Wait()
	if st := store.Stats(); st.Promotions == 0 || st.CopiesMade == 0 {
		t.Errorf("%d copies to memory and %d to disk: this proves nothing", st.Promotions, st.CopiesMade)
	}
}

// A keyMutator makes random changes to one key. Each change has a version number, which is stored in
// the header.
type keyMutator struct {
	store      *Tiered
	key        Key
	keyNumber  uint64
	rng        *rand.Rand
	version    uint64
	minVersion atomic.Uint64 // no reader may see an older version
}

func (c *keyMutator) change() error {
	if c.rng.IntN(2) == 0 { // otherwise the change may race with the copy to disk
		if err := c.evict(); err != nil {
			return err
		}
	}
	c.version++
	switch c.rng.IntN(4) {
	case 0, 1:
		if err := c.put(); err != nil {
			return err
		}
	case 2:
		meta := Meta{Header: binary.LittleEndian.AppendUint64(nil, c.version)}
		if err := c.store.Freshen(c.key, meta); err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	default:
		if err := c.store.Remove(c.key); err != nil {
			return err
		}
		for range 5 {
			if err := c.check(c.version); !errors.Is(err, ErrNotFound) {
				return fmt.Errorf("removed, and then: %w", err)
			}
		}
	}
	c.minVersion.Store(c.version)
	return nil
}

// evict waits until the object is copied to disk. It then repeatedly removes it from memory and reads
// it, which promotes it again.
func (c *keyMutator) evict() error {
	for {
		o := c.store.memory.index.find(c.key)
		if o == nil || o.onDisk.Load() || c.store.stats.copiesPending.Load() == 0 {
			break
		}
		runtime.Gosched()
	}
	for range 5 {
		if err := c.store.memory.Remove(c.key); err != nil {
			return err
		}
		if err := c.check(c.version); err != nil && !errors.Is(err, ErrNotFound) {
			return err
		}
	}
	return nil
}

func (c *keyMutator) put() error {
	header := binary.LittleEndian.AppendUint64(nil, c.version)
	meta := Meta{Header: header, Length: 8 << (6 * c.keyNumber)}
	w, err := c.store.Create(c.key, meta)
	if err != nil {
		return err
	}
	defer w.Abort()
	// Copies of larger bodies take longer.
	body := make([]byte, meta.Length)
	binary.LittleEndian.PutUint64(body, c.keyNumber)
	if _, err := w.Write(body); err != nil {
		return err
	}
	s, err := w.Commit(meta)
	if err != nil {
		return err
	}
	s.Close()
	return nil
}

// check opens the object, and returns an error if it is older than minVersion.
func (c *keyMutator) check(minVersion uint64) error {
	s, err := c.store.Open(c.key)
	if err != nil {
		return err
	}
	defer s.Close()
	var body [8]byte
	if _, err := s.ReadAt(body[:], 0); err != nil {
		return err
	}
	if k := binary.LittleEndian.Uint64(body[:]); k != c.keyNumber {
		return fmt.Errorf("the body of %d", k)
	}
	if got := binary.LittleEndian.Uint64(s.Meta().Header); got < minVersion {
		return fmt.Errorf("number %d from %s, %d was stored", got, s.Tier(), minVersion)
	}
	return nil
}

// A copy that begins before a change and ends after it is discarded.
func TestTieredDiscardsOutdatedCopies(t *testing.T) {
	for name, change := range map[string]func(*keyMutator) error{
		"remove":  func(c *keyMutator) error { return c.store.Remove(c.key) },
		"replace": func(c *keyMutator) error { c.version++; return c.put() },
		"freshen": func(c *keyMutator) error {
			c.version++
			return c.store.Freshen(c.key, Meta{Header: binary.LittleEndian.AppendUint64(nil, c.version)})
		},
	} {
		t.Run(name, func(t *testing.T) {
			store, err := Open(Config{
				Memory: MemoryConfig{Bytes: 16 * unit.MiB},
				Disk:   []DiskConfig{{Path: t.TempDir(), Bytes: 256 * unit.MiB}},
			}, nil)
			if err != nil {
				t.Fatal(err)
			}
			defer store.Close()
			c := &keyMutator{store: store, key: store.Hasher().Key("key")}
			if err := c.put(); err != nil {
				t.Fatal(err)
			}
			version := store.stripe(c.key.Hash).currentVersion()
			o := store.memory.index.find(c.key)
			if err := change(c); err != nil {
				t.Fatal(err)
			}
			if done, err := store.writeCopy(o, version); done || err != nil {
				t.Errorf("the late copy to disk: %v, %v", done, err)
			}
			if s, err := store.disk.Open(c.key); err == nil {
				t.Errorf("the late copy is on disk: %x", s.Meta().Header)
				s.Close()
			}

			version = store.stripe(c.key.Hash).currentVersion()
			current := store.memory.index.find(c.key)
			if current == nil {
				return // nothing to copy back after a removal
			}
			if done, err := store.writeCopy(current, version); !done || err != nil {
				t.Fatalf("a copy in time: %v, %v", done, err)
			}
			if err := store.memory.Remove(c.key); err != nil {
				t.Fatal(err)
			}
			from, err := store.disk.Open(c.key)
			if err != nil {
				t.Fatal(err)
			}
			defer from.Close()
			if err := change(c); err != nil {
				t.Fatal(err)
			}
			if late := store.promote(c.key, from, version); late != nil {
				t.Error("the late copy to memory was made")
				late.Close()
			}
			if err := c.check(c.version); err != nil {
				t.Error(err)
			}
		})
	}
}
