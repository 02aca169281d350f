package cache

// Images in a PoP, on a full disk, and beside failures.

import (
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/store"
)

// evictMemory lets the copies to disk end, and then empties the memory. The disk counts as full afterwards.
func (b imageFixture) evictMemory() {
	time.Sleep(time.Second)
	b.cache.objects.store.(*store.Tiered).Age()
}

func TestPeersImageKeepsItsCopies(t *testing.T) {
	for _, vary := range []string{"", "Origin"} {
		synctest.Test(t, func(t *testing.T) {
			b := newImageFixture(t, hostWithImages(usualImages), true)
			b.offer("v1", "Vary", vary)
			b.cache.SetPeers(relayingOwner{b.origin})
			for range 2 {
				b.send("/narrow.jpg?w=320", acceptsWebP)
				b.send("/whole.jpg", acceptsWebP)
				b.send("/download.jpg")
			}
			b.evictMemory()
			b.want("img-webp-320-q80 of v1", "/narrow.jpg?w=320", acceptsWebP)
			b.want("img-webp-0-q80 of v1", "/whole.jpg", acceptsWebP)
			b.wantCounts(3, 2)
			b.want("v1", "/download.jpg") // only its owner has it on disk
			b.wantCounts(4, 2)
		})
	}
}

func TestAnotherWidthIsNoSecondRequest(t *testing.T) {
	// Each request for a large original is a fetch. A small one has hits in memory, and needs as many as it has URLs.
	for size, repeats := range map[int]int{2000: 9, largeFileBytes: 2} {
		synctest.Test(t, func(t *testing.T) {
			b := newImageFixture(t, hostWithImages(usualImages), true)
			b.offer("v1\n"+strings.Repeat("x", size), "ETag", `"v1"`)
			b.evictMemory()
			for _, width := range []int{0, 320, 640, 1080, 1920} {
				b.send(fmt.Sprint("/crawled.jpg?w=", width), acceptsWebP)
			}
			for range repeats {
				b.send("/popular.jpg?w=320", acceptsWebP)
			}
			b.evictMemory()
			for target, want := range map[string]bool{"/crawled.jpg": false, "/popular.jpg": true} {
				status := b.send(target).sentHeader.Get("Cache-Status")
				if strings.Contains(status, "hit") != want {
					t.Errorf("%s of %d bytes: got %q, want it on disk: %t", target, size, status, want)
				}
			}
		})
	}
}

func TestConversionThatAPurgeOvertakesHasNotFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newImageFixture(t, hostWithImages(usualImages), false)
		b.err = store.ErrNotFound
		b.want("v1", "/a.jpg?w=320", acceptsWebP)
		b.wantCounts(1, 1)
		if failed := b.cache.ImageStats().Failed.Load(); failed != 0 {
			t.Error(failed, "conversions have failed, want none")
		}
	})
}

func TestFailedConversionsAreLoggedAtALimitedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		b := newImageFixture(t, hostWithImages(usualImages), false)
		b.cache.copies.log = slog.New(slog.NewTextHandler(&log, nil))
		b.err = errors.New("killed")
		for i := range 15 {
			b.want("v1", fmt.Sprintf("/%d.jpg?w=320&v=secret", i), acceptsWebP)
			time.Sleep(time.Second)
		}
		const last = `/10.jpg copy="WebP, 320 wide" err=killed` + "\n"
		if got := log.String(); strings.Count(got, "WARN") != 2 || !strings.HasSuffix(got, last) {
			t.Errorf("got:\n%swant two warnings, with %q at the end", got, last)
		}
	})
}
