package proxy

// events.go relays server-sent events.

import (
	"context"
	"net/http"

	"edgecdn/request/message"
	"edgecdn/request/relay"
)

// copyEvents sends an event stream whose header has been written. coded is true if the origin
// has compressed it.
func (x *Responder) copyEvents(drain context.Context, resp *http.Response, coded bool) {
	x.Flush()
	var err error
	if coded || x.r.Method != http.MethodGet || resp.ContentLength >= 0 {
		// Either event boundaries cannot be found, or the client would mistake an early close for the
		// end of the body. A drain treats such a stream like any other response.
		err = relay.Copy(flushWriter{x}, resp.Body)
	} else {
		err = relay.CopyEvents(drain, flushWriter{x}, resp.Body)
	}
	switch {
	case err == nil && drain.Err() == nil:
		x.WriteTrailers(message.Trailers(resp))
	case err != nil:
		panic(http.ErrAbortHandler)
	}
}
