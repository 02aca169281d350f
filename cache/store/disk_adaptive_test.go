package store

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/testseed"
	"edgecdn/internal/unit"
)

// The simulated disks sample the keys of a disk that holds many more objects than they do.
func TestSimulatedDisksOnASample(t *testing.T) {
	const objects = 20_000 // on the disk
	random := testseed.Rand(t)
	var a adaptiveAdmission
	// newObjects fills the disk twice. One object in every gets another request a tenth of the disk later. It returns
	// the share of the disk that first requests would have replaced.
	newObjects := func(every int, again requestKind) (admitted float64) {
		keys := make([]Hash, 2*objects)
		for i := range keys {
			keys[i] = Hash{random.Uint64(), random.Uint64()}
			a.count(keys[i], 1.0/objects, firstRequest)
			if a.firstRequestsPay.Load() {
				admitted += 1.0 / objects
			}
			if i >= objects/10 && i%every == 0 {
				a.count(keys[i-objects/10], 1.0/objects, again)
			}
		}
		return admitted
	}
	if got := newObjects(1, memoryHit); got > 0 {
		t.Errorf("memory serves the second requests: first ones replace %.2f of the disk, want nothing", got)
	}
	if got := newObjects(12, repeatedRequest); got > 0 {
		t.Errorf("few objects return: first requests replace %.2f of the disk, want nothing", got)
	}
	if got := newObjects(1, repeatedRequest); got < 1.8 {
		t.Errorf("all objects return: first requests replace %.2f of the disk, want nearly 2", got)
	}
	if got := newObjects(10*objects, repeatedRequest); got < 0.1 || got > 0.15 {
		t.Errorf("no object returns: first requests replace %.2f of the disk, want an eighth", got)
	}
	if len(a.evictions) > simulatedKeysMax {
		t.Errorf("%d keys are remembered, want at most %d", len(a.evictions), simulatedKeysMax)
	}
}

// A fullDisk has no memory tier. It holds about fullDiskObjects objects of fullDiskObjectBytes.
type fullDisk struct {
	*runningStore
	t       *testing.T
	configs []DiskConfig
	nextKey int
}

const fullDiskObjects, fullDiskObjectBytes = 200, 16_000

// withFullDisk runs test in simulated time, on a disk that is full of the objects from number 0 on.
func withFullDisk(t *testing.T, test func(*fullDisk)) {
	synctest.Test(t, func(t *testing.T) {
		d := &fullDisk{t: t, configs: configsOf(4*unit.MiB, t.TempDir())}
		d.start()
		defer func() { d.stop(t) }()
		for d.hasRoom(d.volumes[0]) {
			d.request(d.newKey())
		}
		d.wantFirstRequestsStored("a full disk", false)
		test(d)
	})
}

func (d *fullDisk) start() {
	tune := smallTuning(osFS{})
	tune.segmentBytes = 256 << 10
	d.runningStore = startDisk(d.t, d.configs, tune)
}

func (d *fullDisk) newKey() int {
	d.nextKey++
	return d.nextKey - 1
}

// request does what a cache would, and reports whether it was a hit.
func (d *fullDisk) request(n int) bool {
	key := keyOf(d.Disk, n)
	if s, err := d.Open(key); err == nil {
		s.Close()
		return true
	}
	if d.Admits(key, testMeta(1, fullDiskObjectBytes)) {
		mustPut(d.t, d.Disk, key, uint64(n)<<32, fullDiskObjectBytes)
		synctest.Wait()
	}
	return false
}

// fade fills the disk once with objects that are requested twice, and returns the share of second requests that hit.
func (d *fullDisk) fade() float64 {
	const lag = 20
	hits := 0
	for i := range fullDiskObjects + lag {
		n := d.newKey()
		d.request(n)
		if i >= lag && d.request(n-lag) {
			hits++
		}
	}
	return float64(hits) / fullDiskObjects
}

// crawl offers objects that nobody requests again, and returns the number of those admitted.
func (d *fullDisk) crawl(objects int, keyBytes int, length int64) (admitted int) {
	for range objects {
		key := d.Hasher().Key(fmt.Sprint(d.newKey(), strings.Repeat("x", keyBytes)))
		if d.Admits(key, Meta{Length: length}) {
			admitted++
		}
	}
	return admitted
}

