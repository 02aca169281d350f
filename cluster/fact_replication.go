package cluster

// Every node holds all facts. Heartbeats carry a digest of them. If two nodes' digests differ, each
// sends the other all its facts, at most once a second and with backoff while the digests stay the
// same. A deleted fact leaves a tombstone.
//
// Timestamps resolve conflicts, but clocks may be wrong. So a node always stamps a fact later than the
// one it replaces. A fact dated more than a day ahead is refused, because a node with a correct clock
// could not override it without having seen it.

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/durable"
)

const (
	factSkewMax          = 24 * time.Hour
	lastingTombstonesMax = 512                // tombstones that never expire; the oldest are dropped
	droppedTTL           = 7 * 24 * time.Hour // a node that is away longer sends a dropped entry back, and it is dropped again
	factsSyncInterval    = time.Second
	factsSyncIntervalMax = 30 * time.Second
	factsMagic           = "edge facts 1\n"
	factsFileMax         = 2 * FactsBytesMax
)

// Facts is the replicated map of facts. The last writer wins, ordered by time and then by node.
type Facts struct {
	node      string
	path      string // "" disables persistence
	stats     *Stats
	broadcast func(entry []byte) // sends an entry to all peers; never blocks
	watchers  map[FactKind][]func([]Fact)
	changed   chan FactKind // capacity 1; wakes Run

	mu              sync.RWMutex
	entries         map[factID]*Fact
	digest          uint64 // sum of the hashes of all entries
	encodedBytes    int    // encoded size of all entries
	dirty           bool
	changedKinds    map[FactKind]bool // kinds whose watchers have yet to be called
	syncStateByPeer map[string]*syncState
	saveMu          sync.Mutex       // serialises writes to the file; locked before mu
	writes          *diskwait.Writes // may be nil; guarded by saveMu
}

type factID struct {
	kind FactKind
	key  string
}

// syncState is the backoff state for a peer whose digest differs.
type syncState struct {
	localDigest, peerDigest uint64
	nextSyncAt              time.Time
	backoff                 time.Duration
}

func newFacts(node, path string, stats *Stats) *Facts {
	return &Facts{
		node: node, path: path, stats: stats, broadcast: func([]byte) {},
		watchers: make(map[FactKind][]func([]Fact)), changed: make(chan FactKind, 1),
		entries: make(map[factID]*Fact), changedKinds: make(map[FactKind]bool), syncStateByPeer: make(map[string]*syncState),
	}
}

// OpenLocalFacts returns the facts of a node without a cluster. They are usable even if the file cannot be read.
func OpenLocalFacts(node, path string) (*Facts, error) {
	f := newFacts(node, path, new(Stats))
	return f, f.load()
}

// Set sets a fact on all nodes. When Set returns, the fact is active on this node and saved to its
// disk. If saving fails, Set returns the error but the fact stays active. expires may be zero.
func (f *Facts) Set(kind FactKind, key string, value []byte, expires time.Time) error {
	return f.write(&Fact{Kind: kind, Key: key, Value: slices.Clone(value), Expires: expires})
}

// Put is like Set, but leaves saving to Run, so it never waits for the disk.
func (f *Facts) Put(kind FactKind, key string, value []byte, expires time.Time) error {
	return f.announce(&Fact{Kind: kind, Key: key, Value: slices.Clone(value), Expires: expires})
}

// Delete deletes a fact on all nodes. The tombstone lasts as long as the fact would have, because a peer
// that missed the deletion may send the fact until then. An operator's order is deleted even if this node
// does not have it: a node that is away may.
func (f *Facts) Delete(kind FactKind, key string) error {
	old, ok := f.Get(kind, key)
	if !ok && kind != KindOut && kind != KindGone {
		return nil
	}
	return f.write(&Fact{Kind: kind, Key: key, Expires: old.Expires, deleted: true})
}

