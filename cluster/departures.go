package cluster

// Gossip reports a node's departure only to those that run at that moment. So peers also
// exchange the last arrival or departure of each member: a node that was down neither waits
// for one that has left, nor overlooks one that has returned and is now cut off.

import (
	"encoding/binary"
	"net/netip"
	"time"
)

// lastEvent returns when a member left or, if it has not, when its process was first seen.
func (m *Member) lastEvent() time.Time {
	if m.Status == Left || m.firstSeen.IsZero() {
		return m.Since
	}
	return m.firstSeen
}

// supersedes reports whether m is later news of a node than other.
func (m *Member) supersedes(other *Member) bool {
	if m.process == other.process && m.process != 0 {
		return m.Status == Left && other.Status != Left
	}
	// Without a process, the time may be that of a death which was really a missed goodbye.
	return (m.Status == Left || m.process != 0) && m.lastEvent().After(other.lastEvent())
}

// encodeHistory encodes the absent members, or all. Each is: name 1+n, site 1+n, address 1+n,
// release 1, status 1, process 8, and the ages of Since and of lastEvent in nanoseconds, 8 each.
// Ages do not depend on how the clocks of two nodes differ.
func (c *Cluster) encodeHistory(now time.Time, all bool) (b []byte) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	for _, m := range c.members {
		if m.Status == Alive && !all {
			continue
		}
		b = appendText(b, m.Name, nameBytesMax)
		b = appendText(b, m.Site, siteBytesMax)
		b = appendText(b, m.Address.String(), addressBytesMax)
		b = binary.BigEndian.AppendUint64(append(b, m.Release, byte(m.Status)), m.process)
		for _, at := range []time.Time{m.Since, m.lastEvent()} {
			b = binary.BigEndian.AppendUint64(b, uint64(max(now.Sub(at), 0)))
		}
	}
	return b
}

// mergeHistory takes a peer's encodeHistory. Only gossip decides that a node is alive.
func (c *Cluster) mergeHistory(b []byte, now time.Time) error {
	r := reader{b: b}
	past := func() time.Time { return now.Add(-max(time.Duration(r.uint64()), 0)) }
	c.mu.Lock()
	defer c.mu.Unlock()
	for n := 0; n < knownNodesMax && len(r.b) > 0; n++ {
		m := &Member{Name: r.text(nameBytesMax), Site: r.text(siteBytesMax)}
		m.Address, _ = netip.ParseAddrPort(r.text(addressBytesMax))
		m.Release, m.Status, m.process, m.Since, m.firstSeen = r.byte(), Status(r.byte()), r.uint64(), past(), past()
		if r.err != nil {
			return r.err
		}
		if m.Status != Left {
			m.Status = Dead
		}
		switch ours := c.members[m.Name]; {
		case ours == nil:
			c.addAbsent(m)
		case ours.Status == Alive:
		case m.supersedes(ours):
			c.historyDue = c.historyDue || ours.Status != m.Status
			ours.Status, ours.Since, ours.firstSeen, ours.process, ours.Address = m.Status, m.Since, m.firstSeen, m.process, m.Address
			c.changed = true
		case ours.Status != m.Status && ours.supersedes(m):
			c.historyDue = true // the peer is out of date
		}
	}
	return nil
}

// addAbsent adds a node that only a peer knows. c.mu is held.
func (c *Cluster) addAbsent(m *Member) {
	if !isName(m.Name, nameBytesMax) || m.Site != "" && !isName(m.Site, siteBytesMax) || m.Name == c.self.Name {
		return
	}
	if c.departed(m) && len(c.members) >= knownNodesMax-1 || !c.ensureCapacity() {
		return
	}
	c.members[m.Name], c.changed = m, true
	if !c.departed(m) {
		c.queueEvent("a peer reported a node that is offline or has just joined", m.Name, m)
	}
}

// sendHistory sends the absent members to all peers if there is news of them.
func (c *Cluster) sendHistory(now time.Time) {
	c.mu.Lock()
	due := c.historyDue
	c.historyDue = false
	c.mu.Unlock()
	if due {
		frame := appendFrame(nil, 0, kindHistory, c.encodeHistory(now, false))
		for _, s := range c.allStreams() {
			_ = s.send(frame) // a full queue is counted
		}
	}
}
