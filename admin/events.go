package admin

// Purges as a stream of server-sent events (HTML 9.2): a receipt when a purge is
// made and whenever its state changes.

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"sync/atomic"
	"time"

	"edgecdn/purge"
)

const (
	watchersMax       = 32
	heartbeatInterval = 15 * time.Second
	eventWriteTimeout = 10 * time.Second // to write one
	replayEventsMax   = 1000             // that a client is told of when it comes back
	replayPageSize    = 100              // asked for at once
)

// watchPurges streams until the client leaves, does not keep up, or its token
// holds no longer. A client that comes back with Last-Event-ID is told first what
// was made since.
func (s *Server) watchPurges(w http.ResponseWriter, r *http.Request) {
	if purges := s.purges(w); purges != nil {
		s.watchers.serve(w, r, func(out *eventStream) { s.sendPurges(out, r, purges) })
	}
}

// streamLimit bounds and counts the open streams of one kind.
type streamLimit struct {
	slots   chan struct{}
	open    *atomic.Int64
	refused *atomic.Uint64
}

// serve answers with the events that send writes, unless too many streams are open.
func (l *streamLimit) serve(w http.ResponseWriter, r *http.Request, send func(*eventStream)) {
	select {
	case l.slots <- struct{}{}:
		defer func() { <-l.slots }()
	default:
		l.refused.Add(1)
		setRetryAfter(w, heartbeatInterval)
		writeProblem(w, http.StatusServiceUnavailable, fmt.Sprintf("the limit of %d event streams is reached", watchersMax))
		return
	}
	l.open.Add(1)
	defer l.open.Add(-1)
	out := &eventStream{w: w, control: http.NewResponseController(w), cred: credentialOf(r)}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // for nginx in front
	// The listener's read timeout would cancel the request. Recorders in tests have none.
	_ = out.control.SetReadDeadline(time.Time{})
	if r.Method != http.MethodHead {
		send(out)
	}
}

func (s *Server) sendPurges(out *eventStream, r *http.Request, purges Purges) {
	events := purges.Watch(r.Context())
	if !out.write(": purge events\nretry: 2000\n\n") || !out.replay(r.Context(), purges, r.Header.Get("Last-Event-ID")) {
		return
	}
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		select {
		case receipt, open := <-events:
			if !open || !out.sendReceipt(&receipt) {
				return
			}
		case now := <-tick.C:
			if out.cred = s.reauthorize(out.cred, now, receiptScopes...); out.cred == nil || !out.write(": still here\n\n") {
				return
			}
		case <-r.Context().Done():
			return
		}
	}
}

// stillMay returns a watcher's token as it is now, or nil where it is revoked, has
// expired, is not configured any more, or has none of the scopes.
func (s *Server) reauthorize(old *credential, now time.Time, anyOf ...Scope) *credential {
	all := s.live.Load().credentials
	i := slices.IndexFunc(all, func(c *credential) bool { return c.hash == old.hash })
	if i < 0 || s.rejectionReason(all[i], now) != "" || !all[i].hasAnyScope(anyOf) {
		return nil
	}
	return all[i]
}

// eventStream writes events, each within its time.
type eventStream struct {
	w       http.ResponseWriter
	control *http.ResponseController
	cred    *credential
}

func (o *eventStream) write(text string) bool {
	// The listener's own limit is for answers that end. Recorders in tests have none.
	_ = o.control.SetWriteDeadline(time.Now().Add(eventWriteTimeout))
	if _, err := o.w.Write([]byte(text)); err != nil {
		return false
	}
	return o.control.Flush() == nil
}

// event reports false when the stream is over.
func (o *eventStream) sendReceipt(receipt *purge.Receipt) bool {
	if !canSeeReceipt(o.cred, receipt) {
		return true
	}
	b, err := json.Marshal(receipt)
	return err == nil && o.write(fmt.Sprintf("id: %s\nevent: purge\ndata: %s\n\n", receipt.ID, b))
}

// missed sends the purges that are newer than the one the client saw last, from
// the oldest on. One that is not known any more is older than all.
func (o *eventStream) replay(ctx context.Context, purges Purges, last string) bool {
	if last == "" {
		return true
	}
	var missed []purge.Receipt
	for before := (purge.ID{}); len(missed) < replayEventsMax; {
		page := purges.List(ctx, before, replayPageSize)
		i := slices.IndexFunc(page, func(r purge.Receipt) bool { return r.ID.String() <= last })
		if i >= 0 {
			page = page[:i]
		}
		missed = append(missed, page...)
		if i >= 0 || len(page) < replayPageSize {
			break
		}
		before = page[len(page)-1].ID
	}
	for i := range slices.Backward(missed) {
		if !o.sendReceipt(&missed[i]) {
			return false
		}
	}
	return true
}