// drop replaces an entry with a tombstone that expires; if it were just removed, peers would send it back.
// The tombstone keeps the entry's place in time, so it never overrides a later order. f.mu is held.
func (f *Facts) drop(old *Fact, now time.Time) {
	f.put(&Fact{Kind: old.Kind, Key: old.Key, Node: old.Node, Time: old.Time.Add(1), Expires: now.Add(droppedTTL), deleted: true})
}

func (f *Facts) write(fact *Fact) error {
	if err := f.announce(fact); err != nil {
		return err
	}
	return f.save()
}

func (f *Facts) announce(fact *Fact) error {
	if fact.Key == "" || len(fact.Key) > FactKeyBytesMax || len(fact.Value) > FactValueBytesMax {
		return fmt.Errorf("cluster: a state entry must have a key of 1 to %d bytes and a value of at most %d bytes", FactKeyBytesMax, FactValueBytesMax)
	}
	f.mu.Lock()
	fact.Node, fact.Time = f.node, time.Now().Round(0)
	if old := f.entries[factID{fact.Kind, fact.Key}]; old != nil && !fact.Time.After(old.Time) {
		fact.Time = old.Time.Add(1)
	}
	ok := f.put(fact)
	f.mu.Unlock()
	if !ok {
		return ErrTooManyFacts
	}
	f.broadcast(fact.encode(nil))
	f.notify()
	return nil
}

// Get returns a fact, unless it is missing, deleted or expired.
func (f *Facts) Get(kind FactKind, key string) (Fact, bool) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	if fact := f.entries[factID{kind, key}]; fact != nil && fact.active(time.Now()) {
		return *fact, true
	}
	return Fact{}, false
}

// All returns the active facts of a kind, sorted by key.
func (f *Facts) All(kind FactKind) []Fact {
	f.mu.RLock()
	defer f.mu.RUnlock()
	now := time.Now()
	var facts []Fact
	for id, fact := range f.entries {
		if id.kind == kind && fact.active(now) {
			facts = append(facts, *fact)
		}
	}
	slices.SortFunc(facts, func(a, b Fact) int { return strings.Compare(a.Key, b.Key) })
	return facts
}

// Watch registers changed to be called with all facts of a kind, once when the cluster starts and after
// each change. All calls come from one goroutine. Watch must be called before Run.
func (f *Facts) Watch(kind FactKind, changed func([]Fact)) {
	f.watchers[kind] = append(f.watchers[kind], changed)
	f.changedKinds[kind] = true
}

// put stores a fact if it wins over the current one and fits the limits, and reports whether it did.
// f.mu is held.
func (f *Facts) put(fact *Fact) bool {
	id := factID{fact.Kind, fact.Key}
	old := f.entries[id]
	if old != nil && fact.compare(old) <= 0 {
		return false
	}
	size := fact.size()
	if old != nil {
		size -= old.size()
	}
	if old == nil && len(f.entries) >= FactsMax || size > 0 && f.encodedBytes+size > FactsBytesMax {
		f.stats.FactsRefused.Add(1)
		return false
	}
	if old != nil {
		f.digest -= old.hash()
	}
	f.digest += fact.hash()
	f.encodedBytes += size
	f.entries[id] = fact
	f.dirty = true
	f.changedKinds[fact.Kind] = true
	return true
}

// merge merges encoded facts, and reports whether any of them was new.
func (f *Facts) merge(b []byte) (isNew bool, err error) {
	now := time.Now()
	f.mu.Lock()
	r := reader{b: b}
	for len(r.b) > 0 && r.err == nil {
		fact := decodeFact(&r)
		if r.err != nil {
			break
		}
		if fact.Time.After(now.Add(factSkewMax)) {
			f.stats.FactsRefused.Add(1)
			continue
		}
		if !fact.Expires.IsZero() && now.After(fact.Expires) {
			continue
		}
		isNew = f.put(fact) || isNew
	}
	f.mu.Unlock()
	if isNew {
		f.notify()
	}
	return isNew, r.err
}

