package cache

// events_shared.go decides which clients share an origin's event stream, on routes with
// events.share. The rules are those of a stored response: same key, nothing personal.

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"time"

	"edgecdn/relay"
)

const lastEventID = "last-event-id"

// sharedHeader is the response header of a shared stream. It is never changed.
type sharedHeader struct {
	fields  []Field
	vary    []string
	variant string // of the request that opened the stream
}

// variantOf returns a request's values of the fields that the stream varies by.
func (h *sharedHeader) variantOf(r *Request) string {
	var b []byte
	for _, name := range h.vary {
		if name != acceptEncoding && name != lastEventID { // the edge chooses these
			b = appendSelecting(appendLine(b, name), r, name)
		}
	}
	return string(b)
}

// mayShareEvents reports whether a request may get the same events as others with its key.
func (x *exchange) mayShareEvents() bool {
	r, rt := x.r, x.r.Route
	if !rt.ShareEvents || r.Method != http.MethodGet || !r.acceptsEvents() {
		return false
	}
	if x.conds.authorization && !slices.Contains(rt.Key.Headers, "authorization") {
		return false
	}
	return !sendsUnkeyedCookies(r)
}

// openEvents asks the origin for a stream that all requests with r's key may get.
func (c *Cache) openEvents(ctx context.Context, r *Request, lastID string) (*sharedHeader, io.ReadCloser, error) {
	out := c.outgoing(ctx, r, false)
	out.fields = setField(drop(out.fields, lastEventID), acceptEncoding, "identity")
	if lastID != "" {
		out.fields = append(out.fields, Field{lastEventID, lastID})
	}
	sent := time.Now()
	resp, fields, err := c.forward(&out)
	if err != nil {
		c.stats.FetchErrors.Add(1)
		return nil, nil, err
	}
	// ignore and strip_set_cookie are meant for stored responses, so this looks at the original header.
	directives, _ := effectiveControl(fields, r.Route.Targets)
	isPersonal := personal(r.Route, fields, &directives, false) != ""
	vary, _ := varyNames(fields)
	got := c.receive(r, resp, fields, sent)
	_, coded := fieldValue(got.fields, "content-encoding")
	if got.status != http.StatusOK || !isEvents(got.fields) || isPersonal || coded {
		_ = resp.Body.Close() // each client asks for itself
		if serverError(got.status) {
			return nil, nil, errors.New(resp.Status)
		}
		return nil, nil, relay.ErrNotShareable
	}
	h := &sharedHeader{fields: drop(got.fields, surrogateControl), vary: vary}
	h.variant = h.variantOf(r)
	return h, resp.Body, nil
}

// subscription is a client's part in the shared stream that fits its request.
type subscription struct {
	*relay.Subscriber[sharedHeader]
	x      *exchange
	key    string
	varied bool // it has moved on to the stream of its variant
}

// join subscribes to the stream of a key, in place of the current one.
func (s *subscription) join(key string) bool {
	c, r := s.x.cache, s.x.r.clone()
	var first *sharedHeader
	next := c.hubs.Subscribe(key, r.Route.EventsReplay, func(ctx context.Context, lastID string) (*sharedHeader, io.ReadCloser, error) {
		h, body, err := c.openEvents(ctx, r.clone(), lastID) // a trace of its own for each reconnect
		if first = cmp.Or(first, h); err == nil && h.variant != first.variant {
			_ = body.Close() // Vary has changed, so the stream may no longer fit its subscribers
			return nil, nil, relay.ErrNotShareable
		}
		return h, body, err
	})
	if next == nil {
		return false
	}
	if s.Subscriber != nil {
		s.Close()
	}
	s.Subscriber, s.key = next, key
	return true
}

// ready reports whether the stream is open and fits the request.
func (s *subscription) ready(wait bool) bool {
	if wait {
		select {
		case <-s.Opened():
		case <-s.x.hr.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
	h := s.Header()
	if h == nil {
		return false
	}
	variant := h.variantOf(s.x.r)
	if variant == h.variant || s.varied {
		return variant == h.variant
	}
	s.varied = true
	return s.join(s.key+variant) && s.ready(wait)
}

func (s *subscription) resume(id string) bool { return s.ready(false) && s.Resume(id) }

// shareEvents answers a miss from a shared stream. It reports false where it cannot.
func (x *exchange) shareEvents(fd found) bool {
	s := &subscription{x: x}
	if !s.join(fd.primary + "\n@origin:" + x.r.Route.Origin) { // a reload may name another origin
		return false
	}
	defer func() { s.Close() }() // the subscriber may have changed
	lastID, _ := x.r.Field(lastEventID)
	switch {
	case lastID == "" && !s.ready(true):
		return false
	case lastID == "" || s.resume(lastID):
		s.send(fd.fwd, s.Header(), nil)
		return true
	}
	// Only the origin knows what this client has missed.
	header, own, err := x.cache.openEvents(x.hr.Context(), x.r, lastID)
	if err == nil {
		defer func() { _ = own.Close() }() // read to its end, or given up
		s.send(fd.fwd, header, own)
	}
	return err == nil
}

// send sends the client's own stream, if it has one, until it has caught up, then the shared one.
func (s *subscription) send(fwd Fwd, header *sharedHeader, own io.ReadCloser) {
	x := s.x
	x.r.Outcome = Outcome{Fwd: fwd, Collapsed: own == nil, Detail: "shared-events"}
	drain, ok := x.beginLasting(relay.Events)
	if !ok {
		return
	}
	fields := append(without(header.fields, "date"), Field{"date", httpDate(time.Now())}, x.cache.statusField(x.r))
	x.writeHeader(http.StatusOK, ApplyRules(fields, x.r))
	x.flush()
	err := relay.ErrCaughtUp
	if own != nil {
		err = relay.CopyEvents(drain, relay.CatchUp(unbuffered{x}, s.resume), own)
		_ = own.Close() // now, not when the shared stream ends
	}
	if err == relay.ErrCaughtUp {
		err = s.Send(x.hr.Context(), drain, unbuffered{x})
	}
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}
