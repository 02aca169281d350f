package store

import (
	"sync"
	"sync/atomic"
	"time"
)

// seenFilter tracks recently requested keys in two Bloom filters of 10 bits per key. New keys go into
// the current filter. When that is full, it replaces the previous one. So a key is remembered for one
// to two times the capacity of a filter.
type seenFilter struct {
	keyCapacity int64 // capacity of each filter
	blockCount  uint64

	current, previous atomic.Pointer[[]uint64]
	keysAdded         atomic.Int64
	rotateMu          sync.Mutex
}

const (
	filterBitsPerKey = 10
	filterProbes     = 6
	filterBlockWords = 8 // a block is one cache line and holds all bits of a key
)

func newSeenFilter(keys int64) *seenFilter {
	blockCount := (keys*filterBitsPerKey + filterBlockWords*64 - 1) / (filterBlockWords * 64)
	f := &seenFilter{keyCapacity: keys, blockCount: uint64(blockCount)}
	for _, p := range []*atomic.Pointer[[]uint64]{&f.current, &f.previous} {
		words := make([]uint64, blockCount*filterBlockWords)
		p.Store(&words)
	}
	return f
}

// testAndAdd adds the key and reports whether it was seen before.
func (f *seenFilter) testAndAdd(h Hash) bool {
	blockStart := (h.Lo >> 32 * f.blockCount) >> 32 * filterBlockWords
	current, previous := *f.current.Load(), *f.previous.Load()
	inCurrent, inPrevious := true, true
	bits := h.Hi
	for range filterProbes {
		word, bit := blockStart+bits&7, uint64(1)<<(bits>>3&63)
		inPrevious = inPrevious && atomic.LoadUint64(&previous[word])&bit != 0
		if atomic.LoadUint64(&current[word])&bit == 0 {
			inCurrent = false
			atomic.OrUint64(&current[word], bit)
		}
		bits >>= 9
	}
	if !inCurrent && f.keysAdded.Add(1) >= f.keyCapacity {
		f.rotate()
	}
	return inCurrent || inPrevious
}

// rotate clears the previous filter and makes it the current one. Concurrent lookups may mistake a
// known key for a new one.
func (f *seenFilter) rotate() {
	f.rotateMu.Lock()
	defer f.rotateMu.Unlock()
	if f.keysAdded.Load() < f.keyCapacity {
		return
	}
	f.keysAdded.Store(0)
	fresh := f.previous.Load()
	for i := range *fresh {
		atomic.StoreUint64(&(*fresh)[i], 0)
	}
	f.previous.Store(f.current.Load())
	f.current.Store(fresh)
}

func (f *seenFilter) bytes() int64 { return int64(f.blockCount) * filterBlockWords * 8 * 2 }

// writeRateLimiter is a token bucket that may be overdrawn. Objects that were accepted are written
// completely, and no new ones are accepted until the debt is paid.
type writeRateLimiter struct {
	rate atomic.Int64 // bytes per second; 0 means unlimited

	mu         sync.Mutex
	tokens     int64
	lastRefill time.Time
}

func (b *writeRateLimiter) refill() {
	now, rate := time.Now(), b.rate.Load()
	if b.lastRefill.IsZero() {
		b.tokens = rate
	} else if elapsed := now.Sub(b.lastRefill); elapsed > 0 {
		b.tokens = min(rate, b.tokens+int64(min(elapsed.Seconds(), 3600)*float64(rate)))
	}
	b.lastRefill = now
}

// allows reports whether a new object may be accepted.
func (b *writeRateLimiter) allows() bool { return b.holdsOver(0) }

// hasSpare reports whether the bucket stays over half full without n bytes. First requests get only what others leave.
func (b *writeRateLimiter) hasSpare(n int64) bool { return b.holdsOver(b.rate.Load()/2 + n) }

func (b *writeRateLimiter) holdsOver(tokens int64) bool {
	if b.rate.Load() == 0 {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill()
	return b.tokens > tokens
}

// take deducts n bytes from the bucket.
func (b *writeRateLimiter) take(n int64) {
	if b.rate.Load() == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.refill()
	b.tokens -= n
}
