package cluster

// size.go limits the size of a cluster and the state kept for departed nodes.

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
)

const (
	// NodesMax limits the running nodes of a cluster. Dead and departed nodes do not count.
	NodesMax = 64
	// knownNodesMax limits the known nodes, including dead and departed ones.
	knownNodesMax = 256
	// orphanFactsMax limits the "gone" and "out" facts about nodes that are no longer known.
	orphanFactsMax = 512
	departedTTL    = 72 * time.Hour
)

var errClusterFull = fmt.Errorf("the cluster is full: the limit is %d running nodes; this node joins when another stops", NodesMax)

// SizeLimitError returns an error while the size limit keeps this node out of its cluster.
func (c *Cluster) SizeLimitError() error {
	if c.refusedGroupSize.Load() > 0 {
		return errClusterFull
	}
	return nil
}

// checkMergeAllowed decides whether this node and its peers may merge with another group of nodes. Both
// sides of a join run it; if only one agrees, gossip completes the join. A known member is never
// refused, because it may still have clients and would miss purges. So returning members, and nodes
// that join concurrently through different members, can exceed the limit.
func (c *Cluster) checkMergeAllowed(group []*memberlist.Node) error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	ours, theirs := c.gossiper.aliveCount.Load(), int64(0)
	for _, n := range group {
		if !isRunning(n) {
			continue
		}
		if n.Name == c.self.Name || c.members[n.Name] != nil {
			return nil
		}
		theirs++
	}
	if ours+theirs <= c.nodesMax {
		return nil
	}
	c.stats.MembersForgotten.Add(1)
	if ours < theirs && c.refusedGroupSize.Swap(ours) == 0 {
		c.queueEvent(errClusterFull.Error(), c.self.Name, &c.self)
	}
	return errClusterFull
}

func isRunning(n *memberlist.Node) bool {
	return n.State == memberlist.StateAlive || n.State == memberlist.StateSuspect
}

// ensureCapacity reports whether another member can be added, and evicts the oldest absent one if
// necessary. Dead nodes are evicted last, because they may only be partitioned. c.mu is held.
func (c *Cluster) ensureCapacity() bool {
	if len(c.members) < knownNodesMax-1 {
		return true
	}
	c.stats.MembersForgotten.Add(1)
	return c.removeOldest(c.hasDeparted) || c.removeOldest(func(m *Member) bool { return m.Status != Alive })
}

func (c *Cluster) removeOldest(among func(*Member) bool) bool {
	var oldest *Member
	for _, m := range c.members {
		if among(m) && (oldest == nil || m.StatusChangedAt.Before(oldest.StatusChangedAt)) {
			oldest = m
		}
	}
	if oldest != nil {
		delete(c.members, oldest.Name)
	}
	return oldest != nil
}

// hasDeparted reports whether a node has left or was declared gone. c.mu is held.
func (c *Cluster) hasDeparted(m *Member) bool {
	return m.Status == Left || m.Status == Dead && c.goneNodes[m.Name]
}

// pruneDeparted confirms recent departures, and removes nodes that departed long ago. If there are too
// many facts about removed nodes, it also deletes the oldest.
func (c *Cluster) pruneDeparted(now time.Time) {
	facts, gone := c.facts.All(KindGone), make(map[string]bool)
	for _, f := range facts {
		gone[f.Key] = true
	}
	facts = append(facts, c.facts.All(KindOut)...)
	c.mu.Lock()
	alone := c.gossiper.aliveCount.Load() <= 1
	if alone && len(gone) > len(c.goneNodes) {
		wakeUp(c.rejoinNow) // this may be the last node now
	}
	c.goneNodes = gone
	for name, m := range c.members {
		if m.LeftUnconfirmed && c.self.Phase == Serving {
			m.LeftUnconfirmed, c.membersChanged = false, true
		}
		// Time must not decide whether this is the last node: the others may have continued without it.
		needed := alone && (len(c.cfg.Seeds) > 0 || (m.LeftUnconfirmed && !gone[name]))
		if c.hasDeparted(m) && !needed && now.Sub(m.StatusChangedAt) > departedTTL {
			delete(c.members, name)
			c.membersChanged = true
		}
	}
	orphans := slices.DeleteFunc(facts, func(f Fact) bool {
		name := strings.TrimPrefix(f.Key, NodeOutOfServiceKey(""))
		return strings.HasPrefix(f.Key, SiteOutOfServiceKey("")) || name == c.self.Name || c.members[name] != nil
	})
	c.mu.Unlock()
	if len(orphans) > orphanFactsMax && !c.Searching() {
		oldest := slices.MinFunc(orphans, func(a, b Fact) int { return a.Time.Compare(b.Time) })
		c.facts.mu.Lock()
		defer c.facts.mu.Unlock()
		c.facts.drop(&oldest, now)
	}
}
