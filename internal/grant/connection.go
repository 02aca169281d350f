package grant

import (
	"math"
	"sync"
)

// Connection is what has been promised to a connection that carries many streams.
//
// Such a connection announces its windows before any stream is admitted. It may announce large ones while memory is
// plentiful, and pays nothing for that. Instead, each stream that could fill them claims its part when it is admitted.
// The zero value is ready, and safe for concurrent use.
type Connection struct {
	mu                         sync.Mutex
	streamWindow, sharedWindow int // as announced; 0 if they are small
	claimedBytes               int // may exceed sharedWindow
	priceBytes                 int
	growth                     Window // has the ledger and the holder from Open to Close
}

// Announce records the first window of each stream, and the window that all streams share.
func (c *Connection) Announce(streamWindow, sharedWindow int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streamWindow, c.sharedWindow = streamWindow, sharedWindow
}

// Open promises the connection's own price to h's group, unless isChecked is set and that group has its share.
// It succeeds at most once, before any claim.
func (c *Connection) Open(l *Ledger, h Holder, priceBytes int, isChecked bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !l.admitConnection(h.Group, priceBytes, isChecked) {
		return false
	}
	c.growth, c.priceBytes = NewWindow(l, h, 0, math.MaxInt), priceBytes
	return true
}

// Group returns the group that pays for the connection, or "" if there is none yet.
func (c *Connection) Group() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.growth.holder.Group
}

// ClaimFor returns how many bytes a stream can buffer beyond a small window, and what Claim would promise for them.
// length is negative if the stream's length is unknown.
func (c *Connection) ClaimFor(length int64) (claim, price int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if length < 0 {
		length = math.MaxInt64
	}
	claim = max(int(min(length, int64(c.streamWindow)))-SmallWindow, 0)
	return claim, c.priceOfClaim(claim)
}

// Claim adds to the claims, whatever the share. A negative claim undoes an earlier one.
func (c *Connection) Claim(claim int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.claim(claim)
}

func (c *Connection) claim(claim int) {
	if l := c.growth.ledger; l != nil {
		l.Add(c.growth.holder, c.priceOfClaim(claim))
		c.claimedBytes += claim
	}
}

func (c *Connection) priceOfClaim(claim int) int {
	return inPackets(min(c.claimedBytes+claim, c.sharedWindow)) - inPackets(min(c.claimedBytes, c.sharedWindow))
}

// inPackets returns the most memory that waiting bytes take. Over QUIC, a packet with 1,150 bytes takes 1.7 kB.
func inPackets(bytes int) int { return bytes + bytes/2 }

// Grow reports whether the shared window may grow by bytes. That cannot be taken back, so the grant lasts until Close.
func (c *Connection) Grow(bytes int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.growth.ledger != nil && c.growth.request(c.growth.size+inPackets(bytes)) > 0
}

// Close returns the price, the claims and the grants.
func (c *Connection) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if l := c.growth.ledger; l != nil {
		c.claim(-c.claimedBytes)
		l.release(&l.connections, Holder{Group: c.growth.holder.Group}, c.priceBytes)
		c.growth.Close()
	}
}
