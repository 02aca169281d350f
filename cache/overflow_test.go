package cache

import (
	"bytes"
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"edgecdn/internal/buffers"
)

// Fills in overflow use limited memory in total, and deliver complete bodies.
func TestOverflowBuffersAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("moves 400 large bodies")
	}
	const fills, size = 400, 32 * buffers.Size
	synctest.Test(t, func(t *testing.T) {
		c := &Cache{}
		var done sync.WaitGroup
		var readers []*follower
		for range fills {
			f := &fill{body: growingBody{overflowTotal: &c.overflowBytes, inOverflow: true}}
			for range 2 { // a single reader gets no buffer
				readers = append(readers, (&follower{fill: f}).attach())
			}
			done.Go(func() {
				for n := range byte(size / buffers.Size) {
					if err := f.body.writeOverflow(t.Context(), bytes.Repeat([]byte{n}, buffers.Size)); err != nil {
						t.Error(err)
					}
				}
				f.body.end(nil)
			})
		}
		synctest.Wait() // all fills are now waiting for their readers
		if held := c.overflowBytes.Load(); held < overflowTotalMax || held > overflowTotalMax+fills*2*buffers.Size {
			t.Errorf("%d bytes are held", held)
		}
		for _, r := range readers {
			done.Go(func() {
				body, piece := r.reader(context.Background()), make([]byte, buffers.Size)
				for n := range byte(size / buffers.Size) {
					if _, err := io.ReadFull(body, piece); err != nil || bytes.Count(piece, []byte{n}) != len(piece) {
						t.Errorf("piece %d is wrong: %v", n, err)
						return
					}
				}
				if n, err := body.Read(piece); n != 0 || err != io.EOF {
					t.Errorf("%d bytes after the end, %v", n, err)
				}
				r.detach()
			})
		}
		done.Wait()
		if held := c.overflowBytes.Load(); held != 0 {
			t.Errorf("%d bytes are held in the end", held)
		}
	})
}
