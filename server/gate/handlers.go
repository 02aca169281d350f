package gate

// handlers.go limits the requests that have a handler.
//
// Large and stale hits need a handler too. So that requests that wait for an origin cannot take them down,
// spare handlers exist beside limits.handlers. A spare handler sends a stored response or none.

import (
	"net/http"
	"sync/atomic"

	"edgecdn/request/message"
)

// handlersPerSpare is the ratio of limits.handlers to the spare handlers.
const handlersPerSpare = 8

// takeHandler reserves a handler, or else a spare one, until releaseHandler. It reports whether one was free.
func (x *Exchange) takeHandler(limits *Limits) bool {
	stats := &x.listener.stats
	switch {
	case incrementUpTo(&stats.HandlersBusy, limits.Handlers):
		x.holdsHandlerSlot = true
	case x.mayUseSpare() && incrementUpTo(&stats.SparesBusy, limits.Handlers/handlersPerSpare):
		x.Request.StoreOnly = true
	default:
		return false
	}
	return true
}

// mayUseSpare reports whether the store alone could serve the request. An authorization may wait for an origin.
func (x *Exchange) mayUseSpare() bool {
	req := &x.Request
	reads := req.Method == http.MethodGet || req.Method == http.MethodHead
	return reads && !req.HasBody && !x.needsAuthorization
}

func (x *Exchange) releaseHandler() {
	switch stats := &x.listener.stats; {
	case x.holdsHandlerSlot:
		stats.HandlersBusy.Add(-1)
	case x.Request.StoreOnly:
		stats.SparesBusy.Add(-1)
	}
}

func (x *Exchange) refuseForHandlers() Decision {
	x.listener.stats.HandlersRefused.Add(1)
	x.Reply.Fields = append(x.Reply.Fields, message.Field{Name: "retry-after", Value: "1"})
	return x.Refuse(http.StatusServiceUnavailable, "too many concurrent requests")
}

// incrementUpTo increments n unless it would exceed limit, and reports whether it did.
func incrementUpTo(n *atomic.Int64, limit int) bool {
	if n.Add(1) > int64(limit) {
		n.Add(-1)
		return false
	}
	return true
}
