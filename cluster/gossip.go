package cluster

// gossip.go starts memberlist and implements its delegates. memberlist calls them with its own locks
// held, and from the goroutine that reads packets. So they only copy data: they take no lock but
// Cluster.mu, do not call back into memberlist, and never block.

import (
	"log"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	inboxMax          = 4096 // gossiped messages that wait for their handlers
	broadcastMax      = 1024 // messages that wait to be gossiped
	handoffQueueDepth = 4096
	nameReclaimDelay  = time.Second // after this, a dead node's name may be reused at another address
)

// gossiper holds the memberlist instance and implements its delegates.
type gossiper struct {
	c          *Cluster
	memberlist atomic.Pointer[memberlist.Memberlist]
	queue      memberlist.TransmitLimitedQueue
	inbox      chan []byte
	aliveCount atomic.Int64 // live members, including this node
	// conflicts passes name conflicts to runMaintenance, which handles them outside memberlist's locks.
	conflicts chan nameConflict
}

type nameConflict struct {
	name                    string
	existingAddr, otherAddr netip.AddrPort
}

func (c *Cluster) newGossiper(mult int) *gossiper {
	g := &gossiper{c: c, inbox: make(chan []byte, inboxMax), conflicts: make(chan nameConflict, 4)}
	g.queue.NumNodes = func() int { return int(max(1, g.aliveCount.Load())) }
	g.queue.RetransmitMult = mult
	return g
}

// memberlistPreset returns memberlist's timing settings for a preset name.
func memberlistPreset(name string) *memberlist.Config {
	switch name {
	case "wan":
		conf := memberlist.DefaultWANConfig()
		conf.GossipInterval, conf.TCPTimeout = 200*time.Millisecond, 10*time.Second
		return conf
	case "local":
		return memberlist.DefaultLocalConfig()
	}
	return memberlist.DefaultLANConfig()
}

// start starts memberlist, whose goroutines run until its Shutdown.
func (g *gossiper) start(keyring *memberlist.Keyring) error {
	conf := memberlistPreset(g.c.cfg.Preset)
	conf.Name, conf.Label, conf.Keyring = g.c.cfg.Name, g.c.cfg.Label, keyring
	conf.Transport = g.c.transport
	conf.AdvertiseAddr, conf.AdvertisePort = g.c.transport.advertisedAddr.Addr().String(), int(g.c.transport.advertisedAddr.Port())
	conf.Delegate, conf.Events, conf.Alive, conf.Conflict, conf.Merge = g, g, g, g, g
	conf.Logger = log.New(&logAdapter{log: g.c.log, stats: &g.c.stats}, "", 0)
	conf.EnableCompression = false // messages are small or encrypted, so compression gains nothing
	conf.HandoffQueueDepth = handoffQueueDepth
	conf.DeadNodeReclaimTime = nameReclaimDelay
	list, err := memberlist.Create(conf)
	if err != nil {
		return err
	}
	g.memberlist.Store(list)
	return nil
}

// NodeMeta implements memberlist.Delegate. memberlist panics if the result exceeds limit.
func (g *gossiper) NodeMeta(limit int) []byte {
	g.c.mu.RLock()
	defer g.c.mu.RUnlock()
	b := metaOf(&g.c.self).encode()
	if len(b) > limit {
		return nil
	}
	return b
}

// NotifyMsg implements memberlist.Delegate. It copies b, which memberlist owns.
func (g *gossiper) NotifyMsg(b []byte) {
	if len(b) > GossipBytesMax+gossipHeaderMax {
		g.c.stats.GossipDropped.Add(1)
		return
	}
	select {
	case g.inbox <- append([]byte(nil), b...):
		g.c.stats.GossipReceived.Add(1)
	default:
		g.c.stats.GossipDropped.Add(1)
	}
}

// GetBroadcasts implements memberlist.Delegate.
func (g *gossiper) GetBroadcasts(overhead, limit int) [][]byte {
	return g.queue.GetBroadcasts(overhead, limit)
}

