package relay

// hub.go shares one event stream from an origin among many clients. A goroutine reads whole events into
// a buffer. Each subscriber has its own position in it and never blocks the others.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/share"
	"edgecdn/internal/wait"
)

const (
	hubsMax       = 4096      // for one origin
	hubsBytesMax  = 256 << 20 // total for the events of one origin's hubs
	eventBytesMax = 1 << 20
	eventOverhead = 64 // bytes counted per event in addition to its text
	// Up to burstBytes beyond the replay size are kept for burstTime, so that clients can catch up
	// after a burst.
	burstBytes, burstTime = 4 << 20, 5 * time.Second
	// hubLinger is how long a hub outlives its last subscriber, and how long a key stays marked as not
	// shareable.
	hubLinger = 5 * time.Second
	// The delay before a reconnect is the stream's retry field, clamped to these bounds.
	retryDefault, retryMin, retryMax = time.Second, 100 * time.Millisecond, 30 * time.Second
	reconnectsMax                    = 10 // consecutive failed attempts
)

// ErrNotShareable means that the origin's response is not a stream that clients can share.
var ErrNotShareable = errors.New("relay: the response cannot be shared")

var errEventTooLong = errors.New("relay: event too long")

// Opener requests the events after lastID from the origin, or only new events if lastID is "".
// Subscribers get the header of the first response. Reading the body must stop when ctx ends.
type Opener[H any] func(ctx context.Context, lastID string) (header *H, body io.ReadCloser, err error)

// HubStats holds the counters of all hubs.
type HubStats struct {
	Streams     atomic.Int64 `metric:"edge_shared_events_streams" help:"Open shared event streams."`
	Subscribers atomic.Int64 `metric:"edge_shared_events_clients" help:"Clients of shared event streams."`
	Bytes       atomic.Int64 `metric:"edge_shared_events_bytes" help:"Event bytes kept for replay."`

	Reconnects atomic.Uint64 `metric:"edge_shared_events_reconnects_total" help:"Reconnects of shared event streams."`
	// How often each limit was reached.
	TooMany, TooLong, TooSlow, MemoryFull atomic.Uint64
}

// Hubs holds the shared streams of a node by key. H is the type of their response headers.
type Hubs[H any] struct {
	ctx          context.Context
	stats        *HubStats
	goroutines   sync.WaitGroup
	count, bytes share.Budget // of hubs, and of their events

	mu    sync.Mutex
	byKey map[string]*hub[H]
}

// NewHubs returns hubs whose streams end with ctx.
func NewHubs[H any](ctx context.Context, stats *HubStats) *Hubs[H] {
	return &Hubs[H]{ctx: ctx, stats: stats, byKey: map[string]*hub[H]{}}
}

// Wait waits for the streams to end. Call it after the context has ended.
func (hubs *Hubs[H]) Wait() {
	hubs.mu.Lock() // a Subscribe in progress may still start one
	clear(hubs.byKey)
	hubs.mu.Unlock()
	hubs.goroutines.Wait()
}

type hub[H any] struct {
	eventBuffer
	hubs     *Hubs[H]
	key      string
	cancel   context.CancelFunc
	openedCh chan struct{} // closed when the origin has responded or failed
	header   *H            // nil if the response cannot be shared

	// Guarded by hubs.mu.
	subscriberCount int
	idleSince       time.Time
}

// Has reports whether a key has a stream.
func (hubs *Hubs[H]) Has(key string) bool {
	hubs.mu.Lock()
	defer hubs.mu.Unlock()
	return hubs.byKey[key] != nil
}

