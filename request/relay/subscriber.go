package relay

// subscriber.go sends a shared event stream to one client.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"
)

// heartbeatInterval is the idle time after which a subscriber is sent a comment, so that proxies and
// NATs keep the connection open.
const heartbeatInterval = 15 * time.Second

// Subscriber reads a shared stream from its own position. It is not safe for concurrent use.
type Subscriber[H any] struct {
	hub          *hub[H]
	nextPosition int64
}

// Close unsubscribes from the stream. It must be called only once.
func (s *Subscriber[H]) Close() { s.hub.unsubscribe() }

// Opened returns a channel that is closed when the origin has responded or failed.
func (s *Subscriber[H]) Opened() <-chan struct{} { return s.hub.openedCh }

// Header returns the stream's header. It returns nil before Opened is closed, or if the response cannot
// be shared.
func (s *Subscriber[H]) Header() *H {
	select {
	case <-s.hub.openedCh:
		return s.hub.header
	default:
		return nil
	}
}

// Resume moves to just after the event with the given ID, and reports whether that event is still
// buffered.
func (s *Subscriber[H]) Resume(id string) bool {
	next, ok := s.hub.positionAfter(id)
	if ok {
		s.nextPosition = next
	}
	return ok
}

// Send writes whole events until the stream ends, drain is canceled or the subscriber falls too far
// behind. It returns an error if a write fails or ctx ends.
func (s *Subscriber[H]) Send(ctx, drain context.Context, to io.Writer) (err error) {
	s.hub.mu.Lock()
	retry := s.hub.retryDelay
	s.hub.mu.Unlock()
	if retry > 0 && s.nextPosition > 0 { // origins send retry only once, at the start
		_, err = fmt.Fprintf(to, "retry: %d\n\n", retry.Milliseconds())
	}
	silence := time.NewTimer(heartbeatInterval)
	defer silence.Stop()
	for err == nil && drain.Err() == nil {
		text, n, wait := s.hub.eventsFrom(s.nextPosition)
		if n > 0 {
			s.nextPosition += n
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

// ErrCaughtUp means that a client can switch to the shared stream.
var ErrCaughtUp = errors.New("relay: caught up with the shared stream")

// CatchUp wraps the writer of a client that has its own event stream. When more data follows an event
// with an ID, it calls resume with that ID; by then the shared stream has the event too. Once resume
// returns true, the write fails with ErrCaughtUp.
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
