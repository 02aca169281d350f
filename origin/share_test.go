package origin

import (
	"context"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"edgecdn/origin/pool"
)

func TestSlowUploadsLeaveASlot(t *testing.T) {
	for name, c := range map[string]struct {
		cfg    Config
		length int64
		taken  int64
	}{
		"chunked":     {Config{Connections: 8}, -1, 7},
		"long":        {Config{Connections: 2}, readAheadMax + 1, 1},
		"concurrency": {Config{Pool: pool.Config{Concurrency: 8, QueueTimeout: time.Minute}}, -1, 7},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBackend(t)
			b.setHandler(func(_ http.ResponseWriter, r *http.Request) { io.Copy(io.Discard, r.Body) })
			c.cfg.URL, c.cfg.DialTimeout = b.URL, time.Minute
			f := newFixture(t, c.cfg)
			var uploads sync.WaitGroup
			t.Cleanup(uploads.Wait)
			for range 12 {
				body, w := io.Pipe()
				context.AfterFunc(t.Context(), func() { w.CloseWithError(context.Canceled) })
				r := f.request(t.Context(), "POST", "/", body)
				r.RemoteAddr, r.ContentLength = "192.0.2.1:1", c.length
				uploads.Go(func() { io.WriteString(w, "x") })
				uploads.Go(func() { f.RoundTrip(r) })
			}
			eventually(t, "the other uploads wait", func() bool {
				return b.hits.Load() == c.taken && f.stats().Waiting.Load()+int64(f.state().Waiting) == 12-c.taken
			})
			r := f.request(t.Context(), "GET", "/", nil)
			r.RemoteAddr = "192.0.2.2:1"
			resp, err := f.RoundTrip(r)
			status, _ := readResponse(t, resp, err)
			want(t, "another client", status, 200)
		})
	}
}