// Subscribe joins the stream for key at its current end. If there is none, it starts one with open that
// keeps replay bytes of events. It returns nil if the origin has too many streams.
func (hubs *Hubs[H]) Subscribe(origin, key string, replay int64, open Opener[H]) *Subscriber[H] {
	hubs.mu.Lock()
	defer hubs.mu.Unlock()
	h := hubs.byKey[key]
	if h == nil {
		if !hubs.count.Fits(origin, 1, hubsMax) || hubs.ctx.Err() != nil {
			hubs.stats.TooMany.Add(1)
			return nil
		}
		ctx, cancel := context.WithCancel(hubs.ctx)
		h = &hub[H]{hubs: hubs, key: key, cancel: cancel, openedCh: make(chan struct{})}
		h.replayBytes, h.stats, h.changedCh = replay, hubs.stats, make(chan struct{})
		h.origin = origin
		h.budget = &hubs.bytes
		hubs.byKey[key] = h
		hubs.count.Add(origin, 1)
		defer hubs.goroutines.Go(func() { h.run(ctx, open) }) // start only after the subscriber has its position
	}
	h.subscriberCount++
	hubs.stats.Subscribers.Add(1)
	return &Subscriber[H]{hub: h, nextPosition: h.endPosition()}
}

func (h *hub[H]) unsubscribe() {
	h.hubs.mu.Lock()
	defer h.hubs.mu.Unlock()
	h.stats.Subscribers.Add(-1)
	if h.subscriberCount--; h.subscriberCount > 0 {
		return
	}
	h.idleSince = time.Now()
	time.AfterFunc(hubLinger, func() {
		h.hubs.mu.Lock()
		defer h.hubs.mu.Unlock()
		if h.subscriberCount == 0 && time.Since(h.idleSince) >= hubLinger {
			h.remove()
		}
	})
}

// remove stops the hub. The caller holds hubs.mu.
func (h *hub[H]) remove() {
	h.cancel()
	if h.hubs.byKey[h.key] == h {
		delete(h.hubs.byKey, h.key)
		h.hubs.count.Release(h.origin, 1)
	}
}

func (h *hub[H]) run(ctx context.Context, open Opener[H]) {
	header, body, err := open(ctx, "")
	h.header = header
	close(h.openedCh)
	switch {
	case err == nil:
		h.stats.Streams.Add(1)
		for body != nil && h.read(body) {
			body = h.reconnect(ctx, open)
		}
		h.stats.Streams.Add(-1)
	case errors.Is(err, ErrNotShareable):
		wait.For(ctx, hubLinger)
	}
	h.hubs.mu.Lock()
	h.remove()
	h.hubs.mu.Unlock()
	h.close()
}

// read buffers the complete events of one response, and reports whether to reconnect.
func (h *hub[H]) read(body io.ReadCloser) (again bool) {
	defer func() { _ = body.Close() }() // fully read or abandoned
	err := Copy(&eventSplitter{buffer: &h.eventBuffer}, body)
	if err == errEventTooLong {
		h.stats.TooLong.Add(1)
		return false
	}
	return err != nil || h.lastID != "" // without IDs, reconnecting would only repeat a finished stream
}

// reconnect reopens the stream, as an EventSource does. It returns nil if it gives up.
func (h *hub[H]) reconnect(ctx context.Context, open Opener[H]) io.ReadCloser {
	for range reconnectsMax {
		if !wait.For(ctx, min(max(cmp.Or(h.retryDelay, retryDefault), retryMin), retryMax)) {
			break
		}
		h.stats.Reconnects.Add(1)
		if _, body, err := open(ctx, h.lastID); err == nil || errors.Is(err, ErrNotShareable) {
			return body
		}
	}
	return nil
}

// eventSplitter is a writer that adds each complete event or comment to a buffer.
type eventSplitter struct {
	buffer  *eventBuffer
	scanner eventScanner
	text    []byte
}

func (s *eventSplitter) Write(p []byte) (int, error) {
	for at := 0; at < len(p); {
		n := s.scanner.scan(p[at:])
		s.text = append(s.text, p[at:at+n]...)
		if at += n; len(s.text) > eventBytesMax {
			return at, errEventTooLong
		}
		if s.scanner.atBoundary() {
			s.buffer.add(bytes.TrimPrefix(s.text, []byte(byteOrderMark)), &s.scanner)
			s.text = nil
		}
	}
	return len(p), nil
}