// shouldSync reports whether to send all facts now to a peer whose digest is theirs.
func (f *Facts) shouldSync(peer string, theirs uint64, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if theirs == f.digest {
		delete(f.syncStateByPeer, peer)
		return false
	}
	e := f.syncStateByPeer[peer]
	if e == nil || e.localDigest != f.digest || e.peerDigest != theirs {
		if e == nil {
			if len(f.syncStateByPeer) >= knownNodesMax { // entries of removed nodes accumulate
				clear(f.syncStateByPeer)
			}
			e = &syncState{nextSyncAt: now}
			f.syncStateByPeer[peer] = e
		}
		e.localDigest, e.peerDigest, e.backoff = f.digest, theirs, factsSyncInterval
	}
	if now.Before(e.nextSyncAt) {
		return false
	}
	e.nextSyncAt = now.Add(e.backoff)
	e.backoff = min(2*e.backoff, factsSyncIntervalMax)
	return true
}

// encodeAll encodes all facts, in chunks that each fit into a frame.
func (f *Facts) encodeAll() (parts [][]byte) {
	f.mu.RLock()
	defer f.mu.RUnlock()
	var b []byte
	for _, fact := range f.entries {
		if len(b) > MessageBytesMax/2 {
			parts = append(parts, b)
			b = nil
		}
		b = fact.encode(b)
	}
	if len(b) > 0 {
		parts = append(parts, b)
	}
	return parts
}

func (f *Facts) currentDigest() uint64 {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.digest
}

// notify wakes Run.
func (f *Facts) notify() {
	select {
	case f.changed <- 0:
	default:
	}
}

// Run calls the watchers, saves changes and deletes expired facts until ctx ends. A Cluster runs its own Facts.
func (f *Facts) Run(ctx context.Context, failed func(error)) {
	saves := make(chan struct{}, 1)
	var saver sync.WaitGroup
	saver.Go(func() { // a stalled disk must not delay the watchers
		for more := true; more; {
			_, more = <-saves
			if err := f.save(); err != nil {
				failed(err)
			}
		}
	})
	defer saver.Wait()
	defer close(saves)
	tick := time.NewTicker(factsSyncInterval)
	defer tick.Stop()
	for {
		f.callWatchers()
		f.expire(time.Now())
		select {
		case <-ctx.Done():
			return
		case <-f.changed:
		case <-tick.C:
			if len(saves) == 0 {
				saves <- struct{}{}
			}
		}
	}
}

func (f *Facts) callWatchers() {
	f.mu.Lock()
	kinds := f.changedKinds
	f.changedKinds = make(map[FactKind]bool)
	f.mu.Unlock()
	for kind := range kinds {
		for _, watch := range f.watchers[kind] {
			watch(f.All(kind))
		}
	}
}

// expire removes expired entries, and drops the oldest lasting tombstones over the limit.
func (f *Facts) expire(now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	var lasting []*Fact
	for id, fact := range f.entries {
		if fact.deleted && fact.Expires.IsZero() {
			lasting = append(lasting, fact)
		}
		if !fact.Expires.IsZero() && now.After(fact.Expires) {
			f.digest -= fact.hash()
			f.encodedBytes -= fact.size()
			delete(f.entries, id)
			f.dirty = true
			f.changedKinds[id.kind] = true
		}
	}
	if excess := len(lasting) - lastingTombstonesMax; excess > 0 {
		slices.SortFunc(lasting, (*Fact).compare)
		for _, fact := range lasting[:excess] {
			f.drop(fact, now)
		}
	}
}

// TrackWrites makes w track the writes to the file from now on.
func (f *Facts) TrackWrites(w *diskwait.Writes) {
	f.saveMu.Lock()
	defer f.saveMu.Unlock()
	f.writes = w
}

