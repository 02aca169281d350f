package dictionary

import (
	"bytes"
	"container/list"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"edgecdn/publish"
)

const (
	// windowBytes is the window size that every client supports. It must fit the dictionary and the
	// file.
	windowBytes  = 8 << 20
	fileBytesMax = windowBytes / 2
	// memoryMax limits the size of the stored deltas. Each counts entryBytes extra for its index entry.
	memoryMax  = 32 << 20
	entryBytes = 256
	// The encoder may run for at most 1/encodeTimeDivisor of the time, after an initial burst of
	// encodeTimeBurst.
	encodeTimeDivisor = 4
	encodeTimeBurst   = 5 * time.Second
	// magic begins a skippable Zstandard frame, which holds the dictionary's hash (RFC 9842 5).
	magic = "\x5e\x2a\x4d\x18\x20\x00\x00\x00"
)

type deltaKey struct{ dictionary, file publish.Hash }

type entry struct {
	key  deltaKey
	body []byte
}

func (e entry) size() int64 { return int64(cap(e.body)) + entryBytes }

type readFunc func(publish.File) ([]byte, error)

// deltaCache encodes deltas and keeps them in an LRU cache.
type deltaCache struct {
	stats Stats

	encoderMu        sync.Mutex
	budgetRestoredAt time.Time // when the encoder's past work is back within its time budget

	mu    sync.Mutex
	index map[deltaKey]*list.Element
	lru   list.List // entry values, most recently used first
}

// get returns a cached delta or encodes a new one. It returns nil without waiting if the encoder is
// busy or over its budget.
func (d *deltaCache) get(dictionary, file publish.File, read readFunc) []byte {
	key := deltaKey{dictionary.Hash, file.Hash}
	if body := d.lookup(key); body != nil {
		return body
	}
	if !d.encoderMu.TryLock() {
		d.stats.Busy.Add(1)
		return nil
	}
	defer d.encoderMu.Unlock()
	if body := d.lookup(key); body != nil {
		return body
	}
	start := time.Now()
	debt := max(d.budgetRestoredAt.Sub(start), 0)
	if debt >= encodeTimeBurst*(encodeTimeDivisor-1) {
		d.stats.Busy.Add(1)
		return nil
	}
	body, err := encode(dictionary, file, read)
	d.budgetRestoredAt = start.Add(debt + encodeTimeDivisor*time.Since(start))
	if err != nil {
		d.stats.Failed.Add(1)
		return nil
	}
	d.stats.Encoded.Add(1)
	d.add(entry{key, body})
	return body
}

func (d *deltaCache) lookup(key deltaKey) []byte {
	d.mu.Lock()
	defer d.mu.Unlock()
	e := d.index[key]
	if e == nil {
		return nil
	}
	d.lru.MoveToFront(e)
	return e.Value.(entry).body
}

func (d *deltaCache) add(e entry) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.index == nil {
		d.index = map[deltaKey]*list.Element{}
	}
	d.index[e.key] = d.lru.PushFront(e)
	for d.stats.Bytes.Add(e.size()); d.stats.Bytes.Load() > memoryMax; d.stats.Evicted.Add(1) {
		oldest := d.lru.Remove(d.lru.Back()).(entry)
		delete(d.index, oldest.key)
		d.stats.Bytes.Add(-oldest.size())
	}
}

// encode compresses file with dictionary, in the dcz content coding.
func encode(dictionary, file publish.File, read readFunc) ([]byte, error) {
	old, err := read(dictionary)
	if err != nil {
		return nil, err
	}
	content, err := read(file)
	if err != nil {
		return nil, err
	}
	encoder, err := zstd.NewWriter(nil, zstd.WithEncoderDictRaw(0, old), zstd.WithEncoderLevel(zstd.SpeedBetterCompression),
		zstd.WithWindowSize(windowBytes), zstd.WithEncoderConcurrency(1))
	if err != nil {
		return nil, err
	}
	return bytes.Clone(encoder.EncodeAll(content, append([]byte(magic), dictionary.Hash[:]...))), nil
}
