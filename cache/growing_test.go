package cache

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// growingOrigin takes a second to respond to a range, with an unknown size. Other requests get body.
func growingOrigin(body io.Reader) originFunc {
	return func(r *http.Request) (*http.Response, error) {
		if span, ok := strings.CutPrefix(r.Header.Get("Range"), "bytes="); ok {
			time.Sleep(time.Second)
			return originResponse(206, strings.NewReader("passed"), -1, "Cache-Control", "max-age=60", "Content-Range", "bytes "+span+"/*")(r)
		}
		return originResponse(200, body, -1, "Cache-Control", "max-age=60")(r)
	}
}

func TestRangesOfGrowingBody(t *testing.T) {
	cases := []struct {
		span, half, end string // what the client has after half of the body, and at its end
	}{
		{"1-3", "206 bytes 1-3/* 123", "206 bytes 1-3/* 123"},
		{"3-6", "0  ", "206 bytes 3-6/* 3456"},
		{"8-20", "0  ", "206 bytes 8-9/10 89"},
		{"2-9007199254740991", "206 bytes 2-9007199254740991/* 234", "206 bytes 2-9007199254740991/* 23456789"},
		{"5-999999999999", "0  ", "206 bytes 5-999999999999/* 56789"},
		{"4-", "200  01234", "200  0123456789"},
		{"10-9007199254740991", "0  ", "416 bytes */10 "},
		{"-2", "200  01234", "200  0123456789"},
		{"0-1,3-4", "200  01234", "200  0123456789"},
		{"4-2", "200  01234", "200  0123456789"},
	}
	state := func(w *recorder) string {
		return fmt.Sprintf("%d %s %s", w.status, w.sentHeader.Get("Content-Range"), &w.body)
	}
	for _, failure := range []error{nil, io.ErrUnexpectedEOF} {
		withFixture(t, func(t *testing.T, b *fixture) {
			body, origin := io.Pipe()
			b.setOrigin(growingOrigin(body))
			var clients sync.WaitGroup
			var all []*recorder
			for _, c := range cases {
				all = append(all, b.startGet(&clients, new(recorder), "/a", message.Field{"range", "bytes=" + c.span}))
			}
			_, _ = origin.Write([]byte("01234"))
			other := b.startGet(&clients, new(recorder), "/a", message.Field{"range", "bytes=1-2"}, message.Field{"if-range", `"other"`})
			if other.status != 200 {
				t.Errorf("a failed If-Range got %d, want 200", other.status)
			}
			for i, c := range cases {
				if got := state(all[i]); got != c.half {
					t.Errorf("%s after half of the body: got %q, want %q", c.span, got, c.half)
				}
			}
			if failure == nil {
				_, _ = origin.Write([]byte("56789"))
				synctest.Wait()
			}
			origin.CloseWithError(failure)
			clients.Wait()
			for i, c := range cases {
				abort := failure != nil && c.half != c.end
				if got := state(all[i]); all[i].aborted != abort || (!abort && got != c.end) {
					t.Errorf("%s: got %q, aborted %v; want %q, aborted %v", c.span, got, all[i].aborted, c.end, abort)
				}
			}
			b.wantOriginRequests(2) // the first range, and the whole
		})
	}
}

func TestResumedDownloadGetsTheOriginsRange(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		b.setOrigin(growingOrigin(pausedBody(strings.NewReader("0123456789"), time.Second/2)))
		if w := b.do(t.Context(), b.request("GET", "/a", message.Field{"range", "bytes=4-"})); w.status != 206 || w.body.String() != "passed" {
			t.Errorf("got %d %q, want the origin's range", w.status, &w.body)
		}
	})
}

// Without a disk the store takes only 1 MiB. Later ranges must not each fetch that much in vain.
func TestRangesOfGrowingBodyThatDoesNotFit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t, route.Host{}, false)
		b.setOrigin(growingOrigin(pausedBody(strings.NewReader(strings.Repeat("x", 4<<20)), time.Second)))
		for _, requests := range []int{3, 1} {
			if w := b.do(t.Context(), b.request("GET", "/a", message.Field{"range", "bytes=3000000-3000005"})); w.body.String() != "passed" {
				t.Errorf("got %d %.20q, want the origin's range", w.status, &w.body)
			}
			synctest.Wait()
			b.wantOriginRequests(requests)
		}
	})
}