func (d *fullDisk) wantFirstRequestsStored(when string, want bool) {
	d.t.Helper()
	gauge := d.Stats().Directories[0].AdmitsFirstRequests
	admitted := d.crawl(1, 0, fullDiskObjectBytes) == 1
	if admitted != want || (gauge == 1) != want {
		d.t.Errorf("%s: first request admitted: %v, with the gauge at %d; want %v", when, admitted, gauge, want)
	}
}

func TestFullDiskFollowsItsTraffic(t *testing.T) {
	withFullDisk(t, func(d *fullDisk) {
		if got := d.fade(); got < 0.8 {
			d.t.Errorf("fading traffic: %.0f %% of second requests hit, want at least 80", 100*got)
		}
		d.wantFirstRequestsStored("fading traffic", true)

		// Half of the requests are for popular objects that fill most of the disk, and half for unique ones.
		random := rand.New(rand.NewPCG(1, 1))
		const popular, rounds = fullDiskObjects * 3 / 4, 6 * fullDiskObjects
		steady := func() (hits int) {
			for range rounds {
				d.request(d.newKey())
				if d.request(-1 - random.IntN(popular)) {
					hits++
				}
			}
			return hits
		}
		steady()
		before := d.Stats().Directories[0].Stored
		hits := steady()
		if stored := d.Stats().Directories[0].Stored - before; hits < rounds*9/10 || stored > rounds/10 {
			d.t.Errorf("steady traffic: %d hits and %d writes for %d popular requests, want 90 %% and at most 10 %%",
				hits, stored, rounds)
		}
		d.wantFirstRequestsStored("steady traffic", false)
	})
}

func TestCrawlerReplacesLittleOfAFullDisk(t *testing.T) {
	const objects = 2 * fullDiskObjects
	for name, tt := range map[string]struct {
		keyBytes    int
		length      int64
		admittedMax int
	}{
		"bodies":           {0, fullDiskObjectBytes, fullDiskObjects / 5},
		"long URLs":        {fullDiskObjectBytes, 0, fullDiskObjects / 5},
		"no length stated": {0, -1, 1}, // the filters may mistake a key
	} {
		t.Run(name, func(t *testing.T) {
			withFullDisk(t, func(d *fullDisk) {
				d.fade()
				d.wantFirstRequestsStored("fading traffic", true)
				if got := d.crawl(objects, tt.keyBytes, tt.length); got > tt.admittedMax {
					d.t.Errorf("%d of %d objects are admitted, want at most %d", got, objects, tt.admittedMax)
				}
			})
		})
	}
}

// A restart forgets all hits, which says nothing about the objects. Only their removal makes their space free.
func TestFullDiskStoresFirstRequestsAfterAPurgeButNotAfterARestart(t *testing.T) {
	withFullDisk(t, func(d *fullDisk) {
		d.stop(d.t)
		d.start()
		for d.hasRoom(d.volumes[0]) {
			d.request(d.newKey())
		}
		for range 3 {
			d.wantFirstRequestsStored("after a restart", false)
			synctest.Sleep(maintenanceInterval)
		}
		for n := range d.nextKey {
			mustSucceed(d.t, d.Remove(keyOf(d.Disk, n)))
		}
		d.crawl(1, 0, fullDiskObjectBytes) // a refusal makes the disk check its oldest segment
		time.Sleep(maintenanceInterval)
		d.wantFirstRequestsStored("after a purge of everything", true)
		for range 2 * fullDiskObjects {
			d.request(d.newKey())
		}
		time.Sleep(maintenanceInterval)
		d.wantFirstRequestsStored("when the disk has filled again", false)
	})
}

// Each revalidation writes a header that replaces the last one. That frees no space of the bodies around it.
func TestRevalidationsDoNotLookLikeAPurge(t *testing.T) {
	for name, everyBody := range map[string]bool{"one page": false, "every body": true} {
		t.Run(name, func(t *testing.T) {
			withFullDisk(t, func(d *fullDisk) {
				for range fullDiskObjects * 3 / 2 {
					n := d.newKey()
					mustPut(d.t, d.Disk, keyOf(d.Disk, n), 1, fullDiskObjectBytes)
					if !everyBody {
						n -= n % 20
					}
					for range 15 {
						mustSucceed(d.t, d.Freshen(keyOf(d.Disk, n), testMeta(1, fullDiskObjectBytes)))
					}
					synctest.Wait()
				}
				d.crawl(1, 0, fullDiskObjectBytes) // a refusal makes the disk check its oldest segment
				synctest.Sleep(maintenanceInterval)
				d.wantFirstRequestsStored("after revalidations", false)
			})
		})
	}
}

