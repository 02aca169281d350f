package origin

import (
	"errors"
	"time"

	"edgecdn/internal/trace"
)

// traceAttempt adds an attempt that has ended to the request's trace.
func (c *call) traceAttempt(t *attempt) {
	if t.lease == nil { // no endpoint was picked
		return
	}
	ended := trace.Try{Endpoint: t.lease.Address(), Took: t.elapsed}
	if t.err == nil {
		ended.Status = t.resp.StatusCode
	} else if e, ok := errors.AsType[*Error](t.err); ok {
		ended.Error = string(e.Kind)
	} else {
		ended.Error = "canceled"
	}
	trace.From(c.Context()).AddTry(ended)
}

// traceCanceledAttempt adds a hedged attempt that lost and is still running.
func (c *call) traceCanceledAttempt(t *attempt) {
	trace.From(c.Context()).AddTry(trace.Try{Endpoint: t.lease.Address(), Error: "canceled", Took: time.Since(t.start)})
}
