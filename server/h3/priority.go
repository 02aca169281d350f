package h3

// priority.go passes response priorities (RFC 9218) to quic-go's scheduler. They come from the Priority
// header or a PRIORITY_UPDATE frame.

import (
	"github.com/quic-go/quic-go"

	"edgecdn/server/gate"
)

func setPriority(s *quic.Stream, p gate.Priority) { s.SetPriority(int8(p.Urgency), !p.Sequential) }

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
	if stream, ok := c.asyncStreams[id]; ok {
		setPriority(stream, p)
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
