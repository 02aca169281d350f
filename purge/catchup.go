package purge

// catchup.go gets what this node has missed, and keeps it fenced until it has. A
// node is fenced
//
//	from its start, until it has compared with every peer that it reaches, one at
//	least; not the first time, when nothing is stored, and not where it is alone
//	when it finds, at its first comparison with a peer that comes, that it is behind
//	when it is behind for longer than it takes what is on its way to arrive
//	when it was alone for longer than others remember, until it has forgotten all
//	while an operator has declared it gone
//
// and the fence is lifted when all is known that was known of then: the goals. Before
// it says that it is fenced it makes its goals durable. So a peer that hears so may
// say of a purge up to a goal that nothing older is served here: it stays true,
// whatever happens. What cannot be had any more is made good by forgetting all that
// is stored.

import (
	"fmt"
	"time"
)

// begin raises the fence of a start, when peers are seen for the first time.
func (m *machine) begin() {
	if !m.began {
		m.began = true
		for _, t := range m.logs {
			// The time is unknown, or it is that of an entry from a node whose clock was ahead.
			if t.moved == 0 || t.moved > max(m.wall, m.contact) {
				t.moved, t.lastPurge = m.wall, m.wall
			}
		}
		m.setHorizon()
		if !m.fresh && (!m.alone || !m.deserted()) || m.wasAway() {
			m.starting = true
			m.fence("this node has not synced with its peers since it started")
		}
	}
	if m.goneSelf && !m.fenced {
		m.fence("an operator has declared this node gone")
	}
}

// fence uses nothing more of what is stored.
func (m *machine) fence(why string) {
	if m.fenced {
		return
	}
	m.fenced, m.why, m.since, m.lastFull = true, why, m.now, time.Time{}
	m.stats.Fences.Add(1)
	m.stats.Fenced.Store(1)
	m.do(action{kind: doFence, reason: why})
	m.setGoals()
}

// setGoals makes goals of all that is missed by now, durably. What was stored since
// the fence was raised, but before now, is behind a goal that is new: the fence is
// raised again.
func (m *machine) setGoals() {
	raised := false
	keep := headUpdate{goals: map[Incarnation]uint64{}, archived: map[Incarnation]uint64{}, moved: map[Incarnation]uint32{}, contact: m.contact}
	for log, t := range m.logs {
		keep.moved[log] = uint32(t.lastPurge / 60_000)
		if t.archived {
			keep.archived[log] = t.highest
		}
		if m.fenced && t.highest > t.goal && t.highest > t.number {
			t.goal, raised = t.highest, true
		}
		if t.goal > t.promised && t.goal > t.number {
			keep.goals[log] = t.goal
		}
	}
	if raised && !m.since.Equal(m.now) {
		m.do(action{kind: doFence, reason: m.why})
	}
	if len(keep.goals) > 0 || m.marksChanged || m.contact-m.keptContact > time.Hour.Milliseconds() || m.now.Sub(m.keptAt) > time.Hour && len(m.peers) > 0 {
		m.keptAt, m.keptContact, m.marksChanged = m.now, m.contact, false
		m.do(action{kind: doKeep, keep: keep})
	}
}

// compare takes the first comparison with a peer since it became reachable.
func (m *machine) compare(p *peer, behind bool) {
	if m.wasAway() {
		m.startOver("this node was isolated for longer than peers keep purges")
	}
	if behind {
		m.fence(fmt.Sprintf("%s has purges that this node missed", p.Name))
	}
	if behind || m.away != "" {
		m.setGoals() // also of a fence that is up already
	}
	if behind && m.fresh {
		m.adopt("this node is new", func(log Incarnation, t *logState) bool {
			at := p.at[log]
			return at != nil && at.has > t.number
		})
	}
	m.fresh, m.met = false, true
	m.keepContact()
}

// startOver fences the node until it has purged its whole cache: it may have missed purges
// that no peer reports any more.
func (m *machine) startOver(why string) {
	m.away = why
	m.fence(why)
}

// wasAway tells whether others may have forgotten logs since it last heard of them.
func (m *machine) wasAway() bool {
	return m.contact != 0 && m.wall-m.contact > m.cfg.awayMax.Milliseconds()
}