// LocalState implements memberlist.Delegate. It sends no state, because push/pull exchanges are rare
// and heartbeats already compare state twice a second.
func (g *gossiper) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (g *gossiper) MergeRemoteState([]byte, bool) {}

// NotifyAlive implements memberlist.AliveDelegate. It rejects invalid names, and new nodes if the
// member table is full. A node whose metadata is too new to decode is admitted without it.
func (g *gossiper) NotifyAlive(n *memberlist.Node) error {
	if !isName(n.Name, nameBytesMax) {
		return errInvalidName
	}
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	if n.Name == g.c.self.Name || g.c.members[n.Name] != nil || g.c.ensureCapacity() {
		return nil
	}
	return errTooManyNodes
}

// NotifyMerge implements memberlist.MergeDelegate. It is called on both sides of a join.
func (g *gossiper) NotifyMerge(group []*memberlist.Node) error {
	for _, n := range group {
		// memberlist reports no conflict with a suspect, such as this node's killed predecessor.
		if n.Name == g.c.cfg.Name && n.State == memberlist.StateSuspect && nodeAddress(n) != g.c.Address() {
			g.NotifyConflict(&memberlist.Node{Name: n.Name}, n)
		}
	}
	return g.c.checkMergeAllowed(group)
}

// NotifyJoin implements memberlist.EventDelegate.
func (g *gossiper) NotifyJoin(n *memberlist.Node) { g.c.markAlive(n) }

// NotifyUpdate implements memberlist.EventDelegate.
func (g *gossiper) NotifyUpdate(n *memberlist.Node) { g.c.markAlive(n) }

// NotifyLeave implements memberlist.EventDelegate.
func (g *gossiper) NotifyLeave(n *memberlist.Node) { g.c.markDeadOrLeft(n.Name) }

// NotifyConflict implements memberlist.ConflictDelegate.
func (g *gossiper) NotifyConflict(existing, other *memberlist.Node) {
	select {
	case g.conflicts <- nameConflict{existing.Name, nodeAddress(existing), nodeAddress(other)}:
	default:
	}
}

func nodeAddress(n *memberlist.Node) netip.AddrPort {
	ip, _ := netip.AddrFromSlice(n.Addr)
	return netip.AddrPortFrom(ip.Unmap(), n.Port)
}

// gossipMessage is a message in memberlist's broadcast queue. It never invalidates another.
type gossipMessage []byte

// Invalidates implements memberlist.Broadcast.
func (gossipMessage) Invalidates(memberlist.Broadcast) bool { return false }

// Message implements memberlist.Broadcast.
func (a gossipMessage) Message() []byte { return a }

// Finished implements memberlist.Broadcast.
func (gossipMessage) Finished() {}

// UniqueBroadcast implements memberlist.UniqueBroadcast, so the queue skips its search for messages to
// invalidate.
func (gossipMessage) UniqueBroadcast() {}

// gossip queues a message for gossip, unless it is too large for a packet. memberlist would keep such a
// message forever without sending it.
func (c *Cluster) gossip(kind byte, origin string, payload []byte) {
	if len(payload) > GossipBytesMax {
		return
	}
	g := c.gossiper
	g.queue.QueueBroadcast(gossipMessage(encodeGossip(kind, origin, payload)))
	c.stats.GossipSent.Add(1)
	if n := g.queue.NumQueued(); n > broadcastMax {
		g.queue.Prune(broadcastMax)
		c.stats.GossipDropped.Add(uint64(n - broadcastMax))
	}
}

// receiveGossip passes a gossiped message to its handler, and relays it if it was new.
func (c *Cluster) receiveGossip(b []byte) {
	kind, origin, payload, err := decodeGossip(b)
	if err != nil || origin == c.cfg.Name {
		return
	}
	isNew := false
	switch {
	case kind == kindFacts:
		isNew, _ = c.facts.merge(payload)
	case kind >= KindMin && c.handlers[kind] != nil:
		isNew = c.handlers[kind](origin, payload)
	}
	if isNew {
		c.gossip(kind, origin, payload)
	}
}