// The index has an entry for each 4 KiB, so small objects fill it long before the disk.
func TestCrawlerOfSmallObjectsEvictsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size, popular = 32 * unit.MiB, 20
		tune := smallTuning(osFS{})
		disk, err := openDiskWith(configsOf(size, t.TempDir()), nil, slog.New(slog.DiscardHandler), tune)
		mustSucceed(t, err)
		disk.hasher = NewHasher(1) // with some seeds, the shards of so small an index differ enough for one to overflow
		d := runDisk(disk)
		defer d.stop(t)
		for n := range popular {
			mustPut(t, d.Disk, keyOf(d.Disk, n), 1, 100_000)
		}
		for n := range 2 * int(int64(size)/tune.bytesPerEntry) {
			key := keyOf(d.Disk, popular+n)
			if d.Admits(key, testMeta(2, 200)) {
				mustPut(t, d.Disk, key, 2, 200)
			}
			synctest.Wait()
		}
		for n := range popular {
			wantTag(t, d.Disk, keyOf(d.Disk, n), 1)
		}
	})
}

func TestFirstRequestsLeaveHalfOfTheWriteRate(t *testing.T) {
	withFullDisk(t, func(d *fullDisk) {
		const rate = 100_000
		d.fade()
		time.Sleep(time.Second) // all is written
		d.volumes[0].writeLimiter.rate.Store(rate)
		key := keyOf(d.Disk, d.newKey())
		if err := d.admit(key, Meta{Length: rate * 6 / 10}); !errors.Is(err, ErrFirstRequest) {
			d.t.Errorf("a first request for most of the rate: got %v, want ErrFirstRequest", err)
		}
		d.wantFirstRequestsStored("an unused write rate", true)
		d.volumes[0].writeLimiter.take(rate / 2)
		if d.crawl(1, 0, 100) > 0 {
			d.t.Error("a first request is admitted, although others use half of the rate")
		}
		mustSucceed(d.t, d.admit(key, Meta{Length: rate * 6 / 10}))
	})
}

// Storing first requests saves nothing if memory serves the second ones, and much if they come later.
func TestOnlyRequestsThatMemoryMissesMakeFirstRequestsPay(t *testing.T) {
	for _, evicted := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			const size = 50_000
			b := startSmallStore(t)
			b.Age() // the simulated disks run on
			for i := range 5 {
				mustSucceed(t, b.put(t, fmt.Sprint(i), size, Meta{}))
				if evicted {
					b.memory.clear()
					mustSucceed(t, b.put(t, fmt.Sprint(i), size, Meta{}))
				}
				b.has(fmt.Sprint(i))
				synctest.Wait()
				b.memory.clear()
				if !b.has(fmt.Sprint(i)) {
					t.Errorf("evicted %v: object %d is not on disk after its second request", evicted, i)
				}
			}
			if got := b.disk.adaptive.firstRequestsPay.Load(); got != evicted {
				t.Errorf("evicted %v: first requests pay: %v", evicted, got)
			}
		})
	}
}

// Sendfile needs no checksums for bytes that it has verified before, but reclaim must still learn of the hit.
func TestEachDownloadIsOneHitForItsSlices(t *testing.T) {
	const size = BodyMax + 1000
	tune := smallTuning(osFS{})
	tune.segmentBytes = 16 << 20
	r := startDisk(t, configsOf(256*unit.MiB, t.TempDir()), tune)
	defer r.stop(t)
	client, server := tcpPair(t)
	go io.Copy(io.Discard, client)
	key := keyOf(r.Disk, 0)
	w, err := r.Create(key, testMeta(1, size))
	mustSucceed(t, err)
	defer w.Abort()
	_, err = w.Write(testBody(1, size))
	mustSucceed(t, err)
	s, err := w.Commit(testMeta(1, size))
	mustSucceed(t, err)
	waitUntil(t, "all is written", r.allWritten)
	for wantHits := range 3 { // the first download is the fill's own
		if wantHits > 0 {
			s, err = r.Open(key)
			mustSucceed(t, err)
		}
		for _, part := range [][2]int64{{0, 1000}, {1000, size - 1000}} {
			_, err = s.SendTo(server, part[0], part[1])
			mustSucceed(t, err)
		}
		for i, pc := range s.src.(*diskBody).pieces {
			if got := r.volumes[0].index.get(pc.fingerprint).hits(); got != wantHits {
				t.Errorf("slice %d has %d hits, want %d", i, got, wantHits)
			}
		}
		s.Close()
	}
}
