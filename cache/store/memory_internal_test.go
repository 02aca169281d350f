package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"edgecdn/internal/unit"
)

func TestMemoryLookupAllocatesNothing(t *testing.T) {
	m, hasher := benchMemory(t, 64*unit.MiB), NewHasher(1)
	keys := keyTexts(1000)
	for _, text := range keys {
		put(t, m, hasher.Key(text), []byte(text))
	}
	n := 0
	if allocs := testing.AllocsPerRun(5000, func() {
		text := keys[n%len(keys)]
		n++
		s, ok := m.Lookup(hasher.Key(text))
		if !ok || string(s.Bytes()) != text {
			t.Fatalf("%s: %v, %q", text, ok, s.Bytes())
		}
		s.Close()
		if _, ok := m.Lookup(Key{Hash{uint64(n), uint64(n)}, text}); ok {
			t.Fatal("found under another hash")
		}
	}); allocs > 0 {
		t.Errorf("%v allocations a lookup", allocs)
	}
	if st := m.Stats(); st.Hits != int64(n) || st.Misses != int64(n) {
		t.Errorf("%d hits and %d misses counted, want %d of each", st.Hits, st.Misses, n)
	}
}

// The tier is so small that bodies of all sizes reuse blocks immediately. A reader must never see
// another object's bytes.
func TestMemoryNeverMixesUpBodies(t *testing.T) { EachPageSize(t, testNeverMixesUpBodies) }

func testNeverMixesUpBodies(t *testing.T, pageBytes int) {
	m, hasher := benchMemory(t, 8*unit.MiB).UsePageSize(t, pageBytes), NewHasher(1)
	stop := startMemory(t, m)
	defer stop()
	const goroutines, rounds, keys = 6, 2500, 2000
	var group sync.WaitGroup
	for g := range goroutines {
		group.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(g), 1))
			for range rounds {
				k := rng.Uint64N(1 + rng.Uint64N(keys))
				key := hasher.Key(fmt.Sprint(k))
				s, ok := m.Lookup(key)
				switch {
				case rng.IntN(50) == 0:
					if err := m.Remove(key); err != nil {
						t.Error(err)
					}
				case !ok:
					putTagged(t, m, key, k, 8*rng.IntN(1<<rng.IntN(15)))
				}
				if !ok {
					continue
				}
				body := s.Bytes()
				for range 3 {
					if !hasTag(body, k) {
						t.Errorf("the body of %d is another's", k)
						return
					}
					runtime.Gosched()
				}
				s.Close()
			}
		})
	}
	group.Wait()
	if st := m.Stats(); st.Evictions == 0 || st.Hits == 0 {
		t.Errorf("%d evictions and %d hits: this proves nothing", st.Evictions, st.Hits)
	}
}

func putTagged(t *testing.T, m *Memory, key Key, k uint64, size int) {
	body := bytes.Repeat(binary.LittleEndian.AppendUint64(nil, k), size/8)
	meta := Meta{Length: int64(len(body))}
	w, err := m.Create(key, meta)
	if err != nil {
		return // all objects have readers
	}
	defer w.Abort()
	if _, err := w.Write(body); err != nil {
		return
	}
	if s, err := w.Commit(meta); err == nil {
		if !hasTag(s.Bytes(), k) {
			t.Errorf("what was committed under %d is another's", k)
		}
		s.Close()
	}
}

func hasTag(body []byte, k uint64) bool {
	if len(body) == 0 {
		return true
	}
	if len(body)%8 != 0 || binary.LittleEndian.Uint64(body) != k {
		return false
	}
	return bytes.Equal(body[8:], body[:len(body)-8]) // each word equals the word before it
}

// startMemory runs m until the returned function is called.
func startMemory(t testing.TB, m *Memory) func() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- m.Run(ctx) }()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

// Popular objects survive a flood of objects that are requested once.
func TestMemoryResistsScans(t *testing.T) {
	m, hasher := benchMemory(t, 16*unit.MiB), NewHasher(1)
	stop := startMemory(t, m)
	defer stop()
	body := make([]byte, 10_000)
	hot := keyTexts(500)
	for _, text := range hot {
		put(t, m, hasher.Key(text), body)
	}
	for n := range 15_000 {
		put(t, m, hasher.Key(fmt.Sprint("once ", n)), body)
		if s, ok := m.Lookup(hasher.Key(hot[n%len(hot)])); ok {
			s.Close()
		} else if n < 3000 {
			put(t, m, hasher.Key(hot[n%len(hot)]), body)
		}
	}
	left := 0
	for _, text := range hot {
		if s, ok := m.Lookup(hasher.Key(text)); ok {
			left++
			s.Close()
		}
	}
	if left < len(hot)*95/100 {
		t.Errorf("%d of %d hot objects are left", left, len(hot))
	}
}

func TestSketchCounts(t *testing.T) {
	s := newSketch(0)
	hash := func(n uint64) uint64 { return NewHasher(1).Sum(fmt.Sprint(n)) }
	for key := range uint64(200) {
		for range key % 20 {
			s.add(hash(key), 0)
		}
	}
	for key := range uint64(200) {
		got, want := s.estimate(hash(key)), min(int64(key%20), 15)
		if got < want || got > want+2 {
			t.Errorf("key %d: %d, was counted %d times", key, got, want)
		}
	}
	if got := s.estimate(12345); got > 2 {
		t.Errorf("a key never counted: %d", got)
	}
	before := s.estimate(hash(15))
	s.halve(1000)
	if got := s.estimate(hash(15)); got != before/2 || s.countingSince != 500 {
		t.Errorf("halved: %d of %d, memory since %d, want half of it and 500", got, before, s.countingSince)
	}
}

