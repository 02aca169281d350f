package h3

// priority.go passes response priorities (RFC 9218) to quic-go's scheduler. They come from the Priority
// header or a PRIORITY_UPDATE frame.

import (
	"github.com/quic-go/quic-go"

	"edgecdn/server/gate"
)

// urgentBytesMax is how much of a response may be more urgent than the default. Chromium gives a download the
// urgency of a page, so it would keep the site's scripts and images waiting until it ends. No inline hit is longer.
const urgentBytesMax = 1 << 20

// priorityState is what overrides a request's Priority header.
type priorityState struct {
	update    gate.Priority // of the latest PRIORITY_UPDATE (RFC 9218 7)
	isUpdated bool
	isLong    bool // the response has exceeded urgentBytesMax
}

// applyPriority passes the response's current priority to the scheduler.
func (r *request) applyPriority() {
	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	r.applyPriorityLocked()
}

func (r *request) applyPriorityLocked() {
	p := r.priority.update
	if !r.priority.isUpdated { // an update can arrive while the header is being read
		p = r.head.Priority
	}
	if r.priority.isLong {
		p.Urgency = max(p.Urgency, gate.DefaultPriority.Urgency)
	}
	r.stream.SetPriority(int8(p.Urgency), !p.Sequential)
}

// countBodyBytes counts n bytes that are about to be written, and ends the urgency of a long response.
func (r *request) countBodyBytes(n int) {
	wasLong := r.bodyBytesWritten > urgentBytesMax
	r.bodyBytesWritten += int64(n)
	if wasLong || r.bodyBytesWritten <= urgentBytesMax {
		return
	}
	r.conn.mu.Lock()
	defer r.conn.mu.Unlock()
	r.priority.isLong = true
	r.applyPriorityLocked()
}

// reprioritise applies a PRIORITY_UPDATE, or stores it if the request has not arrived yet.
func (c *conn) reprioritise(id quic.StreamID, value string) error {
	limits := c.limits()
	if err := c.countIgnored(); err != nil {
		return err
	}
	p := gate.ParsePriority(value)
	c.mu.Lock()
	defer c.mu.Unlock()
	if id%4 != 0 || int64(id/4) >= c.requestCount+int64(limits.Streams)+priorityUpdateStreamSlack {
		return newConnectionError(codeIDError, "PRIORITY_UPDATE for an invalid stream") // RFC 9218 7.2
	}
	if r, ok := c.asyncRequests[id]; ok {
		r.priority.update = p
		r.priority.isUpdated = true
		r.applyPriorityLocked()
		return nil
	}
	if id < c.nextID {
		return nil // already served
	}
	if _, known := c.pendingPriorities[id]; !known && len(c.pendingPriorities) >= limits.Streams {
		c.engine.stats.PrioritiesDropped.Add(1)
		return nil
	}
	if c.pendingPriorities == nil {
		c.pendingPriorities = map[quic.StreamID]gate.Priority{}
	}
	c.pendingPriorities[id] = p
	return nil
}
