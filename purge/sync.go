package purge

// sync.go decides when a node that has started knows every converged purge. Receipts do not wait for a
// node that has left, so nodes that return together may all lack the same purge. A node is synced once it
// has caught up with a peer that is synced and unfenced, or with every node that may have purges.

import (
	"fmt"
	"strings"
)

// mayHavePurges reports whether the peer may be the only node that has a converged purge.
func (p *peer) mayHavePurges() bool { return !p.Gone && (!p.Left || p.LeftUnconfirmed) }

// awaitedPeers returns the peers that may have purges, and whose positions or members are still unknown.
func (m *machine) awaitedPeers() (names []string) {
	for _, p := range m.sortedPeers() {
		if p.mayHavePurges() && !(p.positionsCompared && p.membersKnown) {
			names = append(names, p.Name)
		}
	}
	return names
}

// isLastNode reports whether this node has stopped looking for peers, and all that it knows were declared
// gone. It is not enough that they have left: they may have returned, and confirmed purges without it.
// Nor is it enough to know none: the node may have lost its list of members.
func (m *machine) isLastNode() bool {
	for _, p := range m.peers {
		if !p.Gone || (p.Reachable && !p.positionsCompared) {
			return false
		}
	}
	return len(m.peers) > 0 && !m.discoveringPeers
}

// updateSynced records the known entries as soon as they include all converged purges, and sets synced
// when they are applied.
func (m *machine) updateSynced() {
	if m.syncTargets == nil {
		// A new node without seeds knows no members until it meets a peer.
		if m.startedEmpty {
			return
		}
		heardEnough := m.comparedWithAll() && (m.comparedWithSynced || len(m.awaitedPeers()) == 0)
		if !heardEnough && !m.isLastNode() {
			return
		}
		m.syncTargets = map[Incarnation]uint64{}
		for log, t := range m.unconfirmedLogs {
			m.syncTargets[log] = t.highestKnownNumber
		}
	}
	for log, number := range m.syncTargets {
		if t := m.logs[log]; t != nil && t.number < number {
			return
		}
	}
	m.synced, m.syncTargets = true, nil
}

// isCaughtUp reports whether a process that takes over from this one may start synced. The node stays a
// member meanwhile, so no purge converges without it.
func (m *machine) isCaughtUp() bool {
	for _, t := range m.unconfirmedLogs {
		if t.number < t.highestKnownNumber {
			return false
		}
	}
	return m.synced && !m.fenced
}

// inherit takes the previous process's isCaughtUp. That says nothing about a log that was lost since.
func (m *machine) inherit(caughtUp bool) { m.synced = caughtUp && !m.startedEmpty }

// describeFence returns the reason for the fence and, if only an operator can end a wait, the remedy.
func (m *machine) describeFence() string {
	if !m.startupFence || m.synced || m.syncTargets != nil || m.comparedWithSynced {
		return m.fenceReason
	}
	names := m.awaitedPeers()
	switch {
	case len(names) == 0 && m.hasNoOtherMembers():
		return m.fenceReason + "; if no peer will return, " + m.describeLastNodeRemedy() + ", or run edge nodes release"
	case len(names) == 0:
		return m.fenceReason + "; if no peer will return, run edge nodes release"
	case len(names) == 1 && m.comparedWithAll():
		return fmt.Sprintf("this node may lack purges that only %[1]s has: start %[1]s or, if it will not return, run edge nodes gone %[1]s", names[0])
	case len(names) > awaitedNamesMax:
		names = append(names[:awaitedNamesMax], fmt.Sprintf("%d more", len(names)-awaitedNamesMax))
	}
	return fmt.Sprintf("this node may lack purges from %s: start the missing nodes, or lift the fence with edge nodes release", strings.Join(names, ", "))
}

// describeLastNodeRemedy returns the next step that lets this node start without peers.
func (m *machine) describeLastNodeRemedy() string {
	if len(m.peers) == 0 {
		return "remove cluster.seeds and restart"
	}
	for _, p := range m.sortedPeers() {
		if !p.Gone {
			return "run edge nodes gone " + p.Name
		}
	}
	return "remove the other nodes from cluster.seeds and reload"
}

const awaitedNamesMax = 3
