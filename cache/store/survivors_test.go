package store

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/testlevel"
)

// startTiered runs a store with small segments under the tests' purge log.
func startTiered(t *testing.T, fs filesystem, boot, swept uint64, dirs ...string) *tieredFixture {
	t.Helper()
	return startPreloaded(t, fs, nil, boot, swept, dirs...)
}

func startPreloaded(t *testing.T, fs filesystem, p *Preloaded, boot, swept uint64, dirs ...string) *tieredFixture {
	t.Helper()
	log, tune := slog.New(slog.DiscardHandler), smallTuning(fs)
	tune.segmentBytes, tune.startup.Preloaded = 256<<10, p
	d, err := openDiskWith(configsOf(64<<20, dirs...), nil, log, tune)
	if err != nil {
		t.Fatal(err)
	}
	s := &Tiered{disk: d, hasher: d.Hasher(), log: log, memory: NewMemory(MemoryConfig{Bytes: 16 << 20}, nil, log)}
	return (&tieredFixture{Tiered: s, dir: dirs[0]}).claim(t, boot, swept).start(t)
}

// In the damage tests, an object's number determines whether and how it is purged.
const (
	hardPurged = iota
	softPurged
	notPurged
	purgeKinds
)

func purgeKindOf(m *Meta) int { return int(m.Order>>32-1) % purgeKinds }

func purgeByKind(m *Meta) *Meta {
	switch {
	case purgeKindOf(m) == hardPurged:
		return nil
	case purgeKindOf(m) == softPurged && m.FreshUntil != 1:
		stale := *m
		stale.FreshUntil = 1
		return &stale
	}
	return m
}

func (b *tieredFixture) sweepByKind(t *testing.T) error {
	return b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Disk: purgeByKind, Match: matchBy(purgeByKind), Removed: func(*Names) {}, Order: 1 << 60})
}

// checkHits returns the set of hits among the first n objects. It fails the test if a hit is purged or
// has wrong bytes.
func (b *tieredFixture) checkHits(t *testing.T, n int) map[int]bool {
	t.Helper()
	hits := map[int]bool{}
	for i := range n {
		s, err := b.disk.Open(keyOf(b.disk, i))
		if err != nil {
			continue
		}
		if purgeByKind(s.Meta()) != s.Meta() {
			t.Errorf("the purged object %d is back", i)
		}
		if _, err := readStored(s); err == nil {
			hits[i] = true
		} else if !errors.Is(err, ErrNotFound) {
			t.Errorf("object %d: %v", i, err)
		}
		s.Close()
	}
	return hits
}

// objectsBySegment returns, for each segment file, the objects that have their head or a part of their
// body in it.
func (b *tieredFixture) objectsBySegment(n int) map[string][]int {
	all := map[string][]int{}
	for i := range n {
		s, err := b.disk.Open(keyOf(b.disk, i))
		if err != nil {
			continue
		}
		body := s.src.(*diskBody)
		names := []string{segmentName(body.head.indexWord.pos() >> unitBits)}
		for _, pc := range body.pieces {
			names = append(names, segmentName(pc.seg.id))
		}
		for _, name := range names {
			all[name] = append(all[name], i)
		}
		s.Close()
	}
	return all
}

