package cluster

// Whom a node knows is the first thing that it tells each peer on a new stream. So a node
// that is new, or has lost its disk, learns of those who are away, of whom gossip says
// nothing: purges wait for them. All releases read this message; departures.go adds to it.

import (
	"encoding/binary"
	"net/netip"
	"time"
)

const addressBytesMax = 64

// knownMembers encodes those who have not said goodbye: count 2, each: name 1+n, site
// 1+n, address 1+n, release 1, seconds since its status changed 4.
func (c *Cluster) encodeMembers(now time.Time) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	count := 0
	b := []byte{0, 0}
	for _, m := range c.members {
		if m.Status == Left {
			continue
		}
		count++
		b = appendText(b, m.Name, nameBytesMax)
		b = appendText(b, m.Site, siteBytesMax)
		b = appendText(b, m.Address.String(), addressBytesMax)
		b = append(b, m.Release)
		b = binary.BigEndian.AppendUint32(b, uint32(min(max(now.Sub(m.Since), 0)/time.Second, 1<<31)))
	}
	binary.BigEndian.PutUint16(b, uint16(count))
	return b
}

// learn takes the members that a peer knows and this node does not: for dead, until
// gossip says that they live.
func (c *Cluster) mergeMembers(b []byte, now time.Time) error {
	r := reader{b: b}
	n := int(r.uint16())
	c.mu.Lock()
	defer c.mu.Unlock()
	for range min(n, knownNodesMax) {
		m := &Member{Name: r.text(nameBytesMax), Site: r.text(siteBytesMax), Status: Dead}
		address := r.text(addressBytesMax)
		m.Release, m.Since = r.byte(), now.Add(-time.Duration(r.uint32())*time.Second)
		if r.err != nil {
			return r.err
		}
		m.Address, _ = netip.ParseAddrPort(address)
		if c.members[m.Name] == nil {
			c.addAbsent(m)
		}
	}
	return nil
}
