package purge

// evict.go limits the retired logs that a node tracks, by age and by number.
//
// If a peer listed a log that this node has evicted, the node would conclude that it had missed those
// purges. Nodes therefore stop listing a log well before they evict it. All nodes measure a log's age
// from when its last purge was made, not from when they applied it.

import (
	"cmp"
	"slices"
	"time"
)

type knownLog struct {
	log Incarnation
	*logState
}

// splitRunningAndRetired divides the matching logs into those of running processes and retired ones.
// Both results are unsorted.
func (m *machine) splitRunningAndRetired(match func(Incarnation, *logState) bool) (live, retired []knownLog) {
	running := make(map[Incarnation]bool, len(m.peers))
	for _, p := range m.peers {
		if p.isMember() {
			running[p.ownLog] = true
		}
	}
	retired = make([]knownLog, 0, len(m.logs))
	for log, t := range m.logs {
		switch {
		case !match(log, t):
		case running[log] || log == m.ownLog:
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

// evictableLogs returns the retired logs that this node has fully applied, newest first.
func (m *machine) evictableLogs() []knownLog {
	_, retired := m.splitRunningAndRetired(func(_ Incarnation, t *logState) bool { return t.highestKnownNumber <= t.number })
	slices.SortFunc(retired, newestFirst)
	return retired
}

// trustsClock reports whether a peer's clock is close enough to trust the ages that it reports.
func (m *machine) trustsClock(peerClock int64) bool {
	day := (24 * time.Hour).Milliseconds()
	return peerClock >= m.wallMillis-day && peerClock <= m.wallMillis+day
}

// recordPurgeTime records when the purge with this number was made, if it is a log's latest.
func (m *machine) recordPurgeTime(t *logState, number uint64, at int64) {
	if number > t.highestKnownNumber {
		m.checkpointsChanged = m.checkpointsChanged || t.highestKnownNumber == 0 || at-t.lastPurge > time.Hour.Milliseconds()
		t.lastPurge, t.archived = at, false
	}
}

// olderThanEvictionCutoff reports whether an unknown log is so old that this node may have evicted it
// at the size limit, or may have joined too late to learn of it. A peer that returns from a long
// absence still lists such logs.
func (m *machine) olderThanEvictionCutoff(log Incarnation, lastPurge int64, msg *positionMessage) bool {
	return lastPurge < m.evictionCutoff && log != msg.ownLog && m.trustsClock(msg.time)
}

// restoreEvictedLog marks an unknown log as applied if its last purge is older than
// omitRetiredLogAfter, and reports whether it did. This node was not isolated, so it must have applied
// and then evicted that log. This does not apply if the node has never compared positions, or if the
// peer's clock is far from its own.
func (m *machine) restoreEvictedLog(l *logPosition, peerClock int64) bool {
	if m.lastContact == 0 || !m.trustsClock(peerClock) {
		return false
	}
	if t := m.logs[l.log]; t != nil && t.highestKnownNumber > 0 || m.logsAwaitingHeadWrite[l.log] || l.number == 0 || l.log == m.ownLog || l.lastPurgeAge < uint64(m.cfg.omitRetiredLogAfter/time.Millisecond) {
		return false
	}
	lastPurge := m.wallMillis - int64(min(l.lastPurgeAge, uint64(2*m.cfg.evictAfter/time.Millisecond)))
	m.logsAwaitingHeadWrite[l.log] = true
	m.emit(action{kind: doWriteHead, update: headUpdate{skipTo: map[Incarnation]uint64{l.log: l.number}, lastPurge: map[Incarnation]uint32{l.log: uint32(lastPurge / 60_000)}}})
	return true
}

// isOld reports whether a log is retired, is fully applied and has had no purge for at least age.
func (m *machine) isOld(log Incarnation, t *logState, age time.Duration) bool {
	if log == m.ownLog || t.highestKnownNumber > t.number || m.wallMillis-t.lastPurge < age.Milliseconds() {
		return false
	}
	for _, p := range m.peers {
		if p.isMember() && p.ownLog == log {
			return false
		}
	}
	return true
}

// evictOldLogs evicts expired and excess logs. It waits for all comparisons, which reveal the logs that
// are retired.
func (m *machine) evictOldLogs() {
	if !m.comparedWithAll() {
		return
	}
	m.evict(sortedLogs(m.logs, func(log Incarnation, t *logState) bool {
		return m.isOld(log, t, m.cfg.evictAfter) && m.now.Sub(t.lastListedByPeerAt) > m.cfg.evictionGracePeriod
	}))
	m.evictExcessLogs()
}

// logsWithinCutoffLimit is how many retired logs lie within the eviction cutoff. It is a little below
// comparedLogsLimit, since nodes rank logs slightly differently.
func (c *replicationConfig) logsWithinCutoffLimit() int { return c.logsMax * 11 / 16 }

func (m *machine) updateEvictionCutoff() {
	m.evictionCutoff = 0
	if depth := m.cfg.logsWithinCutoffLimit(); len(m.logs) > depth {
		if retired := m.evictableLogs(); len(retired) > depth {
			m.evictionCutoff = retired[depth].lastPurge
		}
	}
}

// evictExcessLogs evicts the oldest retired logs beyond logsMax, and reports whether there were any.
func (m *machine) evictExcessLogs() bool {
	if len(m.logs) <= m.cfg.logsMax {
		return false
	}
	retired := m.evictableLogs()
	var excess []Incarnation
	for i := len(retired) - 1; i >= m.cfg.comparedLogsLimit() && len(m.logs)-len(excess) > m.cfg.logsMax; i-- {
		excess = append(excess, retired[i].log)
	}
	count := m.evict(excess)
	m.stats.LogsRefused.Add(uint64(count))
	return count > 0
}

// evict forgets logs and returns how many. It keeps those that are being restored, which would otherwise
// return to memory but not to the head.
func (m *machine) evict(logs []Incarnation) (count int) {
	logs = slices.DeleteFunc(logs, func(log Incarnation) bool { return m.logsAwaitingHeadWrite[log] })
	for _, log := range logs {
		delete(m.logs, log)
		delete(m.unconfirmedLogs, log)
		m.logsAwaitingHeadWrite[log] = true
		for _, p := range m.peers {
			delete(p.logs, log)
		}
	}
	if len(logs) > 0 {
		m.emit(action{kind: doWriteHead, update: headUpdate{evictedLogs: logs}})
	}
	return len(logs)
}
