package origin

// abandoned.go finds the requests whose client gave up while it waited only for the endpoint. The pool decides whether
// they are timeouts.

import (
	"context"
	"time"

	"edgecdn/request/relay"
)

// wasAbandoned reports whether the client gave up while it waited only for t's endpoint.
func (c *call) wasAbandoned(t *attempt) bool {
	ctx := c.Context()
	endedByEdge := context.Cause(ctx) != ctx.Err() // such as a fetch that a peer has overtaken
	if !contextDone(ctx) || endedByEdge || c.mayHaveWaitedForClient(t) {
		return false
	}
	if c.isGRPC {
		return c.reachedDeadline(t)
	}
	return !c.user.Upload && !c.acceptsEvents // a stream may have waited for its first event
}

// expiredAtEndpoint reports whether t's response only says that the call's deadline has passed. A gRPC library sends
// that even if all handlers hang, and it may arrive before edge's own timer fires.
func (c *call) expiredAtEndpoint(t *attempt) bool {
	if !c.isGRPC || t.err != nil {
		return false
	}
	return relay.ParseCode(t.headerValue("Grpc-Status")) == relay.DeadlineExceeded && c.reachedDeadline(t)
}

// reachedDeadline reports whether t ended at about the call's deadline. The client, edge and the endpoint each have a
// timer for it.
func (c *call) reachedDeadline(t *attempt) bool {
	deadline, ok := c.Context().Deadline()
	return ok && time.Until(deadline) < t.elapsed/10
}

// mayHaveWaitedForClient reports whether t's endpoint may have lacked the request's body for more than a moment.
// Otherwise any client could make an endpoint seem to hang, by holding its body back.
func (c *call) mayHaveWaitedForClient(t *attempt) bool {
	if c.body == nil {
		return false
	}
	return c.hasHeader("expect") || c.body.wasAwaitedAfter(t.start.Add(t.elapsed/10))
}
