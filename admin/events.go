package admin

// events.go streams purge receipts as server-sent events (HTML 9.2): one when a purge is created, and
// one whenever its state changes.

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
	eventStreamsMax   = 32
	heartbeatInterval = 15 * time.Second
	eventWriteTimeout = 10 * time.Second // per event
	replayEventsMax   = 1000             // missed events sent to a client that reconnects
	replayPageSize    = 100              // receipts per call of Purges.List
)

// watchPurges streams receipts until the client disconnects or falls behind, or its token becomes
// invalid. A client that reconnects with Last-Event-ID first receives the purges that it missed.
func (s *Server) watchPurges(w http.ResponseWriter, r *http.Request) {
	if purges := s.purgesOrError(w); purges != nil {
		s.jobStreamLimit.serve(w, r, func(out *eventStream) { s.sendPurges(out, r, purges) })
	}
}

// streamLimit bounds and counts the open streams of one kind.
type streamLimit struct {
	slots          *slots
	openStreams    *atomic.Int64
	refusedStreams *atomic.Uint64
}

// serve opens an event stream and calls send, or responds with 503 if too many streams are open.
func (l *streamLimit) serve(w http.ResponseWriter, r *http.Request, send func(*eventStream)) {
	c := credentialOf(r)
	if !l.slots.acquire(c) {
		l.refusedStreams.Add(1)
		setRetryAfter(w, heartbeatInterval)
		writeProblem(w, http.StatusServiceUnavailable, "too many event streams are open")
		return
	}
	defer l.slots.release(c)
	l.openStreams.Add(1)
	defer l.openStreams.Add(-1)
	out := &eventStream{w: w, responseController: http.NewResponseController(w), cred: c}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // disables buffering in an nginx proxy
	// The listener's read timeout would cancel the request. Test recorders do not support deadlines.
	_ = out.responseController.SetReadDeadline(time.Time{})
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

// reauthorize returns the current credential for an open stream's token. It returns nil if the token
// has been revoked, has expired, is no longer configured or has none of the scopes.
func (s *Server) reauthorize(old *credential, now time.Time, anyOf ...Scope) *credential {
	all := s.activeConfig.Load().credentials
	i := slices.IndexFunc(all, func(c *credential) bool { return c.hash == old.hash })
	if i < 0 || s.rejectionReason(all[i], now) != "" || !all[i].hasAnyScope(anyOf) {
		return nil
	}
	return all[i]
}

// eventStream writes server-sent events, with a timeout for each write.
type eventStream struct {
	w                  http.ResponseWriter
	responseController *http.ResponseController
	cred               *credential
}

func (o *eventStream) write(text string) bool {
	// Replace the listener's write timeout, which covers the whole response. Test recorders do not
	// support deadlines.
	_ = o.responseController.SetWriteDeadline(time.Now().Add(eventWriteTimeout))
	if _, err := o.w.Write([]byte(text)); err != nil {
		return false
	}
	return o.responseController.Flush() == nil
}

// sendReceipt sends receipt if the token may see it. It returns false if the stream has failed.
func (o *eventStream) sendReceipt(receipt *purge.Receipt) bool {
	if !canSeeReceipt(o.cred, receipt) {
		return true
	}
	b, err := json.Marshal(receipt)
	return err == nil && o.write(fmt.Sprintf("id: %s\nevent: purge\ndata: %s\n\n", receipt.ID, b))
}

// replay sends the purges that are newer than the ID last, oldest first. It compares IDs, so last need
// not be a purge that the node still knows.
func (o *eventStream) replay(ctx context.Context, purges Purges, last string) bool {
	if last == "" {
		return true
	}
	var missed []purge.Receipt
	for before := (purge.ID{}); len(missed) < replayEventsMax; {
		page := purges.List(ctx, visibleActor(o.cred), before, replayPageSize)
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
