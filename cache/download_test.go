package cache

import (
	"bytes"
	"net/http"
	"sync"
	"testing"
	"testing/synctest"

	"edgecdn/cache/purged"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

// storedSlices returns a function that counts the stored slices of the version of /video that is stored now.
func (b *fixture) storedSlices() func() int {
	fd := b.cache.objects.find(b.request("GET", "/video"))
	defer fd.close()
	var keys []string
	for number := int64(0); number*sliceBytes < fd.resp.Size(); number++ {
		keys = append(keys, sliceKey(fd.key, fd.resp, number))
	}
	return func() (count int) {
		for _, key := range keys {
			if b.tiered.Has(b.cache.objects.key(key)) {
				count++
			}
		}
		return count
	}
}

// pausedDownload requests /video, and reads nothing until finish is called.
func (b *fixture) pausedDownload(fields ...message.Field) (finish func() *recorder) {
	resume := make(chan struct{})
	w := &recorder{header: http.Header{}, beforeWrite: func() { <-resume }}
	var running sync.WaitGroup
	running.Go(func() { b.serve(b.t.Context(), w, b.request("GET", "/video", fields...)) })
	synctest.Wait()
	return func() *recorder {
		close(resume)
		running.Wait()
		return w
	}
}

func TestPurgeEndsNoDownload(t *testing.T) {
	for _, p := range []purged.Purge{
		{Kind: purged.URL, Host: "a.test", Name: "/video"}, {Kind: purged.Prefix, Host: "a.test", Name: "/"},
		{Kind: purged.Host, Host: "a.test"}, {Kind: purged.Everything},
	} {
		t.Run(p.Kind.String(), func(t *testing.T) {
			withAndWithoutDisk(t, func(t *testing.T, disk bool) {
				b, old := newRangeFixture(t, 4*sliceBytes, disk)
				b.getRange("bytes=0-9")
				b.get("/video", "")
				countOld := b.storedSlices()
				downloads := []func() *recorder{
					b.pausedDownload(), b.pausedDownload(message.Field{"cache-control", "no-store"}),
				}
				next := &rangeOrigin{size: old.size, etag: `"2"`, seed: 1}
				b.setOrigin(next.respond)
				b.purge(p)
				b.sleep(timeForSweep)
				if w := b.getRange("bytes=1-9"); !bytes.Equal(w.body.Bytes(), next.bytes(1, 9)) {
					t.Error("a new request did not get the new version")
				}
				countNext := b.storedSlices()
				for i, finish := range downloads {
					if w := finish(); w.aborted || !bytes.Equal(w.body.Bytes(), old.bytes(0, old.size)) {
						t.Errorf("download %d: got %d bytes, aborted: %v; want the old version", i, w.body.Len(), w.aborted)
					}
					b.sleep(timeForSweep)
				}
				if countOld() != 0 || countNext() != 1 {
					t.Errorf("%d old and %d new slices are stored, want 0 and 1", countOld(), countNext())
				}
			})
		})
	}
}

// The second client lags behind the first, which reads the rest of the old version from the open response.
func TestPurgeEndsNoDownloadOfAFileThatIsBeingFetched(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, old := newRangeFixture(t, 5*sliceBytes, disk)
		b.getRange("bytes=0-9")
		downloads := []func() *recorder{b.pausedDownload(), b.pausedDownload()}
		count := b.storedSlices()
		b.setOrigin((&rangeOrigin{size: old.size, etag: `"2"`, seed: 1}).respond)
		b.purge(purged.Purge{Kind: purged.Everything})
		for i, finish := range downloads {
			b.sleep(timeForSweep)
			if w := finish(); w.aborted || !bytes.Equal(w.body.Bytes(), old.bytes(0, old.size)) {
				t.Errorf("download %d: got %d bytes, aborted: %v; want the old version", i, w.body.Len(), w.aborted)
			}
		}
		b.sleep(timeForSweep)
		if count() != 0 {
			t.Errorf("%d purged slices are left", count())
		}
	})
}

