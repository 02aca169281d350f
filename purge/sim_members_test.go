package purge

import (
	"maps"
	"slices"
)

func (s *sim) updateMembers(n *simNode) {
	all := []Peer{{Name: n.name, Self: true, Gone: n.name == s.goneNodeName}}
	for _, other := range s.nodes {
		if other != n && n.members[other.name] {
			all = append(all, Peer{Name: other.name, Gone: other.name == s.goneNodeName, Alive: n.reachable[other.name], Reachable: n.reachable[other.name], SupportsComparison: !n.oldRelease && !other.oldRelease})
		}
	}
	s.step(n, event{kind: evPeers, peers: all, ok: n.discoveringPeers})
}

func (s *sim) declareGone(name string) {
	s.goneNodeName = name
	for _, n := range s.nodes {
		s.updateMembers(n)
	}
}

// exchangeMembers merges the member lists of two nodes that have just connected, and of all nodes
// connected to them.
func (s *sim) exchangeMembers(a, b *simNode) {
	if a.discoveringPeers, b.discoveringPeers = false, false; !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return len(n.members) < len(s.nodes) }) {
		s.updateMembers(a) // the other nodes already know all members
		s.updateMembers(b)
		return
	}
	known, within := map[string]bool{}, map[string]*simNode{a.name: a, b.name: b}
	for grown := true; grown; {
		grown = false
		for _, n := range within {
			for name := range n.reachable {
				if n.reachable[name] && within[name] == nil {
					within[name], grown = s.byName[name], true
				}
			}
		}
	}
	for name, n := range within {
		known[name] = true
		if !s.hideAbsentMembers {
			maps.Copy(known, n.members)
		}
	}
	for _, n := range s.nodes {
		if within[n.name] != nil && n.up {
			maps.Copy(n.members, known)
			s.updateMembers(n)
		}
	}
}

// recordGuaranteeForAll records that a converged receipt covers every member known to the reporting
// node or its reachable peers.
func (s *sim) recordGuaranteeForAll(by *simNode, p *simPurge) {
	for _, member := range s.nodes {
		if member != by && !by.reachable[member.name] {
			continue
		}
		for name := range member.members {
			s.recordPurgeGuarantee(name, p)
		}
	}
}
