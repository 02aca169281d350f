package cache

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"

	"edgecdn/internal/buffers"
)

// Fills in overflow use limited memory in total, and deliver complete bodies.
func TestTailsAreBounded(t *testing.T) {
	if testing.Short() {
		t.Skip("moves 400 large bodies")
	}
	const fills, size = 400, 32 * buffers.Size
	synctest.Test(t, func(t *testing.T) {
		c := &Cache{}
		var done sync.WaitGroup
		var readers []*follower
		for range fills {
			f := &fill{cache: c, ctx: t.Context(), overflow: true}
			r := f.follow()
			readers = append(readers, r)
			done.Go(func() {
				for n := byte(0); n < size/buffers.Size; n++ {
					piece := make([]byte, buffers.Size)
					for i := range piece {
						piece[i] = n
					}
					if err := f.addTail(piece); err != nil {
						t.Error(err)
					}
				}
				f.mu.Lock()
				defer f.mu.Unlock()
				f.done = true
				f.signal()
			})
		}
		synctest.Wait() // all wait for their readers
		if held := c.tails.Load(); held < tailsMax || held > tailsMax+fills*2*buffers.Size {
			t.Errorf("%d bytes are held", held)
		}
		for _, r := range readers {
			done.Go(func() {
				body, err := io.ReadAll(r.reader(context.Background()))
				if err != nil || len(body) != size {
					t.Errorf("%d bytes, %v", len(body), err)
					return
				}
				for i, b := range body {
					if b != byte(i/buffers.Size) {
						t.Errorf("byte %d is of piece %d", i, b)
						return
					}
				}
				r.fill.mu.Lock()
				defer r.fill.mu.Unlock()
				r.fill.releaseBody()
			})
		}
		done.Wait()
		if held := c.tails.Load(); held != 0 {
			t.Errorf("%d bytes are held in the end", held)
		}
	})
}
