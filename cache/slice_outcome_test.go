package cache

// What the log and the counters learn about a sliced response.

import (
	"net/http"
	"slices"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/trace"
	"edgecdn/request/message"
)

// play sends a traced request for a range of /video, and returns it. The client takes pause for each write.
func (b *fixture) play(id, value string, pause time.Duration) *message.Request {
	r := b.request("GET", "/video", message.Field{"range", value})
	r.Trace = new(trace.Trace)
	r.Trace.Start(id)
	w := &recorder{header: http.Header{}, beforeWrite: func() { <-time.After(pause) }}
	b.serve(b.t.Context(), w, r)
	if w.status != http.StatusPartialContent || w.aborted {
		b.t.Errorf("%s: status %d, aborted %v, want a complete 206", value, w.status, w.aborted)
	}
	return r
}

// delayOrigin makes the origin wait before each header.
func (b *fixture) delayOrigin(o *rangeOrigin, delay time.Duration) {
	b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
		<-time.After(delay)
		return o.respond(r)
	}
}

func hasOwnFetch(r *message.Request) bool {
	fetch := r.Trace.Fetch()
	return fetch.Origin != "" && fetch.SharedWith == ""
}

func wantRecorded(t *testing.T, r *message.Request, outcome string, fetched bool) {
	t.Helper()
	if got := r.Outcome.Token(); got != outcome || hasOwnFetch(r) != fetched {
		t.Errorf("%s is recorded as %s with its own fetch: %v, want %s and %v", r.Trace.ID(), got, hasOwnFetch(r), outcome, fetched)
	}
}

func TestSlicedDownloadKeepsItsFetch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _ := newRangeFixture(t, 4*sliceBytes, false)
		wantRecorded(t, b.play("the first download", "bytes=10-", time.Millisecond), "uri-miss", true)
		synctest.Wait()
		wantRecorded(t, b.play("the second download", "bytes=10-", time.Millisecond), "hit", false)
	})
}

func TestFilmWithAStoredStartIsPartial(t *testing.T) {
	for _, c := range []struct {
		name         string
		slices       int64
		delay, pause time.Duration
	}{
		{"a quick client", 4, time.Millisecond, 0},
		{"a client that finds the second slice stored", 4, 0, time.Second},
		{"a client that needs one slice", 2, 0, time.Second},
		{"a client whose header did not wait for the origin", 4, 2 * missingSliceCheckTimeout, 3 * missingSliceCheckTimeout},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, o := newRangeFixture(t, c.slices*sliceBytes, false)
			b.getRange("bytes=0-1")
			b.delayOrigin(o, c.delay)
			wantRecorded(t, b.play(c.name, "bytes=0-", c.pause), "partial", true)
		})
	}
}

func TestViewersWhoWaitForAnothersFetchAreHits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 4*sliceBytes, false)
		b.getRange("bytes=0-1")
		b.delayOrigin(o, missingSliceCheckTimeout/2)
		var viewers sync.WaitGroup
		viewers.Go(func() { wantRecorded(t, b.play("the first viewer", "bytes=0-", time.Millisecond), "partial", true) })
		synctest.Wait()
		for i := range 3 {
			viewers.Go(func() { wantRecorded(t, b.play(strconv.Itoa(i), "bytes=0-", time.Millisecond), "hit", false) })
		}
		viewers.Wait()
	})
}

func TestAnothersFetchDoesNotReplaceARequestsOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, o := newRangeFixture(t, 4*sliceBytes, false)
		b.getRange("bytes=" + strconv.Itoa(2*sliceBytes) + "-" + strconv.Itoa(2*sliceBytes))
		b.delayOrigin(o, time.Second)
		var viewers sync.WaitGroup
		viewers.Go(func() { wantRecorded(t, b.play("the whole film", "bytes=0-", 0), "partial", true) })
		<-time.After(time.Second / 2)
		wantRecorded(t, b.play("its end", "bytes=-10", 0), "partial", true)
		viewers.Wait()
	})
}

// The runs of a film have different owners, and players often fetch its end first.
func TestHitOnAnotherNodeDoesNotReplaceAnOriginFetch(t *testing.T) {
	for _, peerHits := range [][]bool{{false, true}, {true, false}, {true, false, true}, {true, true}} {
		own := new(trace.Trace)
		own.Start("viewer")
		in := &sliceSender{x: new(exchange)}
		in.x.r = &message.Request{Trace: own}
		for _, hit := range peerHits {
			run := own.Fork()
			run.AddTry(trace.Try{Endpoint: "node b", Status: http.StatusPartialContent, PeerHit: hit})
			run.AddFetch("web", time.Millisecond, "")
			in.joinTrace(run)
		}
		if fetch, want := own.Fetch(), slices.Contains(peerHits, false); fetch.ReachedOrigin() != want {
			t.Errorf("hits %v on other nodes count as an origin fetch: %v, want %v", peerHits, !want, want)
		}
	}
}
