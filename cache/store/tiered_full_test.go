package store

import (
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
)

const smallDiskBytes = 16 * unit.MiB

// startSmallStore runs a store whose memory tier is larger than its disk.
func startSmallStore(t *testing.T) *tieredFixture {
	disk := []DiskConfig{{Path: t.TempDir(), Bytes: 64 * unit.MiB}}
	s, err := Open(Config{Memory: MemoryConfig{Bytes: 64 * unit.MiB}, Disk: disk}, nil)
	mustSucceed(t, err)
	s.disk.volumes[0].apply(DiskConfig{Bytes: smallDiskBytes}) // less than a configuration may have
	return (&tieredFixture{Tiered: s}).start(t)
}

func (b *tieredFixture) isOnDisk(text string) bool {
	return b.disk.volumes[0].index.get(fingerprintOf(b.Hasher().Key(text).Hash)) != 0
}

func TestFirstRequestHasItsOwnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startSmallStore(t)
		b.Age()
		if err := b.put(t, "large", BodyMax+1, Meta{}); !errors.Is(err, ErrFirstRequest) || !errors.Is(err, ErrFull) {
			t.Errorf("first request: got %v, want ErrFirstRequest", err)
		}
		mustSucceed(t, b.put(t, "large", BodyMax+1, Meta{}))
		if _, err := b.Create(b.Hasher().Key("huge"), Meta{Length: 1 << 30}); err != ErrFull {
			t.Errorf("a body that can never be stored: got %v, want ErrFull", err)
		}
	})
}

// Memory serves some objects all the time, while the disk is rewritten several times.
func TestPopularObjectsKeepTheirCopies(t *testing.T) {
	const size = 100_000
	for _, tt := range []struct {
		name                 string
		objects, hitsPerStep int
		keptMin, keptMax     int
	}{
		{"popular", 5, 1, 5, 5},
		{"idle", 5, 0, 0, 0},
		{"too many", 60, 1, 10, 30}, // an eighth of the disk holds about 20
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := startSmallStore(t)
				requestAll := func(times int) {
					for i := range tt.objects * times {
						b.has(fmt.Sprint(i % tt.objects))
						synctest.Wait()
					}
				}
				for i := range tt.objects {
					mustSucceed(t, b.put(t, fmt.Sprint(i), size, Meta{}))
				}
				requestAll(128) // the next hit that memory reports at once is far off
				for step := range 4 * int(smallDiskBytes) / BodyMax {
					mustSucceed(t, b.put(t, fmt.Sprint("other ", step), BodyMax+1, Meta{Wanted: true}))
					time.Sleep(time.Second)
					requestAll(tt.hitsPerStep)
				}
				kept := 0
				for i := range tt.objects {
					if b.isOnDisk(fmt.Sprint(i)) {
						kept++
					}
				}
				if kept < tt.keptMin || kept > tt.keptMax {
					t.Errorf("%d objects are on disk, want %d to %d", kept, tt.keptMin, tt.keptMax)
				}
			})
		})
	}
}

func TestAwaitCopies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := openTiered(t, t.TempDir()) // nothing is copied until it starts
		wantWait := func(what string, want time.Duration) {
			began := time.Now()
			b.AwaitCopies(t.Context())
			if time.Since(began) != want {
				t.Errorf("%s: waited for %v, want %v", what, time.Since(began), want)
			}
		}
		b.Age()
		mustSucceed(t, b.put(t, "refused", 100, Meta{}))
		wantWait("a refused copy", 0)
		mustSucceed(t, b.put(t, "wanted", 100, Meta{Wanted: true}))
		wantWait("a stalled disk", fillSpaceTimeout)
		b.start(t)
		wantWait("a working disk", 0)
		stats := b.Stats()
		if !b.isOnDisk("wanted") || stats.CopyTimeouts != 1 || stats.CopiesPending != 0 {
			t.Errorf("on disk: %v, with %d timeouts and %d pending copies, want true, 1 and 0",
				b.isOnDisk("wanted"), stats.CopyTimeouts, stats.CopiesPending)
		}
	})
}
