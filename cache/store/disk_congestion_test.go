package store

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowDown empties the page cache, and makes the disk serve one read at a time.
func (f *faultFS) slowDown(readTime time.Duration) {
	device := make(chan struct{}, 1)
	f.pageCacheEmpty.Store(true)
	f.inject(func(op, _ string) error {
		if op == "read" {
			device <- struct{}{}
			time.Sleep(readTime)
			<-device
		}
		return nil
	})
}

// lookUpSteadily begins n lookups, one in each interval. It counts the hits, and the lookups that take over a second.
func lookUpSteadily(b *tieredFixture, n int, interval time.Duration) (hits, slow int64) {
	var hitCount, slowCount atomic.Int64
	var all sync.WaitGroup
	for i := range n {
		all.Go(func() {
			began := time.Now()
			if s, err := b.disk.Open(b.Hasher().Key(fmt.Sprint(i))); err == nil {
				s.Close()
				hitCount.Add(1)
			}
			if time.Since(began) > time.Second {
				slowCount.Add(1)
			}
		})
		time.Sleep(interval)
	}
	all.Wait()
	return hitCount.Load(), slowCount.Load()
}

// The disk can serve half of the lookups. Most are then answered quickly, and the disk still supplies hits.
func TestOverloadedDiskKeepsItsQueueShort(t *testing.T) {
	const lookups, interval = 600, 100 * time.Millisecond
	for _, tt := range []struct {
		name               string
		cachedHeads, reads int
	}{
		{"heads on disk", 0, 3},
		{"heads in memory", lookups, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, fs := openDiskOnFaultFS(t, lookups, 10)
				cacheHeads(t, b, tt.cachedHeads)
				fs.slowDown(2 * interval / time.Duration(tt.reads))
				hits, slow := lookUpSteadily(b, lookups, interval)
				t.Logf("%d hits, %d slow", hits, slow)
				if slow > lookups/2 || hits < lookups/4 {
					t.Errorf("%d of %d lookups were slow and %d hits, want at most half and at least a quarter", slow, lookups, hits)
				}
				if counted := b.Stats().Disk.Directories[0].ReadTimeouts; counted != lookups-hits {
					t.Errorf("%d timeouts are counted, want one for each of the %d misses", counted, lookups-hits)
				}
				time.Sleep(time.Minute) // lets the abandoned reads end
			})
		})
	}
}

func TestBurstsOnSlowDiskStayHits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const images, readTime, pageInterval = 20, 40 * time.Millisecond, 3 * time.Second
		b, fs := openDiskOnFaultFS(t, images, 10)
		loadPage := func() int64 {
			next := time.After(pageInterval)
			hits, _ := lookUpSteadily(b, images, readTime)
			<-next
			return hits
		}
		fs.slowDown(readTime)
		if hits := loadPage(); hits != images {
			t.Errorf("%d hits before any timeout, want %d", hits, images)
		}

		_, resume := fs.stall()
		lookUpSteadily(b, 1, 0)
		resume()
		stalledAt := time.Now()
		fs.slowDown(readTime)
		for time.Since(stalledAt) < congestionDuration {
			if hits := loadPage(); hits == 0 || hits == images {
				t.Errorf("%d hits soon after a timeout, want some of %d", hits, images)
			}
		}
		if hits := loadPage(); hits != images {
			t.Errorf("%d hits after %v of refusals, want %d", hits, congestionDuration, images)
		}
	})
}

func TestCongestedDiskUsesOnlyWhatIsInMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 2, 10)
		withCachedHead, cold := b.Hasher().Key("0"), b.Hasher().Key("1")
		cacheHeads(t, b, 1)
		_, resume := fs.stall()
		defer resume()
		lookUpSteadily(b, 1, 0)
		fs.inject(nil) // only the first read stays blocked

		if found, unreadable := b.Peek(cold); len(found) > 0 || !unreadable {
			t.Fatalf("Peek found %d objects, unreadable: %t; want a refusal", len(found), unreadable)
		}
		if _, unreadable := b.Peek(b.Hasher().Key("absent")); unreadable {
			t.Error("Peek calls an absent object unreadable")
		}
		found, _ := b.Peek(withCachedHead) // a withdrawal must find the response that was served
		if len(found) == 0 {
			t.Fatal("Peek refused a cached head, want it found")
		}
		found[0].Close()
		wantNone(t, b.disk, withCachedHead)

		fs.pageCacheEmpty.Store(false)
		wantTag(t, b.disk, cold, 2<<32)
	})
}
