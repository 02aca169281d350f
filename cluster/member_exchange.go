package cluster

// A node sends its member list at the start of each stream. That way a node that is new or has lost its
// disk learns about offline members, which gossip does not report but purges must wait for. All
// releases read this message; departures.go extends it.

import (
	"encoding/binary"
	"net/netip"
	"time"
)

const addressBytesMax = 64

// encodeMembers encodes the members that have not left. With sizes in bytes: count 2, then per member:
// name 1+n, site 1+n, address 1+n, release 1, seconds since its status changed 4.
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
		b = binary.BigEndian.AppendUint32(b, uint32(min(max(now.Sub(m.StatusChangedAt), 0)/time.Second, 1<<31)))
	}
	binary.BigEndian.PutUint16(b, uint16(count))
	return b
}

// mergeMembers adds the members that only the peer knows. They count as dead until gossip reports them
// alive.
func (c *Cluster) mergeMembers(b []byte, now time.Time) error {
	r := reader{b: b}
	n := int(r.uint16())
	c.mu.Lock()
	defer c.mu.Unlock()
	for range min(n, knownNodesMax) {
		m := &Member{Name: r.text(nameBytesMax), Site: r.text(siteBytesMax), Status: Dead}
		address := r.text(addressBytesMax)
		m.Release, m.StatusChangedAt = r.byte(), now.Add(-time.Duration(r.uint32())*time.Second)
		if r.err != nil {
			return r.err
		}
		m.Address, _ = netip.ParseAddrPort(address)
		if c.members[m.Name] == nil {
			c.addAbsentMember(m)
		}
	}
	return nil
}