// TestIndexModel compares the index with a map, through growth and many removals.
func TestIndexModel(t *testing.T) {
	x := newIndex()
	rng := rand.New(rand.NewPCG(1, 2))
	model := map[Hash]*object{}
	for range 20_000 {
		// One shard and few tags cause long probes, and tag matches between different hashes.
		h := Hash{Hi: rng.Uint64N(3) << 32, Lo: rng.Uint64N(300) << 8}
		key := Key{h, fmt.Sprint(h)}
		switch rng.IntN(3) {
		case 0:
			o := allocObject(nil, key)
			if old := x.put(o); old != model[h] {
				t.Fatalf("put %v replaced %p, want %p", h, old, model[h])
			}
			model[h] = o
		case 1:
			if old := x.remove(key); old != model[h] {
				t.Fatalf("remove %v gave %p, want %p", h, old, model[h])
			}
			delete(model, h)
		default:
			if o := x.find(key); o != model[h] {
				t.Fatalf("find %v gave %p, want %p", h, o, model[h])
			}
			if o := x.find(Key{h, "another text"}); o != nil {
				t.Fatalf("find of another text gave %v", o)
			}
		}
	}
	if got := x.count(); got != int64(len(model)) {
		t.Errorf("%d entries counted, %d there", got, len(model))
	}
	seen := 0
	x.each(func(o *object) {
		if model[o.hash] == o {
			seen++
		}
	})
	if seen != len(model) {
		t.Errorf("all showed %d of %d", seen, len(model))
	}
}

func TestMemoryClosed(t *testing.T) {
	m := NewMemory(MemoryConfig{Bytes: 16 * unit.MiB}, nil, slog.New(slog.DiscardHandler))
	hasher := NewHasher(1)
	put(t, m, hasher.Key("a"), []byte("body"))
	s, _ := m.Lookup(hasher.Key("a"))
	w, err := m.Create(hasher.Key("b"), Meta{Length: 1})
	if err != nil {
		t.Fatal(err)
	}
	if err := m.Close(); err != nil {
		t.Fatal(err)
	}
	if string(s.Bytes()) != "body" {
		t.Error("an open reference lost its bytes")
	}
	if _, ok := m.Lookup(hasher.Key("a")); ok {
		t.Error("found after Close")
	}
	if _, err := m.Create(hasher.Key("c"), Meta{}); err != ErrClosed {
		t.Errorf("Create after Close: %v", err)
	}
	if _, err := w.Write([]byte("x")); err != nil {
		t.Error(err)
	}
	if got, err := w.Commit(Meta{Length: 1}); err == nil {
		got.Close()
	}
	if _, ok := m.Lookup(hasher.Key("b")); ok {
		t.Error("what was committed after Close is found")
	}
	s.Close()
	if len(m.slabs.chunks) != 0 {
		t.Error("memory stays mapped after the last reader")
	}
}

// Objects past their KeepUntil are evicted first, however popular they were. Freshening makes them
// useful again.
func TestMemoryEvictsExpiredFirst(t *testing.T) {
	const n = 100
	m, hasher := benchMemory(t, 16*unit.MiB), NewHasher(1)
	key := func(i int) Key { return hasher.Key(fmt.Sprint(i)) }
	meta := func(useful bool) Meta {
		meta := Meta{Header: []byte("h"), Length: 1000, KeepUntil: time.Now().Add(-time.Minute).UnixNano()}
		if useful {
			meta.KeepUntil = time.Now().Add(time.Hour).UnixNano()
		}
		return meta
	}
	useful := func(i int) bool { return i%2 == 0 || i < 10 }
	for i := range n {
		w, err := m.Create(key(i), meta(i%2 == 0))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := w.Write(make([]byte, 1000)); err != nil {
			t.Fatal(err)
		}
		s, err := w.Commit(meta(i%2 == 0))
		if err != nil {
			t.Fatal(err)
		}
		s.Close()
		for range 20 * (i % 2) {
			if s, ok := m.Lookup(key(i)); ok {
				s.Close()
			}
		}
	}
	for i := range 10 {
		if err := m.Freshen(key(i), meta(true)); err != nil {
			t.Fatal(err)
		}
	}
	for range 20 { // of the 45 expired objects, some of which are in probation
		if o := m.policy.evict(m.requestClock.Load(), m.usedBytes.Load()); o != nil {
			m.finishEviction(o)
		}
	}
	lost := 0
	for i := range n {
		s, ok := m.Lookup(key(i))
		if ok {
			s.Close()
		} else if useful(i) {
			lost++
		}
	}
	// Eviction compares only a sample, so allow a few mistakes.
	if lost > 3 {
		t.Errorf("%d of 20 evicted objects were of use, and useless ones are left", lost)
	}
}

// allocObject stores keys in one of three ways, depending on their length.
func TestObjectKeyLengths(t *testing.T) {
	for n := range 3 * keyStep {
		text := strings.Repeat("k", n)
		key := Key{Text: text + "a"}
		o := allocObject(nil, key)
		if o.key() != key || !o.hasKey(key) {
			t.Errorf("a key of %d bytes became %q", n+1, o.keyText)
		}
		for _, other := range []string{text, text + "b", text + "a\x00"} {
			if o.hasKey(Key{Text: other}) {
				t.Errorf("%q is taken for %q", key.Text, other)
			}
		}
	}
}
