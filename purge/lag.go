package purge

// lag.go measures how long each node has lacked a purge that this node has. A node that knows it is
// behind soon fences itself. These measurements reveal a node that keeps serving without knowing, or
// that makes no progress.

import "time"

// lag records that a peer has been behind an entry of one log since a given time.
type lag struct {
	entryNumber uint64 // 0 if the peer is not behind
	since       time.Time
}

// update compares the peer's position, number, with this node's position, ours.
func (l *lag) update(number, ours uint64, now time.Time) {
	switch {
	case number >= ours:
		*l = lag{}
	case l.entryNumber == 0 || number >= l.entryNumber: // newly behind, or past the recorded entry: restart the timer
		*l = lag{ours, now}
	}
}

func (m *machine) updateLags() {
	// Skip logs that have long been idle, since some nodes may have evicted them.
	recent := sortedLogs(m.logs, func(_ Incarnation, t *logState) bool {
		return t.number > 0 && !t.archived && m.wallMillis-t.advancedAt <= m.cfg.isolationMax.Milliseconds()
	})
	for _, p := range m.peers {
		next := map[Incarnation]lag{}
		for _, log := range recent {
			var number uint64 // 0 if the peer does not know the log
			if at := p.logs[log]; at != nil {
				number = at.highestNumber
			} else if !p.positionsCompared {
				continue
			}
			l := p.lags[log]
			if l.update(number, m.logs[log].number, m.now); l.entryNumber != 0 {
				next[log] = l
			}
		}
		p.lags = next
	}
}

// Lags returns how long each node, including this one, is known to have lacked a purge. It omits nodes
// that are up to date.
func (s *Replicator) Lags() map[string]time.Duration {
	all := map[string]time.Duration{}
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.machine.peers {
		for _, l := range p.lags {
			all[p.Name] = max(all[p.Name], now.Sub(l.since))
		}
	}
	for _, t := range s.machine.logs {
		if t.missingNumber > t.number {
			all[s.log.cfg.Node] = max(all[s.log.cfg.Node], now.Sub(t.missingSince))
		}
	}
	return all
}