// save writes the file if something has changed.
func (f *Facts) save() error {
	f.saveMu.Lock()
	defer f.saveMu.Unlock()
	f.mu.Lock()
	if !f.dirty || f.path == "" {
		f.mu.Unlock()
		return nil
	}
	f.dirty = false
	b := []byte(factsMagic)
	for _, fact := range f.entries {
		b = fact.encode(b)
	}
	f.mu.Unlock()
	sum := sha256.Sum256(b)
	end := f.writes.Begin(int64(len(b)))
	defer end()
	if err := durable.WriteFile(f.path, append(b, sum[:]...), 0o600); err != nil {
		f.mu.Lock()
		f.dirty = true
		f.mu.Unlock()
		return fmt.Errorf("cluster: the state change is active but could not be saved: %w", err)
	}
	return nil
}

var errUnsupportedFactsVersion = errors.New("unsupported format version: remove the file, and the node will fetch the state from its peers")

// load reads the saved facts. A node can start without them: its peers have the facts, and package
// admin keeps its own list of revoked tokens.
func (f *Facts) load() error {
	info, err := os.Stat(f.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil && info.Size() > factsFileMax {
		err = fmt.Errorf("the file is too large (%d bytes)", info.Size())
	}
	var b []byte
	if err == nil {
		b, err = os.ReadFile(f.path)
	}
	if err == nil {
		var ok bool
		n := len(b) - sha256.Size
		if n < 0 {
			err = errTruncatedMessage
		} else if sum := sha256.Sum256(b[:n]); !bytes.Equal(sum[:], b[n:]) {
			err = errors.New("checksum mismatch")
		} else if b, ok = bytes.CutPrefix(b[:n], []byte(factsMagic)); !ok {
			err = errUnsupportedFactsVersion
		}
	}
	if err == nil {
		_, err = f.merge(b)
	}
	if err != nil {
		return fmt.Errorf("cluster: %s: %w", filepath.Clean(f.path), err)
	}
	f.dirty = false
	return nil
}

func (fact *Fact) active(now time.Time) bool {
	return !fact.deleted && (fact.Expires.IsZero() || now.Before(fact.Expires))
}

// compare orders two facts with the same key; the greater wins. Time and node should never both be
// equal, but if they are, the encoding breaks the tie identically on all nodes.
func (fact *Fact) compare(other *Fact) int {
	return cmp.Or(fact.Time.Compare(other.Time), strings.Compare(fact.Node, other.Node), bytes.Compare(fact.encode(nil), other.encode(nil)))
}

func (fact *Fact) hash() uint64 {
	sum := sha256.Sum256(fact.encode(nil))
	return binary.BigEndian.Uint64(sum[:])
}

func (fact *Fact) size() int { return 22 + len(fact.Key) + len(fact.Node) + len(fact.Value) }

// encode appends the fact to b. The fields, with sizes in bytes, are: kind 1, deleted 1, time 8,
// expires 8 (0 for never), key 1+n, node 1+n, value 2+n. Times are Unix nanoseconds.
func (fact *Fact) encode(b []byte) []byte {
	b = append(b, byte(fact.Kind), boolByte(fact.deleted))
	b = binary.BigEndian.AppendUint64(b, uint64(fact.Time.UnixNano()))
	var expires uint64
	if !fact.Expires.IsZero() {
		expires = uint64(fact.Expires.UnixNano())
	}
	b = binary.BigEndian.AppendUint64(b, expires)
	b = appendText(b, fact.Key, FactKeyBytesMax)
	b = appendText(b, fact.Node, nameBytesMax)
	b = binary.BigEndian.AppendUint16(b, uint16(len(fact.Value)))
	return append(b, fact.Value...)
}

func decodeFact(r *reader) *Fact {
	fact := &Fact{Kind: FactKind(r.byte()), deleted: r.byte() != 0, Time: time.Unix(0, int64(r.uint64()))}
	if expires := r.uint64(); expires != 0 {
		fact.Expires = time.Unix(0, int64(expires))
	}
	fact.Key, fact.Node = r.text(FactKeyBytesMax), r.text(nameBytesMax)
	n := int(r.uint16())
	if n > FactValueBytesMax {
		r.b, r.err = nil, fmt.Errorf("cluster: state entry is too large (%d bytes)", n)
		return fact
	}
	fact.Value = append([]byte(nil), r.readBytes(n)...)
	return fact
}
