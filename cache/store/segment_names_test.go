package store

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
)

// matchBy adapts a check of a Meta to Sweep.Match.
func matchBy(check func(*Meta) *Meta) func(*Names) Verdict {
	return func(n *Names) Verdict {
		switch check(&n.Meta) {
		case nil:
			return Remove
		case &n.Meta:
			return Keep
		}
		return ReadHeader
	}
}

// countSegmentReads counts the reads of segment files from now on.
func countSegmentReads(fs *faultFS) *atomic.Int64 {
	reads := new(atomic.Int64)
	fs.inject(func(op, path string) error {
		if op == "read" && strings.HasSuffix(path, segmentSuffix) {
			reads.Add(1)
		}
		return nil
	})
	return reads
}

// A hard purge reads no head, also in a segment that was open at a restart.
func TestSweepReadsThreeBlocksPerSegment(t *testing.T) {
	const perStart = 300
	dir := t.TempDir()
	for start := range 3 {
		fs := newFaultFS(nil)
		b := startTiered(t, fs, uint64(start+1), 0, dir)
		fillDisk(t, b.disk, start*perStart, (start+1)*perStart, 2000)
		waitUntil(t, "all is written", b.disk.allWritten)
		reads, removed := countSegmentReads(fs), 0
		err := b.Sweep(t.Context(), Sweep{
			Memory: metaOnly(keepAll), Disk: keepAll, Order: 1 << 60, Removed: func(*Names) { removed++ }, Hurry: func() bool { return true },
			Match: func(n *Names) Verdict {
				m, key := testMeta(n.Meta.Order, 0), keyOf(b.disk, int(n.Meta.Order>>32-1))
				want := Names{Meta{Order: m.Order, URL: m.URL, Host: m.Host, Groups: m.Groups}, [2]byte(m.Header), len(m.Header), n.stripeHash}
				if !reflect.DeepEqual(*n, want) || b.stripe(n.stripeHash) != b.stripe(key.Hash) {
					t.Fatalf("got %+v, want %+v in the stripe of %v", *n, want, key.Hash)
				}
				if purgeKindOf(&n.Meta) == notPurged {
					return Keep
				}
				return Remove
			},
		})
		if limit := int64(3 * b.disk.volumes[0].segments.count()); err != nil || reads.Load() > limit || removed != perStart*2/3 {
			t.Errorf("start %d: removed %d with %d reads, %v; want %d with at most %d", start, removed, reads.Load(), err, perStart*2/3, limit)
		}
		if got, want := len(b.checkHits(t, 3*perStart)), (start+1)*perStart/3; got != want {
			t.Errorf("start %d: %d hits, want %d", start, got, want)
		}
		b.stop()
	}
}

// Whatever happens to the names of a segment, a sweep removes all purged objects and no others.
func TestSweepWithDamagedNames(t *testing.T) {
	if testing.Short() {
		t.Skip("opens many damaged stores")
	}
	const objects = 60
	b := startTiered(t, osFS{}, 1, 0, t.TempDir())
	fillDisk(t, b.disk, 0, objects, 12_000)
	b.disk.sealOpen(t)
	b.stop()
	files, rng := readFiles(t, b.dir), rand.New(rand.NewPCG(1, 1))
	segments := b.disk.volumes[0].segments.all()
	segments = segments[:len(segments)-1]
	split := func(seg *segment) (records, block []byte, entries []tableEntry) {
		file := slices.Clone(files[segmentName(seg.id)])
		entries, err := readTable(bytes.NewReader(file), seg.id, int64(len(file)))
		if err != nil {
			t.Fatal(err)
		}
		e := namesExtent(seg, entries)
		return file[:e.off], file[e.off:][:e.n], entries
	}
	for i, seg := range segments {
		_, foreign, _ := split(segments[(i+1)%len(segments)])
		for _, fault := range []struct {
			name  string
			apply func([]byte) []byte
		}{
			{"bit", func(b []byte) []byte { b[rng.IntN(unitBytes)] ^= 1 << rng.IntN(8); return b }},
			{"another order", func(b []byte) []byte { b[namesPrefixBytes+4] += 2; return b }},
			{"length", func(b []byte) []byte { b[7] = 0xff; return b }},
			{"zeroed", func(b []byte) []byte { clear(b); return b }},
			{"truncated", func(b []byte) []byte { return b[:unitBytes] }},
			{"of another segment", func([]byte) []byte { return foreign }},
			{"missing, as before 0.5", func([]byte) []byte { return nil }},
		} {
			t.Run(fmt.Sprintf("segment %d, %s", seg.id, fault.name), func(t *testing.T) {
				file, block, entries := split(seg)
				file = append(file, fault.apply(block)...)
				damaged := maps.Clone(files)
				damaged[segmentName(seg.id)] = append(file, encodeTable(seg.id, int64(len(file)), entries)...)
				b := startTiered(t, osFS{}, 2, 0, writeFiles(t, damaged))
				if err := b.sweepByKind(t); err != nil {
					t.Fatal(err)
				}
				waitUntil(t, "all is written", b.disk.allWritten)
				for _, b := range []*tieredFixture{b, b.crashCopy(t)} {
					if got := len(b.checkHits(t, objects)); got != objects*2/3 {
						t.Errorf("%d hits, want %d", got, objects*2/3)
					}
				}
			})
		}
	}
}

// An older release may have filled its open segment up to the table.
func TestNamesNeverOverfillASegment(t *testing.T) {
	off := int64(segmentMax - tableBytes(1))
	if size := off + int64(len(encodeTrailer(1, off, make([]tableEntry, 1), make([]byte, namesFixedBytes)))); size != segmentMax {
		t.Errorf("the segment has %d bytes, want %d", size, segmentMax)
	}
}
