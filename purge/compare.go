package purge

// compare.go exchanges full positions, from which a node learns all that it has missed.
//
// Every process that takes a purge adds a log, so there are many, and nearly all are retired.
// A node lists a log to a peer only until that peer's process has confirmed it. A process never
// loses a purge, and the next one has another source ID and starts with no confirmations,
// whatever happened to its disk. So the first comparison after a start lists all logs, and
// those of an idle cluster are empty.
//
// Earlier releases keep their ID across starts and read at most activeLogsMax logs. They get
// the logs with the latest purges every time; see archive.go.

import "slices"

// comparedLogs limits the retired logs that a node lists: those with the latest purges.
func (c *spreadConfig) comparedLogs() int { return c.logsMax * 3 / 4 }

// missedLogs is how many logs a node may miss and still catch up. Beyond that it may also
// have missed some that are no longer listed, so it purges its whole cache. The distance to
// comparedLogs allows for nodes that rank the logs differently.
func (c *spreadConfig) missedLogs() int { return c.logsMax / 2 }

// sendFull sends a full position to those of the peers that are reachable.
func (m *machine) sendFull(peers ...*peer) {
	var compared []knownLog
	var active []byte
	for _, p := range peers {
		switch {
		case !p.Reachable:
		case p.Compares:
			if compared == nil {
				compared = m.comparedLogs()
			}
			m.send(p.Name, m.comparison(p, compared))
		default:
			if active == nil {
				active = m.activePosition()
			}
			m.send(p.Name, active)
		}
	}
}

// worthListing is false for logs without purges, and for those that are about to be forgotten.
func (m *machine) worthListing(log Incarnation, t *logState) bool {
	return (t.number > 0 || m.fenced && t.promised > 0) && !m.isOld(log, t, m.cfg.quietAfter)
}

// comparedLogs returns the logs of running processes, and the newest retired ones.
func (m *machine) comparedLogs() []knownLog {
	live, retired := m.divide(m.worthListing)
	if limit := m.cfg.comparedLogs(); len(retired) > limit {
		slices.SortFunc(retired, newestFirst)
		retired = retired[:limit]
	}
	return append(retired, live...)
}

// comparison lists the logs in which a peer is not known to be as far as this node.
func (m *machine) comparison(p *peer, logs []knownLog) []byte {
	var differing []Incarnation
	for _, l := range logs {
		if at := p.at[l.log]; at == nil || at.has != l.number || l.promised > l.number {
			differing = append(differing, l.log)
		}
	}
	slices.SortFunc(differing, compareLogs)
	msg := m.position(differing)
	msg.full, msg.comparison, msg.to = true, true, p.own
	return msg.encode()
}

// confirm reports on the logs that a peer has listed and this node would not list to it.
// Otherwise the peer would conclude that this node lags.
func (m *machine) confirm(p *peer, theirs *positionMessage) {
	var logs []Incarnation
	for _, l := range theirs.logs {
		if t := m.logs[l.log]; t != nil && (theirs.comparison && t.number >= l.number || !theirs.comparison && t.archived) {
			logs = append(logs, l.log)
		}
	}
	if len(logs) > 0 {
		reply := m.position(logs)
		reply.comparison = theirs.comparison
		m.send(p.Name, reply.encode())
	}
}

// receivePosition takes what a peer says of itself.
func (m *machine) receivePosition(p *peer, msg *positionMessage) {
	restarted := p.own != msg.own
	if restarted { // its disk may have been wiped or restored
		for _, at := range p.at {
			at.has, at.floor = 0, 0
		}
	}
	p.own, p.fenced = msg.own, msg.fenced
	missed := 0
	for i := range msg.logs {
		if m.receiveLog(p, msg, &msg.logs[i]) {
			missed++
		}
	}
	limit, complete := missedLogsMax, msg.full && !p.Compares
	if msg.comparison {
		limit, complete = m.cfg.missedLogs(), msg.full && (msg.to == m.own || msg.to == Incarnation{})
	}
	if complete && missed > limit && !m.fresh && !m.adopting {
		m.startOver("too many nodes were restarted or replaced while this node was offline")
		m.keepContact()
	}
	if msg.full {
		m.confirm(p, msg)
	}
	if complete && p.Reachable && !p.compared {
		p.compared = true
		m.compare(p, missed > 0)
	}
	if restarted && p.Compares { // it is fenced until it gets a comparison that is meant for it
		m.sendFull(p)
	}
}

// receiveLog takes how far a peer is with one log, and reports whether this node is behind.
func (m *machine) receiveLog(p *peer, msg *positionMessage, l *logPosition) (behind bool) {
	made := m.wall - int64(min(l.quiet, uint64(m.cfg.forgetAfter.Milliseconds())))
	if m.logs[l.log] == nil && (l.number == 0 && l.goal == 0 || m.beyondHorizon(l.log, made, msg)) || m.recall(l, msg.time) {
		return false
	}
	t := m.learn(l.log, made)
	if t == nil {
		return !m.held[l.log]
	}
	if t.number == 0 && t.highest == 0 || l.number > t.number && made > t.moved {
		t.moved = made // what is adopted of it is as young as that
	}
	if max(l.number, l.goal) > t.number {
		m.unsettled[l.log] = t
	}
	at := p.at[l.log]
	if at == nil {
		at = &peerLog{}
		p.at[l.log] = at
	}
	at.update(l, msg)
	m.notePurge(t, l.number, made)
	t.announced(l.number, m.now)
	if msg.full {
		t.spoken = m.now
	}
	return t.number < l.number
}

func (t *peerLog) update(l *logPosition, msg *positionMessage) {
	t.step(l.number, msg.time-int64(min(l.age, 1<<50)))
	t.has, t.floor = l.number, l.floor
	safe := l.number
	if msg.fenced {
		safe = max(safe, l.goal)
	}
	if safe > t.safe {
		t.safe, t.safeAt = safe, msg.time
	}
}
