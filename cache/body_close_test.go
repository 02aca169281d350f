package cache

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"edgecdn/request/message"
)

// bodyTracker counts the origin's response bodies that are still open. Each would hold a connection.
type bodyTracker struct{ openCount atomic.Int64 }

// track counts resp's body until it is closed.
func (c *bodyTracker) track(resp *http.Response) {
	if _, tunnel := resp.Body.(io.Writer); tunnel || resp.Body == nil || resp.Body == http.NoBody {
		return
	}
	c.openCount.Add(1)
	resp.Body = &trackedBody{ReadCloser: resp.Body, tracker: c}
}

type trackedBody struct {
	io.ReadCloser
	tracker *bodyTracker
	closed  atomic.Bool
}

func (b *trackedBody) Close() error {
	if b.closed.CompareAndSwap(false, true) {
		b.tracker.openCount.Add(-1)
	}
	return b.ReadCloser.Close()
}

// A range request that gets an unstorable 200 or an error leaks no connection.
func TestUnstoredRangeClosesItsBody(t *testing.T) {
	withAndWithoutDisk(t, func(t *testing.T, disk bool) {
		b, o := newRangeFixture(t, 900<<10, disk)
		o.noRanges = true
		status := 200
		b.origin.handlers[""] = func(r *http.Request) (*http.Response, error) {
			resp, err := o.respond(r)
			resp.StatusCode = status
			resp.Header.Set("Cache-Control", "no-store")
			return resp, err
		}
		for _, status = range []int{200, 404} {
			path := map[int]string{200: "/a", 404: "/b"}[status]
			w := b.do(t.Context(), b.request("GET", path, message.Field{"range", "bytes=1000-1009"}))
			if n := b.origin.bodies.openCount.Load(); w.status != status || n != 0 {
				t.Errorf("status %d, want %d; %d bodies left open", w.status, status, n)
			}
		}
	})
}
