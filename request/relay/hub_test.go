package relay

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// hubFixture is a Hubs with a fake origin, in a synctest bubble.
type hubFixture struct {
	t     *testing.T
	hubs  *Hubs[int]
	stats HubStats

	mu      sync.Mutex
	lastIDs []string // Last-Event-ID of each request
	stream  *io.PipeWriter
	openErr error
}

func withHubFixture(t *testing.T, test func(*testing.T, *hubFixture)) {
	synctest.Test(t, func(t *testing.T) {
		b := &hubFixture{t: t}
		b.hubs = NewHubs[int](t.Context(), &b.stats)
		t.Cleanup(func() {
			if b.hubs.Wait(); b.stats.Bytes.Load() != 0 || b.stats.Streams.Load() != 0 {
				t.Error("streams or bytes are still counted")
			}
		})
		test(t, b)
	})
}

func (b *hubFixture) open(ctx context.Context, lastID string) (*int, io.ReadCloser, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lastIDs = append(b.lastIDs, lastID); b.openErr != nil {
		return nil, nil, b.openErr
	}
	r, w := io.Pipe()
	context.AfterFunc(ctx, func() { r.Close() })
	b.stream = w
	return new(200), r, nil
}

func (b *hubFixture) subscribe() *Subscriber[int] {
	defer synctest.Wait()
	return b.hubs.Subscribe("o", "key", 1<<10, b.open)
}

func (b *hubFixture) publish(text string) {
	synctest.Wait()
	io.WriteString(b.stream, text)
	synctest.Wait()
}

// want checks what a subscriber gets within d, and whether its stream ends.
func (b *hubFixture) want(s *Subscriber[int], d time.Duration, text string, ends bool) {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), d)
	defer cancel()
	var got strings.Builder
	if err := s.Send(ctx, b.t.Context(), &got); got.String() != text || (err == nil) != ends {
		b.t.Errorf("got %.80q, %v; want %.80q, ends: %v", got.String(), err, text, ends)
	}
	synctest.Wait()
}

func TestHubReplays(t *testing.T) {
	withHubFixture(t, func(t *testing.T, b *hubFixture) {
		first := b.subscribe()
		b.publish(byteOrderMark + "id: 1\n\nid:2\r\n\r\nid: 2\n\ndata: hal")
		fresh, back := b.subscribe(), b.subscribe()
		if back.Resume("0") || back.Resume("2") || !back.Resume("1") {
			t.Error("only an ID that is there once can be resumed")
		}
		b.publish("f\n\n")
		b.want(first, time.Second, "id: 1\n\nid:2\r\n\r\nid: 2\n\ndata: half\n\n", false)
		b.want(back, time.Second, "id:2\r\n\r\nid: 2\n\ndata: half\n\n", false)
		b.want(fresh, heartbeatInterval+time.Second, "data: half\n\n:\n", false)
		b.publish("retry: 70\ndata: " + strings.Repeat("x", 1<<10) + "\n\n")
		if back.Resume("1") || len(b.lastIDs) != 1 {
			t.Errorf("an event beyond the replay size is kept, or the origin was asked again: %q", b.lastIDs)
		}
		b.want(b.subscribe(), time.Second, "retry: 70\n\n", false)
	})
}

func TestHubReconnects(t *testing.T) {
	for failure, tries := range map[error]int{io.ErrUnexpectedEOF: reconnectsMax, ErrNotShareable: 1} {
		withHubFixture(t, func(t *testing.T, b *hubFixture) {
			s := b.subscribe()
			b.publish("id: 1\n\nid: 2\ndata: cut")
			b.stream.CloseWithError(io.ErrUnexpectedEOF)
			b.want(s, 2*time.Second, "id: 1\n\n", false)
			b.publish("id: 2\n\n")
			b.openErr = failure
			b.stream.Close()
			b.want(s, time.Minute, "id: 2\n\n", true)
			if want := append([]string{"", "1"}, slices.Repeat([]string{"2"}, tries)...); !slices.Equal(b.lastIDs, want) {
				t.Errorf("asked with %q, want %q", b.lastIDs, want)
			}
		})
	}
}

func TestHubEndsAfterItsLastSubscriber(t *testing.T) {
	withHubFixture(t, func(t *testing.T, b *hubFixture) {
		for range 3 {
			b.subscribe().Close()
			time.Sleep(hubLinger - time.Second)
		}
		open := b.stats.Streams.Load()
		time.Sleep(2 * time.Second)
		if open != 1 || b.stats.Streams.Load() != 0 || len(b.lastIDs) != 1 {
			t.Errorf("%d streams, then %d; %d requests", open, b.stats.Streams.Load(), len(b.lastIDs))
		}
	})
}

func TestHubLimits(t *testing.T) {
	withHubFixture(t, func(t *testing.T, b *hubFixture) {
		slow, fast := b.subscribe(), b.subscribe()
		burst := strings.Repeat("data: "+strings.Repeat("x", eventBytesMax/2)+"\n\n", 3)
		for range 3 {
			b.publish(burst)
			b.want(fast, time.Millisecond, burst, false)
		}
		b.want(slow, time.Second, "", true)
		b.hubs.bytes.Add("flooding", hubsBytesMax)
		b.publish(":\n")
		b.want(fast, time.Millisecond, ":\n", false)
		if b.stats.MemoryFull.Load() != 0 {
			t.Error("events were dropped for another origin's streams")
		}
		b.hubs.bytes.Add("o", hubsBytesMax) // simulate other streams
		b.publish(":\n")
		if kept := b.stats.Bytes.Load(); kept > 1<<10 {
			t.Errorf("%d bytes are kept though memory is full", kept)
		}
		b.publish(strings.Repeat("x", eventBytesMax+1))
		b.want(fast, time.Second, ":\n", true)
		for i := range hubsMax + 1 {
			b.hubs.Subscribe("o", strconv.Itoa(i), 1, b.open)
		}
		if b.hubs.Subscribe("neighbour", "other", 1, b.open) == nil {
			t.Error("another origin's stream is not shared")
		}
		if s := &b.stats; s.TooSlow.Load() != 1 || s.TooLong.Load() != 1 || s.TooMany.Load() != 1 || s.MemoryFull.Load() == 0 {
			t.Errorf("limits were not counted: %+v", s)
		}
	})
}
