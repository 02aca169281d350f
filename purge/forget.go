package purge

// forget.go limits the retired logs that a node remembers, by age and by number.
//
// A node that hears of a log that it has forgotten would take its purges for missed. So nodes
// stop listing a log well before they forget it. They all go by the time of its last purge, not
// by when they applied that.

import (
	"cmp"
	"slices"
	"time"
)

type knownLog struct {
	log Incarnation
	*logState
}

// divide returns the matching logs of running processes and the retired ones, in no order.
func (m *machine) divide(match func(Incarnation, *logState) bool) (live, retired []knownLog) {
	running := make(map[Incarnation]bool, len(m.peers))
	for _, p := range m.peers {
		if p.concerns() {
			running[p.own] = true
		}
	}
	retired = make([]knownLog, 0, len(m.logs))
	for log, t := range m.logs {
		switch {
		case !match(log, t):
		case running[log] || log == m.own:
			live = append(live, knownLog{log, t})
		default:
			retired = append(retired, knownLog{log, t})
		}
	}
	return live, retired
}

func newestFirst(a, b knownLog) int {
	return cmp.Or(cmp.Compare(b.lastPurge, a.lastPurge), compareLogs(a.log, b.log))
}

// forgettable returns the retired logs that this node has in full, the newest first.
func (m *machine) forgettable() []knownLog {
	_, retired := m.divide(func(_ Incarnation, t *logState) bool { return t.highest <= t.number })
	slices.SortFunc(retired, newestFirst)
	return retired
}

// believes reports whether a peer's clock is close enough to trust the ages that it reports.
func (m *machine) believes(peerClock int64) bool {
	day := (24 * time.Hour).Milliseconds()
	return peerClock >= m.wall-day && peerClock <= m.wall+day
}

// notePurge records when the purge with this number was made, if it is a log's latest.
func (m *machine) notePurge(t *logState, number uint64, at int64) {
	if number > t.highest {
		m.marksChanged = m.marksChanged || t.highest == 0 || at-t.lastPurge > time.Hour.Milliseconds()
		t.lastPurge, t.archived = at, false
	}
}

// beyondHorizon reports whether an unknown log is so old that this node may have forgotten it for
// lack of room, or was created too late to hear of it. A peer that was away for long still lists it.
func (m *machine) beyondHorizon(log Incarnation, lastPurge int64, msg *positionMessage) bool {
	return lastPurge < m.horizon && log != msg.own && m.believes(msg.time)
}

// recall takes a log for known that is not, and has not moved for so long that this
// node, which was not away, must have known and forgotten it; not one that has never
// compared with another. Of a peer whose clock is far from this one's it is not believed.
func (m *machine) recall(l *logPosition, peerClock int64) bool {
	if m.contact == 0 || !m.believes(peerClock) {
		return false
	}
	if t := m.logs[l.log]; t != nil && t.highest > 0 || m.held[l.log] || l.number == 0 || l.log == m.own || l.quiet < uint64(m.cfg.quietAfter/time.Millisecond) {
		return false
	}
	moved := m.wall - int64(min(l.quiet, uint64(2*m.cfg.forgetAfter/time.Millisecond)))
	m.held[l.log] = true
	m.do(action{kind: doKeep, keep: headUpdate{known: map[Incarnation]uint64{l.log: l.number}, moved: map[Incarnation]uint32{l.log: uint32(moved / 60_000)}}})
	return true
}

// isOld tells whether a log is nobody's any more and has not moved for so long.
func (m *machine) isOld(log Incarnation, t *logState, age time.Duration) bool {
	if log == m.own || t.highest > t.number || m.wall-t.lastPurge < age.Milliseconds() {
		return false
	}
	for _, p := range m.peers {
		if p.concerns() && p.own == log {
			return false
		}
	}
	return true
}

// forgetOld forgets the logs that nobody needs, once it is known which are retired.
func (m *machine) forgetOld() {
	if !m.compared() {
		return
	}
	m.forget(sortedLogs(m.logs, func(log Incarnation, t *logState) bool {
		return m.isOld(log, t, m.cfg.forgetAfter) && m.now.Sub(t.spoken) > m.cfg.mentionedWithin
	}))
	m.forgetExcess()
}

// learnedLogs is the depth of the horizon: a little short of comparedLogs, since nodes rank logs
// slightly differently.
func (c *spreadConfig) learnedLogs() int { return c.logsMax * 11 / 16 }

func (m *machine) setHorizon() {
	m.horizon = 0
	if depth := m.cfg.learnedLogs(); len(m.logs) > depth {
		if retired := m.forgettable(); len(retired) > depth {
			m.horizon = retired[depth].lastPurge
		}
	}
}

// forgetExcess forgets the oldest retired logs beyond logsMax, and reports whether there were any.
func (m *machine) forgetExcess() bool {
	if len(m.logs) <= m.cfg.logsMax {
		return false
	}
	retired := m.forgettable()
	var excess []Incarnation
	for i := len(retired) - 1; i >= m.cfg.comparedLogs() && len(m.logs)-len(excess) > m.cfg.logsMax; i-- {
		excess = append(excess, retired[i].log)
	}
	m.stats.LogsRefused.Add(uint64(len(excess)))
	m.forget(excess)
	return len(excess) > 0
}

func (m *machine) forget(logs []Incarnation) {
	for _, log := range logs {
		delete(m.logs, log)
		delete(m.unsettled, log)
		m.held[log] = true
		for _, p := range m.peers {
			delete(p.at, log)
		}
	}
	if len(logs) > 0 {
		m.do(action{kind: doKeep, keep: headUpdate{forgotten: logs}})
	}
}
