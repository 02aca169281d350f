package cache

// events.go relays server-sent events.

import (
	"context"
	"net/http"

	"edgecdn/relay"
)

// acceptsEvents reports whether the response may well be an event stream. Its header may
// then be late, so the request neither waits for another's fetch nor makes others wait.
func (r *Request) acceptsEvents() bool {
	accept, _ := r.Field("accept")
	return r.graphQL == nil && relay.AcceptsEvents(accept) // urql offers it with every query
}

func isEvents(fields []Field) bool {
	contentType, _ := fieldValue(fields, "content-type")
	return relay.IsEvents(contentType)
}

// copyEvents sends an event stream whose header has been written. coded says that the origin
// has compressed it.
func (x *exchange) copyEvents(drain context.Context, resp *http.Response, coded bool) {
	x.flush()
	var err error
	if coded || x.r.Method != http.MethodGet || resp.ContentLength >= 0 {
		// The ends of events cannot be seen, or the client would take an early end for the
		// real one. A drain treats these like any other response.
		err = relay.Copy(unbuffered{x}, resp.Body)
	} else {
		err = relay.CopyEvents(drain, unbuffered{x}, resp.Body)
	}
	switch {
	case err == nil && drain.Err() == nil:
		x.writeTrailers(trailersOf(resp))
	case err != nil:
		panic(http.ErrAbortHandler)
	}
}