func readFiles(t *testing.T, dir string) map[string][]byte {
	t.Helper()
	names, err := osFS{}.list(dir)
	files := map[string][]byte{}
	for _, name := range names {
		if err == nil {
			files[name], err = os.ReadFile(filepath.Join(dir, name))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// writeFiles writes the files that are not nil into a new directory, and returns its path.
func writeFiles(t *testing.T, files map[string][]byte) string {
	t.Helper()
	dir := t.TempDir()
	for name, b := range files {
		if b == nil {
			continue
		}
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// fileFaults change the content of a file. older is its content before the purges; a nil result deletes
// the file.
var fileFaults = []struct {
	name  string
	apply func(rng *rand.Rand, b, older []byte) []byte
}{
	{"bit", func(rng *rand.Rand, b, _ []byte) []byte { b[rng.IntN(len(b))] ^= 1 << rng.IntN(8); return b }},
	{"zeroed block", func(rng *rand.Rand, b, _ []byte) []byte {
		at := rng.IntN(len(b)) &^ 4095
		clear(b[at:min(at+4096, len(b))])
		return b
	}},
	{"truncated", func(rng *rand.Rand, b, _ []byte) []byte { return b[:rng.IntN(len(b))] }},
	{"emptied", func(*rand.Rand, []byte, []byte) []byte { return []byte{} }},
	{"missing", func(*rand.Rand, []byte, []byte) []byte { return nil }},
	{"older copy", func(_ *rand.Rand, _, older []byte) []byte { return older }},
}

// No fault in a single file restores a purged object, at that start or the next. A damaged segment
// loses at most its own objects. After a clean stop, both Verify and the counters report every loss.
func TestDamageCausesOnlyMisses(t *testing.T) {
	if testing.Short() {
		t.Skip("opens many damaged stores")
	}
	damageEveryFile(t, 1)
}

func TestSoakDamageCausesOnlyMisses(t *testing.T) {
	testlevel.RequireRelease(t)
	for seed := range uint64(30) {
		t.Run(fmt.Sprint("seed ", seed+2), func(t *testing.T) { damageEveryFile(t, seed+2) })
	}
}

func damageEveryFile(t *testing.T, seed uint64) {
	const objects = 90
	rng := rand.New(rand.NewPCG(seed, 0))
	b := startTiered(t, osFS{}, 1, 0, t.TempDir())
	fill := func(from, to int) {
		for i := from; i < to; i++ {
			size := 16 + rng.IntN(16_000)
			if i%31 == 1 {
				size = 150_000 // large enough to be stored in slices
			}
			mustPut(t, b.disk, keyOf(b.disk, i), uint64(i+1)<<32, size)
		}
		waitUntil(t, "all is written", b.disk.allWritten)
	}
	fill(0, objects)
	older := readFiles(t, b.dir)
	if err := b.sweepByKind(t); err != nil {
		t.Fatal(err)
	}
	for i := objects + notPurged; i < 2*objects; i += purgeKinds { // appended after the list of survivors
		fill(i, i+1)
	}
	all, bySegment := b.checkHits(t, 2*objects), b.objectsBySegment(2*objects)
	if len(all) != objects || len(bySegment) < 4 {
		t.Fatalf("%d objects in %d segments", len(all), len(bySegment))
	}
	killed := readFiles(t, b.dir)
	b.stop()
	for i, state := range []map[string][]byte{killed, readFiles(t, b.dir)} {
		clean := i == 1
		for _, name := range slices.Sorted(maps.Keys(state)) {
			for _, fault := range fileFaults {
				damaged := maps.Clone(state)
				damaged[name] = fault.apply(rng, slices.Clone(state[name]), older[name])
				t.Run(fmt.Sprintf("clean stop %v, %s, %s", clean, name, fault.name), func(t *testing.T) {
					mayLose := bySegment[name]
					if name == formatName || name == survivorListFileName {
						mayLose = slices.Collect(maps.Keys(all))
					}
					// Only the purge log shows that an intact list is too old.
					verifiable := name != survivorListFileName || fault.name != "older copy"
					checkDamaged(t, writeFiles(t, damaged), all, mayLose, clean, verifiable)
				})
			}
		}
	}
	if hits := startTiered(t, osFS{}, 2, b.sweptOrder, writeFiles(t, older)).checkHits(t, objects); len(hits) > 0 {
		t.Errorf("%d hits from an older copy of the whole directory", len(hits))
	}
}

func checkDamaged(t *testing.T, dir string, all map[int]bool, mayLose []int, clean, verifiable bool) {
	found := 0
	if err := Verify(t.Context(), dir, func(int64, int64) {}, func(Damage) { found++ }); err != nil {
		t.Fatal(err)
	}
	for boot := uint64(2); boot <= 3; boot++ {
		b := startTiered(t, osFS{}, boot, 1<<60, dir)
		hits := b.checkHits(t, 2*len(all))
		for i := range all {
			if !hits[i] && !slices.Contains(mayLose, i) {
				t.Errorf("start %d: object %d is lost, although it is in another file", boot, i)
			}
		}
		s := b.Stats().Disk.Directories[0]
		counted := s.SegmentsLost + s.ChecksumErrors + s.Emptied
		if boot == 2 && clean && len(hits) < len(all) && (counted == 0 || found == 0 && verifiable) {
			t.Errorf("%d objects are lost, but the counters report %d and Verify %d", len(all)-len(hits), counted, found)
		}
		if mayLose == nil && counted+int64(found) > 0 {
			t.Errorf("start %d: the counters report %d and Verify %d without damage", boot, counted, found)
		}
		mustPut(t, b.disk, keyOf(b.disk, 1000), 1001<<32, 20_000)
		b.stop()
	}
}

// A kill loses no written object, whether it is in the list of survivors or was appended later.
func TestKillKeepsAllObjects(t *testing.T) {
	const objects = 300
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	dir := t.TempDir()
	r := startClaimedDisk(t, configsOf(64<<20, dir), smallTuning(fs), 1, 0)
	fillDisk(t, r.Disk, 0, objects/2, 3000)
	if err := r.volumes[0].saveSurvivors(7, false); err != nil {
		t.Fatal(err)
	}
	fillDisk(t, r.Disk, objects/2, objects, 3000)
	waitUntil(t, "all is written", r.allWritten)
	for boot := uint64(2); boot <= 3; boot++ {
		fs.kill()
		r.stopWithoutClose()
		fs = newFaultFS(rand.New(rand.NewPCG(1, 1)))
		r = startClaimedDisk(t, configsOf(64<<20, dir), smallTuning(fs), boot, 7)
		for i := range objects {
			wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
		}
		if s := r.Stats().Directories[0]; s.SegmentsLost+s.ChecksumErrors+s.Emptied > 0 {
			t.Errorf("a kill is reported as damage: %+v", s)
		}
	}
	r.stop(t)
}

// A soft purge that was swept only in memory is replayed after a restart, so its objects must stay on
// disk to be served stale.
func TestStopKeepsSoftPurgedObjects(t *testing.T) {
	b := startTiered(t, osFS{}, 1, 0, t.TempDir())
	fillDisk(t, b.disk, softPurged, softPurged+1, 100)
	key := keyOf(b.disk, softPurged)
	s, err := b.OpenAndPromote(key)
	if err != nil {
		t.Fatal(err)
	}
	s.Close()
	err = b.Sweep(t.Context(), Sweep{Memory: metaOnly(purgeByKind)})
	if err != nil || b.disk.volumes[0].index.get(fingerprintOf(key.Hash))&slotOutdated == 0 {
		t.Fatal("the header on disk is not outdated:", err)
	}
	b.stop()
	wantTag(t, startTiered(t, osFS{}, 2, 0, b.dir).disk, key, (softPurged+1)<<32)
}

// The list of survivors may contain records that a crash lost. New records must not reuse their
// positions.
func TestLostPositionsAreNotReused(t *testing.T) {
	for _, fault := range []func(string) error{os.Remove, func(path string) error { return os.Truncate(path, 2000) }} {
		b := startTiered(t, osFS{}, 1, 0, t.TempDir())
		fillDisk(t, b.disk, 0, 30, 100)
		b.stop()
		path := segmentFiles(t, b.dir)[0]
		if err := fault(path); err != nil {
			t.Fatal(err)
		}
		b = startTiered(t, osFS{}, 2, 0, b.dir)
		fillDisk(t, b.disk, 100, 110, 700)
		waitUntil(t, "all is written", b.disk.allWritten)
		b = b.crashCopy(t)
		for i := 100; i < 110; i++ {
			wantTag(t, b.disk, keyOf(b.disk, i), uint64(i+1)<<32)
		}
	}
}

// If a segment's table is damaged, a sweep neither overlooks its objects nor fails forever.
func TestSweepOfDamagedSegment(t *testing.T) {
	for name, fault := range map[string]func(path string, size int64) error{
		"missing":   func(path string, _ int64) error { return os.Remove(path) },
		"truncated": func(path string, size int64) error { return os.Truncate(path, size/2) },
		"first record and footer": func(path string, size int64) error {
			flipBit(t, path, unitBytes)
			flipBit(t, path, size-unitBytes)
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			b := startTiered(t, osFS{}, 1, 0, t.TempDir())
			fillDisk(t, b.disk, 0, 60, 10_000)
			b.stop()
			b = startTiered(t, osFS{}, 2, 0, b.dir)
			first := b.disk.volumes[0].segments.all()[0]
			if err := fault(first.path, first.size); err != nil {
				t.Fatal(err)
			}
			if err := b.sweepByKind(t); err != nil {
				t.Fatal(err)
			}
			if hits := b.checkHits(t, 60); !hits[59] || b.Stats().Disk.Directories[0].SegmentsLost != 1 {
				t.Errorf("hits %v; %+v", hits, b.Stats().Disk.Directories[0])
			}
		})
	}
}

// Read errors fail a sweep and delete nothing. If they persist, the unreadable objects are discarded so
// that purges can finish.
func TestSweepWithReadErrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
		b := startTiered(t, fs, 1, 0, t.TempDir())
		fillDisk(t, b.disk, 0, 60, 10_000)
		waitUntil(t, "all is written", b.disk.allWritten)
		fs.inject(failOps(syscall.EIO, segmentName(1), "read"))
		if err := b.sweepByKind(t); !errors.Is(err, syscall.EIO) || b.Stats().Disk.Directories[0].Objects != 60 {
			t.Errorf("%d objects are left: %v", b.Stats().Disk.Directories[0].Objects, err)
		}
		b.disk.volumes[0].sweepFailingSince = time.Now().Add(-sweepErrorTimeout)
		if err := b.sweepByKind(t); err != nil {
			t.Fatal(err)
		}
		fs.inject(nil)
		if hits := b.checkHits(t, 60); hits[notPurged] || !hits[59] {
			t.Errorf("hits %v", hits)
		}
	})
}

// A purge counts as swept only when each directory in use has saved its list of survivors. A broken
// directory is instead emptied at the next start.
func TestSweepCannotSaveSurvivors(t *testing.T) {
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	b := startTiered(t, fs, 1, 0, t.TempDir())
	fillDisk(t, b.disk, 0, 9, 100)
	waitUntil(t, "all is written", b.disk.allWritten)
	fs.inject(failOps(syscall.ENOSPC, survivorListFileName, "write"))
	sweep := func() error {
		return b.Sweep(t.Context(), Sweep{Memory: metaOnly(keepAll), Disk: keepAll, Order: 1 << 60})
	}
	if err := sweep(); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the sweep returned %v", err)
	}
	fs.inject(failOps(syscall.EROFS, "", "write", "create"))
	fillDisk(t, b.disk, 9, 10, 100)
	waitUntil(t, "the directory is broken", func() bool { return b.Stats().Disk.Directories[0].State == "broken" })
	if err := sweep(); err != nil {
		t.Fatal(err)
	}
	if s := b.crashCopy(t).Stats().Disk.Directories[0]; s.Objects != 0 || s.Emptied != 1 {
		t.Errorf("after a crash: %+v", s)
	}
}

