package relay

// subscriber.go is one client of a shared event stream.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// heartbeat is the silence after which a subscriber is sent a comment, so that proxies and
// NATs on the way keep the connection.
const heartbeatInterval = 15 * time.Second

// Subscriber is a position in a shared stream. It belongs to one goroutine.
type Subscriber[H any] struct {
	hub  *hub[H]
	next int64
}

// Close leaves the stream. It is called once.
func (s *Subscriber[H]) Close() { s.hub.unsubscribe() }

// Opened is closed when the origin has answered or failed.
func (s *Subscriber[H]) Opened() <-chan struct{} { return s.hub.opened }

// Header returns the stream's header: nil before Opened, and where nothing is shared.
func (s *Subscriber[H]) Header() *H {
	select {
	case <-s.hub.opened:
		return s.hub.header
	default:
		return nil
	}
}

// Resume moves to just after the event with an ID, and reports whether that is kept.
func (s *Subscriber[H]) Resume(id string) bool {
	next, ok := s.hub.positionAfter(id)
	if ok {
		s.next = next
	}
	return ok
}

// Send writes whole events until the stream or drain ends, or the subscriber has fallen too
// far behind. It fails when a write does or ctx ends.
func (s *Subscriber[H]) Send(ctx, drain context.Context, to io.Writer) (err error) {
	s.hub.mu.Lock()
	retry := s.hub.retry
	s.hub.mu.Unlock()
	if retry > 0 && s.next > 0 { // origins send it once, at the start
		_, err = fmt.Fprintf(to, "retry: %d\n\n", retry.Milliseconds())
	}
	silence := time.NewTimer(heartbeatInterval)
	defer silence.Stop()
	for err == nil && drain.Err() == nil {
		text, n, wait := s.hub.eventsFrom(s.next)
		if n > 0 {
			s.next += n
			_, err = to.Write(text)
			continue
		}
		if wait == nil {
			break
		}
		silence.Reset(heartbeatInterval)
		select {
		case <-wait:
		case <-drain.Done():
		case <-ctx.Done():
			err = ctx.Err()
		case <-silence.C:
			_, err = io.WriteString(to, ":\n")
		}
	}
	return err
}

// ErrCaughtUp says that a client can go on with the shared stream.
var ErrCaughtUp = errors.New("relay: caught up with the shared stream")

// CatchUp wraps the writer of a client that has an event stream of its own. When more
// follows an event with an ID, by which time the shared stream has that event too, resume is
// called with the ID. Once it reports true, the write fails with ErrCaughtUp.
func CatchUp(to io.Writer, resume func(id string) bool) io.Writer {
	return &catchUpWriter{to: to, resume: resume}
}

type catchUpWriter struct {
	to      io.Writer
	resume  func(id string) bool
	scanner eventScanner
}

func (c *catchUpWriter) Write(p []byte) (int, error) {
	if c.scanner.atBoundary() && c.scanner.id != "" && c.resume(c.scanner.id) {
		return 0, ErrCaughtUp
	}
	for at := 0; at < len(p); {
		at += c.scanner.scan(p[at:])
	}
	return c.to.Write(p)
}
