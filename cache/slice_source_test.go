package cache

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cache/purged"
	"edgecdn/request/message"
)

// pausedClient is a client that pauses after the first bytes of a range.
type pausedClient struct {
	*recorder
	firstSlice, endSlice int64
	resume               chan struct{}
	cancel               context.CancelFunc
}

// startPausedClient starts a pausedClient for the slices in [first, end).
func (b *fixture) startPausedClient(first, end int64) *pausedClient {
	ctx, cancel := context.WithCancel(context.Background())
	v := &pausedClient{&recorder{header: http.Header{}, clientCtx: ctx}, first * sliceBytes, end * sliceBytes, make(chan struct{}), cancel}
	v.beforeWrite = func() { <-v.resume }
	go b.serve(ctx, v.recorder, b.request("GET", "/video", message.Field{"range", fmt.Sprintf("bytes=%d-%d", v.firstSlice, v.endSlice-1)}))
	synctest.Wait()
	return v
}

func (v *pausedClient) finish(t *testing.T, want *rangeOrigin) {
	t.Helper()
	close(v.resume)
	synctest.Wait()
	if v.aborted || !bytes.Equal(v.body.Bytes(), want.bytes(v.firstSlice, v.endSlice-v.firstSlice)) {
		t.Errorf("viewer at %d: %d bytes, aborted %v", v.firstSlice, v.body.Len(), v.aborted)
	}
}

func (v *pausedClient) disconnect() {
	v.cancel()
	close(v.resume)
	synctest.Wait()
}

// expectSlices checks the requests at the origin, written as "first-last" slice numbers.
func (o *rangeOrigin) expectSlices(t *testing.T, want string) {
	t.Helper()
	var got []string
	for _, value := range o.requestedRanges {
		off, n, _ := parseRange(value, o.size)
		got = append(got, fmt.Sprintf("%d-%d", off/sliceBytes, (off+n-1)/sliceBytes))
	}
	if strings.Join(got, " ") != want {
		t.Errorf("requested slices %v, want %s", got, want)
	}
}

func TestEachClientHasItsOwnSliceSource(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 100<<20, disk)
		staying, second, leaving := b.startPausedClient(0, 100), b.startPausedClient(60, 66), b.startPausedClient(80, 100)
		time.Sleep(sourceIdleTimeout / 2)
		second.finish(t, o)
		leaving.disconnect()
		if n := b.origin.bodies.openCount.Load(); n != 1 {
			t.Errorf("%d responses are open for one viewer", n)
		}
		time.Sleep(sourceIdleTimeout/2 + sourceUnusedTimeout)
		if n := b.origin.bodies.openCount.Load(); n != 0 {
			t.Errorf("%d responses are open after the idle timeout", n)
		}
		staying.disconnect()
		o.expectSlices(t, "0-99 60-65 80-99")
	})
}

func TestSliceSourceWaitsForSlowerClient(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 10<<20, disk)
		slow := b.startPausedClient(0, 10)
		b.startPausedClient(0, 8).finish(t, o)
		time.Sleep(sourceIdleTimeout / 2)
		slow.finish(t, o)
		o.expectSlices(t, "0-9")
	})
}

func TestSlicesAreFetchedSinglyAtTheLimitOfSources(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		o := &rangeOrigin{size: 100 << 20, etag: `"v1"`}
		b.origin.handlers[""], b.cache.sliceSources.limit = o.respond, 1
		first := b.startPausedClient(0, 100)
		b.startPausedClient(60, 63).finish(t, o)
		first.disconnect()
		b.startPausedClient(70, 73).finish(t, o)
		o.expectSlices(t, "0-99 60-60 61-61 62-62 70-72")
		if n := b.cache.stats.SourcesRefused.Load(); n != 2 {
			t.Errorf("%d refusals are counted", n)
		}
	})
	for memory, want := range map[int64]int{128 << 20: 32, 4 << 30: 256, 1 << 40: 4096} {
		if got := sourceLimit(memory); got != want {
			t.Errorf("%d sources for %d bytes, want %d", got, memory, want)
		}
	}
}

// A download continues through a purge without fetching anything twice. Later clients get none of its
// slices.
func TestPurgeDuringADownload(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 8<<20, disk)
		before := b.startPausedClient(1, 8)
		if _, err := b.cache.Purges().Purge([]purged.Purge{{Kind: purged.Everything, At: time.Now()}}); err != nil {
			t.Fatal(err)
		}
		o.etag, o.seed = `"v2"`, 0x55
		after := b.startPausedClient(3, 8)
		before.beforeWrite = func() { <-before.resume; time.Sleep(time.Millisecond) } // lets the prefetch finish first
		close(before.resume)
		synctest.Sleep(time.Minute / 2)
		if old := new(rangeOrigin); before.aborted || !bytes.Equal(before.body.Bytes(), old.bytes(1<<20, 7<<20)) {
			t.Errorf("%d bytes, aborted %v", before.body.Len(), before.aborted)
		}
		after.finish(t, o)
		o.expectSlices(t, "1-7 3-7")
	})
}

func TestVersionChangeAfterSourceErrorDropsManifest(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 8<<20, disk)
		var requests atomic.Int64
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			resp, err := o.respond(r)
			if requests.Add(1) == 1 {
				broken := readerFunc(func([]byte) (int, error) { return 0, errors.New("reset") })
				resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 3<<20), broken))
			}
			return resp, err
		}
		v := b.startPausedClient(1, 8)
		o.etag, o.seed = `"v2"`, 0x55
		close(v.resume)
		synctest.Sleep(time.Second)
		if old := new(rangeOrigin); !v.aborted || !bytes.Equal(v.body.Bytes(), old.bytes(1<<20, 3<<20)) {
			t.Errorf("%d bytes, aborted %v", v.body.Len(), v.aborted)
		}
		b.startPausedClient(1, 2).finish(t, o)
	})
}

func TestSliceSourceIsNotSharedAcrossPeerLevels(t *testing.T) {
	o := sliceSourcePool{limit: 1}
	defer o.close()
	s := &sliceSource{salt: "a", body: http.NoBody, cancel: func() {}, endOffset: 9 << 20, level: message.LevelSite}
	o.add(s)
	if o.nearest("a", 1, levelOrigin) != nil || o.nearest("a", 1, message.LevelShield) != nil || o.nearest("a", 1, message.LevelSite) != s {
		t.Error("only a fill that fetches from the site's owner may wait for it")
	}
}

// If a source goes idle before it reaches the slices that fills are waiting for, those fills do not
// wait for its idle timeout.
func TestFillsDoNotWaitForIdleSource(t *testing.T) {
	for _, numbers := range [][]int64{{2, 3, 4}, {4, 3, 2}, {3, 2, 4}} {
		synctest.Test(t, func(t *testing.T) {
			o := sliceSourcePool{limit: 1}
			defer o.close()
			s := &sliceSource{salt: "a", body: http.NoBody, cancel: func() {}, endOffset: 9 << 20}
			o.add(s)
			taken := make(chan *sliceSource, len(numbers))
			for _, number := range numbers {
				go func() { taken <- o.take(t.Context(), "a", number, levelOrigin) }()
				synctest.Wait()
			}
			if len(taken) > 0 {
				t.Error(numbers, "must wait for the busy source")
			}
			o.release(s, 1)
			if synctest.Wait(); len(taken) < len(numbers) {
				t.Error(numbers, len(numbers)-len(taken), "still wait")
			}
		})
	}
}