// deserted tells whether there is no other node that must forget what is purged.
func (m *machine) deserted() bool {
	for _, p := range m.peers {
		if p.concerns() {
			return false
		}
	}
	return true
}

// keepContact notes that it is not alone, or that there is nobody who could be
// making purges without it. What one has missed who was away is not to be had from
// those who have forgotten it, so that all is forgotten here, however little they say.
func (m *machine) keepContact() {
	if m.contact != 0 && m.ticked != 0 && m.wall-m.ticked > m.cfg.awayMax.Milliseconds() {
		m.startOver("this node's clock jumped past the retention period of purges")
	}
	m.ticked = m.wall
	if m.away != "" {
		m.adopt(m.away, func(Incarnation, *logState) bool { return true })
		return
	}
	with := m.met && m.deserted()
	for _, p := range m.peers {
		with = with || p.Reachable && p.compared
	}
	if with {
		m.contact = m.wall
	}
}

// look asks for what is missing, and raises the fence where it is for too long.
func (m *machine) requestMissing() {
	if m.part.of.Number != 0 && m.now.Sub(m.part.at) > m.cfg.retryAfter {
		m.part = assembly{}
	}
	for _, log := range sortedLogs(m.unsettled, func(_ Incarnation, t *logState) bool { return t.highest > t.number }) {
		t := m.logs[log]
		late := m.now.Sub(t.missingSince)
		if t.missing > t.number && late >= m.cfg.fenceAfter && t.goal < t.missing {
			m.fence("this node has missed purges")
			m.setGoals()
		}
		if m.fenced || late >= m.cfg.requestAfter {
			m.request(log, t)
		}
	}
}

// pull asks a peer for what comes next in a log, or finds that it cannot be had.
func (m *machine) request(log Incarnation, t *logState) {
	_, coming := t.inFlight[t.number+1]
	if coming || m.adopting || !t.asked.IsZero() && m.now.Sub(t.asked) < m.cfg.retryAfter {
		return
	}
	var from *peer
	ahead := false
	for _, p := range m.sortedPeers() {
		at := p.at[log]
		if !p.Reachable || !p.compared || at == nil || at.has <= t.number {
			continue
		}
		ahead = true
		if at.floor > t.number {
			continue
		}
		// The log's own node first; after one that did not answer the next.
		if from == nil || p.own == log || from.Name == t.askedOf {
			if from == nil || p.Name != t.askedOf {
				from = p
			}
		}
	}
	switch {
	case from != nil:
		m.stats.Asked.Add(1)
		t.asked, t.askedOf, t.lostAt, t.aloneAt = m.now, from.Name, time.Time{}, time.Time{}
		offset := uint64(0)
		if m.part.of == (EntryID{log, t.number + 1}) {
			offset = uint64(len(m.part.got))
		}
		m.send(from.Name, encodeRequest(EntryID{log, t.number}, offset))
	case m.awaitsPeers(): // one of them may have it
	case ahead:
		t.aloneAt = time.Time{}
		m.giveUp(log, t, &t.lostAt, m.cfg.unavailableAfter, "peers have already dropped the missed purges from their logs")
	default:
		t.lostAt = time.Time{}
		m.giveUp(log, t, &t.aloneAt, m.cfg.aloneAfter, "no reachable peer has the missed purges")
	}
}

// awaitsPeers reports whether the fence has just been raised, and peers may still connect.
func (m *machine) awaitsPeers() bool {
	if !m.fenced || m.now.Sub(m.since) >= m.cfg.connectWait {
		return false
	}
	for _, p := range m.peers {
		if p.concerns() && !p.compared {
			return true
		}
	}
	return false
}

// giveUp forgets all instead of what cannot be had, when that has been so for long.
func (m *machine) giveUp(_ Incarnation, t *logState, since *time.Time, after time.Duration, why string) {
	if since.IsZero() {
		*since = m.now
	}
	if m.now.Sub(*since) < after {
		return
	}
	if !m.fenced { // what is not due yet may come
		if t.missing > t.number {
			m.fence("this node has missed purges that are no longer available")
		}
		return
	}
	m.adopt(why, func(log Incarnation, other *logState) bool {
		return other == t || !other.lostAt.IsZero() && m.now.Sub(other.lostAt) >= m.cfg.unavailableAfter
	})
}