// If the format file of one of two directories is damaged, the store starts, and the other directory
// keeps its objects.
func TestDamagedFormatBesideAnotherDirectory(t *testing.T) {
	for _, tc := range []struct{ name, foreign, state string }{{"only cache files", "", "serving"}, {"a foreign file", "notes.txt", "broken"}} {
		t.Run(tc.name, func(t *testing.T) {
			dirs := []string{t.TempDir(), t.TempDir()}
			b := startTiered(t, osFS{}, 1, 0, dirs...)
			fillDisk(t, b.disk, 0, 60, 100)
			kept := b.Stats().Disk.Directories[1].Objects
			b.stop()
			flipBit(t, filepath.Join(dirs[0], formatName), int64(len("edge store\nversion 1\nseed 0")))
			if tc.foreign != "" {
				if err := os.WriteFile(filepath.Join(dirs[0], tc.foreign), nil, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			reserved, err := Reserve(Config{Disk: configsOf(64<<20, dirs...)}, nil)
			if err != nil {
				t.Fatal(err)
			}
			reserved.Close()
			s := startTiered(t, osFS{}, 2, 0, dirs...).Stats().Disk.Directories
			if s[0].State != tc.state || s[0].Objects != 0 || s[1].Objects != kept {
				t.Errorf("%+v", s)
			}
		})
	}
}

// startWithTwoCopies returns a store with an older object in its first directory and the replacement in
// its second, as if the removal record had been lost.
func startWithTwoCopies(t *testing.T, older, newer uint64) (*tieredFixture, Key) {
	t.Helper()
	dirs := []string{t.TempDir(), t.TempDir()}
	b := startTiered(t, osFS{}, 1, 0, dirs[0])
	for i := range 64 {
		mustPut(t, b.disk, keyOf(b.disk, i), older, 100)
	}
	b.stop()
	before := readFiles(t, dirs[0])

	b = startTiered(t, osFS{}, 2, 0, dirs...)
	var key Key
	for i := range 64 {
		key = keyOf(b.disk, i)
		if mustPut(t, b.disk, key, newer, 100); b.disk.volumes[1].index.get(fingerprintOf(key.Hash)) != 0 {
			break
		}
	}
	b.stop()
	return startTiered(t, osFS{}, 3, 0, writeFiles(t, before), dirs[1]), key
}

// The new header of a revalidation must not revive a replaced body, which a purge may match.
func TestFreshenDoesNotReviveReplacedCopy(t *testing.T) {
	const older, newer = 1 << 32, 2 << 32
	for name, tc := range map[string]struct{ read, evicted, hit bool }{
		"unread":           {},
		"read":             {read: true, hit: true},
		"read and evicted": {read: true, evicted: true},
	} {
		t.Run(name, func(t *testing.T) {
			b, key := startWithTwoCopies(t, older, newer)
			if tc.read {
				wantTag(t, b.disk, key, newer)
			}
			if tc.evicted {
				b.disk.volumes[1].index.remove(fingerprintOf(key.Hash))
			}
			if err := b.Freshen(key, testMeta(newer|1, 0)); (err == nil) != tc.hit {
				t.Error("Freshen returned", err)
			}
			if tc.hit {
				wantTag(t, b.disk, key, newer|1)
			} else {
				wantNone(t, b.disk, key)
			}
		})
	}
}

// With a million objects, the list is under 3 MB. make bench reports the CPU time that it adds to a sweep and a start.
func TestSoakMillionSurvivors(t *testing.T) {
	testlevel.RequireRelease(t)
	for _, units := range []int{8, 200} { // objects of 4 and 100 KiB
		b := openTiered(t, t.TempDir()).claim(t, 1, 0)
		v, rng := b.disk.volumes[0], rand.New(rand.NewPCG(1, 1))
		v.index = newDiskIndex(2_000_000)
		var positions []uint64
		for at := positionOf(1, 1); len(positions) < 1_000_000; at += uint64(units) {
			positions = append(positions, at)
			v.segments.setNewestID(at >> unitBits)
			v.index.put(rng.Uint64(), makeSlot(at, 1, 0))
		}
		began := time.Duration(cpuTime(t))
		err := v.saveSurvivors(1, true)
		sweep := time.Duration(cpuTime(t)) - began
		_, list, readErr := listSegments(osFS{}, b.dir, v.format)
		allowed := 0
		for part := (survivorList{}); allowed < len(positions); allowed++ {
			at := positions[allowed]
			if allowed == 0 || at>>unitBits != positions[allowed-1]>>unitBits {
				part = list.forSegment(at >> unitBits)
			}
			if !part.allows(at) || part.allows(at+1) { // startup also does two searches per record
				t.Fatalf("position %d is missing, or the next one is listed", at)
			}
		}
		start := time.Duration(cpuTime(t)) - began - sweep
		size := len(readFiles(t, b.dir)[survivorListFileName])
		t.Logf("%d units: %d bytes; CPU: %v in a sweep, %v in a start", units, size, sweep, start)
		if err := errors.Join(err, readErr, b.Close()); err != nil || size >= 3e6 {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
}

func TestCrashBeforeASegmentHeaderIsNoDamage(t *testing.T) {
	for name, tc := range map[string]struct {
		content []byte
		lost    int64
	}{"empty": {nil, 0}, "cut off": {[]byte(segmentMagic), 0}, "blank": {make([]byte, 8192), 0}, "garbled": {slices.Repeat([]byte{1}, 8192), 1}} {
		t.Run(name, func(t *testing.T) {
			b := startTiered(t, osFS{}, 1, 0, t.TempDir())
			fillDisk(t, b.disk, 0, 60, 10_000)
			b.stop()
			if err := os.WriteFile(filepath.Join(b.dir, segmentName(b.disk.volumes[0].segments.newestID()+1)), tc.content, 0o600); err != nil {
				t.Fatal(err)
			}
			if s := startTiered(t, osFS{}, 2, 0, b.dir).Stats().Disk.Directories[0]; s.SegmentsLost != tc.lost || s.Objects != 60 {
				t.Errorf("%d segments lost and %d objects, want %d and 60", s.SegmentsLost, s.Objects, tc.lost)
			}
		})
	}
}

// The index stores only the low bits of a segment's ID.
func TestSegmentIDsWrapInTheIndex(t *testing.T) {
	const objects = 200
	b := startTiered(t, osFS{}, 1, 0, t.TempDir())
	v := b.disk.volumes[0]
	v.mu.Lock()
	v.segments.setNewestID(idMask - 2)
	v.mu.Unlock()
	fillDisk(t, b.disk, 0, objects, 10_000)
	if newest := v.segments.newestID(); newest <= idMask+1 {
		t.Fatalf("the newest segment is %d, want one beyond %d", newest, idMask+1)
	}
	for boot := uint64(2); boot <= 3; boot++ {
		for i := range objects {
			wantTag(t, b.disk, keyOf(b.disk, i), uint64(i+1)<<32)
		}
		b.stop()
		b = startTiered(t, osFS{}, boot, 0, b.dir)
	}
}
