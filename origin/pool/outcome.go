package pool

// outcome.go describes the result of a request, as callers report it to Lease.Observe.

import "time"

// OutcomeKind says how a request ended.
type OutcomeKind uint8

// The kinds from BadResponse to NoConnection are failures, for which the endpoint may be at fault.
const (
	Success      OutcomeKind = iota
	BadResponse              // a failure status, or a response that is invalid or cut short
	NoResponse               // the request was sent, and then came a timeout or the end of the connection
	Declined                 // the endpoint said that it has not processed the request, as with REFUSED_STREAM
	NoConnection             // the request was not sent
	Canceled                 // the caller gave up, or the endpoint is not at fault
	Abandoned                // a client gave up while it waited only for the endpoint; the pool may call that a timeout
)

// Outcome is the result of a request.
type Outcome struct {
	Kind OutcomeKind
	// Latency is the time until the response header or the failure. For a canceled or abandoned request, it is only
	// a lower bound.
	Latency time.Duration
	// Status is the status of the HTTP response, even if it is no failure; 0 if there is none.
	Status int
	// Err and Fault describe a failure to operators. They may be unset.
	Err   error
	Fault Fault
}

func (o Outcome) isFailure() bool { return o.Kind != Success && !o.isCanceled() }

func (o Outcome) isCanceled() bool { return o.Kind == Canceled || o.Kind == Abandoned }

// hasResponse reports whether the endpoint has shown that it is alive.
func (o Outcome) hasResponse() bool {
	return o.Kind == Success || o.Kind == BadResponse || o.Kind == Declined
}

// mayBeDueToURL reports whether the endpoint may have begun to work on the failed request.
func (o Outcome) mayBeDueToURL() bool { return o.Kind == BadResponse || o.Kind == NoResponse }