// adopt forgets all that is stored here, and takes what was heard of some logs for
// known.
func (m *machine) adopt(why string, which func(Incarnation, *logState) bool) {
	if m.adopting {
		return
	}
	keep := headUpdate{known: map[Incarnation]uint64{}, moved: map[Incarnation]uint32{}, contact: m.contact}
	for log, t := range m.logs {
		if t.number < t.highest && which(log, t) {
			keep.known[log], keep.moved[log] = t.highest, uint32(t.lastPurge/60_000)
		}
	}
	if len(keep.known) == 0 && m.away == "" {
		return
	}
	m.adopting = true
	m.do(action{kind: doAdopt, keep: keep, reason: why})
}

func (m *machine) adopted(keep *headUpdate, ok bool) {
	m.adopting = false
	if !ok {
		return
	}
	m.stats.Adopted.Add(1)
	m.away = ""
	for log, number := range keep.known {
		if t := m.logs[log]; t != nil && t.number < number {
			moved := t.moved
			t.raise(number)
			m.progress(t)
			t.moved = moved
		}
	}
}

// compared tells whether the peers that there are have been compared with: one at
// least, or none where there is none to wait for.
func (m *machine) compared() bool {
	n, others := 0, 0
	for _, p := range m.peers {
		switch {
		case !p.concerns():
			continue
		case p.Reachable && !p.compared, !p.Reachable && p.Alive && m.now.Sub(m.since) < m.cfg.connectWait:
			return false
		case p.Reachable:
			n++
		}
		others++
	}
	return n > 0 || others == 0 && m.alone
}

// unfence lifts the fence when nothing is missed any more.
func (m *machine) unfence() {
	if m.goneSelf || m.adopting || m.away != "" || m.starting && !m.compared() {
		return
	}
	for _, t := range m.unsettled {
		if t.number < t.goal {
			return
		}
	}
	m.fenced, m.starting, m.why, m.lastFull = false, false, "", time.Time{}
	m.stats.Fenced.Store(0)
	m.do(action{kind: doUnfence})
}

// release lifts the fence because an operator says so: what is known to be missed is
// made good by forgetting all that is stored.
func (m *machine) release() {
	m.starting = false
	m.adopt("an operator released this node before it had caught up", func(_ Incarnation, t *logState) bool { return t.number < t.goal })
}

// assembly is one large entry that is got in parts.
type assembly struct {
	of    EntryID
	total uint64
	got   []byte
	at    time.Time
}

func (m *machine) receivePart(from string, msg *message) {
	t := m.logs[msg.source.Log]
	if t == nil || t.askedOf != from || msg.source.Number != t.number+1 || m.has(msg.source) {
		return
	}
	if m.part.of != msg.source || m.part.total != msg.total {
		if m.part.of != (EntryID{}) && m.now.Sub(m.part.at) < m.cfg.retryAfter && m.part.of != msg.source {
			return // one after the other
		}
		m.part = assembly{of: msg.source, total: msg.total}
	}
	if msg.offset != uint64(len(m.part.got)) {
		return
	}
	m.part.got, m.part.at, t.asked = append(m.part.got, msg.part...), m.now, time.Time{}
	if uint64(len(m.part.got)) < m.part.total {
		t.asked = m.now
		m.send(from, encodeRequest(EntryID{msg.source.Log, t.number}, uint64(len(m.part.got))))
		return
	}
	code := m.part.got
	m.part = assembly{}
	if e, err := decodeEntry(code); err == nil && e.Source == msg.source {
		m.receiveEntries(from, []Entry{e}, [][]byte{code})
	} else {
		m.stats.Damaged.Add(1)
	}
}

// kept notes what is durable now.
func (m *machine) kept(k *headUpdate, ok bool) {
	for _, log := range k.forgotten {
		delete(m.held, log)
	}
	for log := range k.known {
		delete(m.held, log)
	}
	if !ok {
		return
	}
	for log, goal := range k.goals {
		if t := m.logs[log]; t != nil {
			t.promised = max(t.promised, goal)
		}
	}
	for log, number := range k.known {
		if t := m.logState(log); t != nil {
			t.raise(number)
			m.progress(t)
			t.moved = int64(k.moved[log]) * 60_000
			t.lastPurge = t.moved
		}
	}
}
