package purge

// peers.go is what a node knows of the others, and so what receipts say.

import (
	"bytes"
	"maps"
	"slices"
	"strings"
	"time"
)

// Peer is a node of the cluster as membership sees it.
type Peer struct {
	Name string
	// Self: it is this node.
	Self bool
	// Alive: membership takes it for alive. Reachable: there is a stream to it.
	Alive, Reachable bool
	// Left: it said goodbye. Gone: an operator has declared it gone.
	Left, Gone bool
	// FirstRelease: it takes the URLs of a purge for no more than what they say, byte by
	// byte.
	FirstRelease bool
	// Compares: it reads and sends kindComparison. Earlier releases list only 96 logs.
	SupportsComparison bool
}

const (
	peersMax      = 256
	milestonesMax = 64
)

// peer is another node.
type peer struct {
	Peer
	compared     bool // since it became reachable
	membersKnown bool // since then: whom it knows is among our peers
	fenced       bool
	ownLog       Incarnation
	logs         map[Incarnation]*peerLog
	lags         map[Incarnation]lag // see lag.go
}

// peerLog is how far a peer is with one log.
type peerLog struct {
	highest uint64 // at the most
	// has and floor are as the peer last said: what it can give is between them.
	reported, floor uint64
	// safe: nothing that was stored there before these is served any more, be it that
	// they are applied or that the peer stays fenced until they are. It never falls.
	safe       uint64
	safeAt     int64
	milestones []milestone // when it got how far, by its clock
}

type milestone struct {
	number uint64
	at     int64 // milliseconds since 1970
}

// step notes that number was reached. Of many steps some of the older ones go: what
// is told of a purge then is when it was applied at the latest.
func (t *peerLog) addMilestone(number uint64, at int64) {
	if number <= t.highest {
		return
	}
	t.highest = number
	if len(t.milestones) >= milestonesMax {
		kept := t.milestones[:0]
		for i, s := range t.milestones {
			if i%2 == 1 || i >= milestonesMax/2 {
				kept = append(kept, s)
			}
		}
		t.milestones = kept
	}
	t.milestones = append(t.milestones, milestone{number, at})
}

// when tells when an entry was applied, at the latest.
func (t *peerLog) appliedAt(number uint64) int64 {
	for _, s := range t.milestones {
		if s.number >= number {
			return s.at
		}
	}
	return t.safeAt
}

// peer returns what is known of a node; nil where there are too many.
func (m *machine) peer(name string) *peer {
	p := m.peers[name]
	if p == nil && len(m.peers) < peersMax {
		p = &peer{Peer: Peer{Name: name}, logs: map[Incarnation]*peerLog{}}
		m.peers[name] = p
	}
	return p
}

// updatePeers takes what membership says.
func (m *machine) updatePeers(all []Peer) {
	known := make(map[string]bool, len(all))
	var arrived []*peer
	for _, member := range all {
		if member.Self {
			m.declaredGone = member.Gone
			continue
		}
		known[member.Name] = true
		p := m.peer(member.Name)
		if p == nil {
			continue
		}
		connected := member.Reachable && !p.Reachable
		p.Peer = member
		p.membersKnown = p.compared // a peer says whom it knows before anything else
		if !member.Reachable {
			p.compared = false
		}
		if connected {
			p.compared = false
			for _, at := range p.logs { // it may have been reverted to a snapshot of its memory
				at.reported, at.floor = 0, 0
			}
			arrived = append(arrived, p)
		}
	}
	m.sendFull(arrived...)
	maps.DeleteFunc(m.peers, func(name string, _ *peer) bool { return !known[name] })
	m.fenceIfStartingOrGone()
}

// concerns tells whether what is purged must be forgotten there.
func (p *peer) isMember() bool { return !p.Left && !p.Gone }

// incomplete says whether there may be nodes that this one has not heard of: nobody has
// told it of others yet, or a peer that has just come may know some.
func (m *machine) membershipIncomplete() bool {
	for _, p := range m.peers {
		if p.Reachable && !p.membersKnown {
			return true
		}
	}
	return m.searching
}

// nodeState is how far a purge is on a peer, and since when by its clock.
type nodeState struct {
	name  string
	state State
	at    int64 // milliseconds since 1970; 0: not known, or not yet
}

// states tells how far a purge, made at that time, is on all peers that it concerns.
func (m *machine) peerStates(source EntryID, createdAt time.Time) []nodeState {
	var all []nodeState
	// Nodes no longer report on a retired log of that age. One that missed the purge was away
	// for so long that it has purged its whole cache.
	t := m.logs[source.Log]
	expired := m.wallMillis-createdAt.UnixMilli() >= m.cfg.unlistAfter.Milliseconds() && (t == nil || m.isOld(source.Log, t, m.cfg.unlistAfter))
	for _, p := range m.sortedPeers() {
		s := nodeState{name: p.Name, state: Pending}
		at := p.logs[source.Log]
		switch {
		case at != nil && at.highest >= source.Number:
			s.state, s.at = Applied, at.appliedAt(source.Number)
		case p.Left:
			continue // it catches up before it serves, when it comes back
		case p.Gone:
			s.state = Gone
		case at != nil && at.safe >= source.Number:
			s.state, s.at = Fenced, at.safeAt
		case !p.Reachable:
			s.state = Unreachable
		case expired && p.compared && !p.fenced:
			s.state = Applied
		}
		all = append(all, s)
	}
	return all
}

// sortedPeers are the peers by name, so that a simulation's seed decides all.
func (m *machine) sortedPeers() []*peer {
	all := make([]*peer, 0, len(m.peers))
	for _, p := range m.peers {
		all = append(all, p)
	}
	slices.SortFunc(all, func(a, b *peer) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// sortedLogs returns the logs that match, in a fixed order.
func sortedLogs(logs map[Incarnation]*logState, match func(Incarnation, *logState) bool) (all []Incarnation) {
	for log, t := range logs {
		if match(log, t) {
			all = append(all, log)
		}
	}
	slices.SortFunc(all, compareLogs)
	return all
}

func compareLogs(a, b Incarnation) int { return bytes.Compare(a[:], b[:]) }

// offered is a purge of ours that is not everywhere yet.
type unconvergedPurge struct {
	number uint64
	at     time.Time
}

// converge looks which of our purges are in force everywhere now.
func (m *machine) updateConvergence() {
	if len(m.unconverged) == 0 {
		return
	}
	lowest := uint64(1<<64 - 1)
	for _, p := range m.peers {
		if !p.isMember() {
			continue
		}
		if at := p.logs[m.ownLog]; at != nil {
			lowest = min(lowest, at.safe)
		} else {
			lowest = 0
		}
	}
	for len(m.unconverged) > 0 && m.unconverged[0].number <= lowest {
		m.convergenceTimes.add(m.now.Sub(m.unconverged[0].at))
		m.unconverged = m.unconverged[1:]
		m.stats.Converged.Add(1)
	}
	if len(m.unconverged) == 0 {
		m.unconverged = nil
	}
}

// durations are the newest of many, for quantiles.
type durationRing struct {
	all  [1024]time.Duration
	next int
	n    int
}

func (d *durationRing) add(v time.Duration) {
	d.all[d.next] = v
	d.next = (d.next + 1) % len(d.all)
	d.n = min(d.n+1, len(d.all))
}

// quantile returns one of 0 to 1; 0 where there is nothing.
func (d *durationRing) quantile(q float64) time.Duration {
	if d.n == 0 {
		return 0
	}
	sorted := slices.Clone(d.all[:d.n])
	slices.Sort(sorted)
	return sorted[min(d.n-1, int(q*float64(d.n)))]
}