func TestDownloadWithNoStoreOutlastsAnEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 3*sliceBytes, false)
		b.getRange("bytes=0-9")
		b.get("/video", "")
		finish := b.pausedDownload(message.Field{"cache-control", "no-store"})
		fd := b.cache.objects.find(b.request("GET", "/video"))
		b.cache.objects.remove(fd.primaryKey, sliceKey(fd.key, fd.resp, 2), nil)
		fd.close()
		if w := finish(); w.aborted || !bytes.Equal(w.body.Bytes(), o.bytes(0, o.size)) {
			t.Errorf("got %d bytes, aborted: %v; want the whole file", w.body.Len(), w.aborted)
		}
	})
}

func TestFirstRangeDoesNotSliceASmallFile(t *testing.T) {
	for value, wantRequests := range map[string]int{"bytes=0-1": 2, "bytes=1500000-": 2, "bytes=1-": 1} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, true)
			o := &rangeOrigin{size: 3 * sliceBytes, etag: `"1"`}
			b.setOrigin(o.respond)
			offset, length, _ := parseRange(value, o.size)
			if w := b.getRange(value); !bytes.Equal(w.body.Bytes(), o.bytes(offset, length)) {
				t.Errorf("%s: got %d bytes, want the range", value, w.body.Len())
			}
			if w := b.get("/video", ""); !bytes.Equal(w.body.Bytes(), o.bytes(0, o.size)) {
				t.Errorf("%s: then got %d bytes, want the whole file", value, w.body.Len())
			}
			b.wantOriginRequests(wantRequests)
			if b.cache.stats.Sliced.Load() != 0 {
				t.Errorf("%s: the file is sliced", value)
			}
		})
	}
}

func TestSmallFileIsSlicedIfItsOriginServesOnlyRanges(t *testing.T) {
	for _, c := range []struct {
		assumedRange string
		status       int
	}{{"bytes=0-", 206}, {"bytes=0-999", 206}, {"bytes=0-9", 400}, {"bytes=9999999-", 416}} {
		synctest.Test(t, func(t *testing.T) {
			b := newFixture(t, route.Host{}, true)
			o := &rangeOrigin{size: 3 * sliceBytes, etag: `"1"`}
			b.setOrigin(func(r *http.Request) (*http.Response, error) {
				if r.Header.Get("Range") != "" {
					return o.respond(r)
				}
				r.Header.Set("Range", c.assumedRange)
				resp, err := o.respond(r)
				resp.StatusCode = c.status
				return resp, err
			})
			for range 5 {
				if w := b.getRange("bytes=1500000-1500009"); !bytes.Equal(w.body.Bytes(), o.bytes(1500000, 10)) {
					t.Errorf("%v: got %q, want the range", c, w.body.Bytes())
				}
				synctest.Wait()
			}
			b.wantOriginRequests(4) // the range, the whole body, the first slice and the range's slice
		})
	}
}

func TestRushOfRangesSharesTheFetchOfASmallFile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, true)
		o := &rangeOrigin{size: 3 * sliceBytes, etag: `"1"`}
		headers := make(chan struct{})
		b.setOrigin(func(r *http.Request) (*http.Response, error) {
			<-headers
			return o.respond(r)
		})
		var clients sync.WaitGroup
		for range 20 {
			clients.Go(func() {
				w := b.do(t.Context(), b.request("GET", "/video", message.Field{"range", "bytes=10-19"}))
				if !bytes.Equal(w.body.Bytes(), o.bytes(10, 10)) {
					t.Errorf("got %q, want the range", w.body.Bytes())
				}
			})
		}
		synctest.Wait()
		close(headers)
		clients.Wait()
		synctest.Wait()
		b.wantOriginRequests(2)
	})
}

func TestRequestUsesALargeBodyThatWasStoredDuringItsLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var duringRead func()
		b := newFixture(t, route.Host{}, true, func(s Store) Store { return slowReadStore{s, &duringRead} })
		o := &rangeOrigin{size: 3 * sliceBytes, etag: `"1"`}
		b.setOrigin(o.respond)
		duringRead = func() {
			b.get("/video", "")
			synctest.Wait()
		}
		if w := b.get("/video", ""); !bytes.Equal(w.body.Bytes(), o.bytes(0, o.size)) {
			t.Errorf("got %d bytes, want the whole file", w.body.Len())
		}
		b.wantOriginRequests(1)
	})
}
