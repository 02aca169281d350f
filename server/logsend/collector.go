package logsend

// collector.go remembers what a collector has taken.

import "sync"

// partsBeforeGrowth is how many parts a collector takes before it is offered twice the size. Its limit may have been
// raised, or a passing fault may have looked like a limit.
const partsBeforeGrowth = 64

// collector is what the deliveries to one destination know about it. The zero value is ready.
type collector struct {
	mu          sync.Mutex
	clock       uint64 // orders events, also those at the same time
	lastTakenAt uint64 // when the latest request that it has taken was sent
	partBytes   int    // of lines in a request; 0 if no limit is known
	partsTaken  int    // since partBytes has changed
}

// now returns a moment after all earlier ones.
func (c *collector) now() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clock++
	return c.clock
}

func (c *collector) recordTaken(sentAt uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.lastTakenAt = max(c.lastTakenAt, sentAt)
}

// hasTakenSince reports whether the collector has taken a request that was sent after a moment. A request that was
// already under way says nothing about that time.
func (c *collector) hasTakenSince(moment uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastTakenAt > moment
}

// partBytesMax returns how much of a segment one request should carry.
func (c *collector) partBytesMax() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partBytes == 0 {
		return segmentBytesMax
	}
	return c.partBytes
}

// limitParts records that the collector has taken parts of this size, after it had refused them together.
func (c *collector) limitParts(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.partBytes == 0 || bytes < c.partBytes {
		c.partBytes = bytes
	}
	c.partsTaken = 0
}

// countFullPart records that the collector has taken a part that partBytesMax has cut short.
func (c *collector) countFullPart() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.partsTaken++
	if c.partsTaken == partsBeforeGrowth {
		c.partBytes = min(2*c.partBytes, segmentBytesMax)
		c.partsTaken = 0
	}
}
