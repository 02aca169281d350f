package purge

// barrier.go prevents a lagging node from serving purged content to another node.
//
// A response is stored with the order at which its fetch began, so only later purges remove it. If this
// node has applied a purge and fetches from a peer that has not, the old content would be cached again
// permanently. The request therefore carries a barrier: for each log, the highest entry that may have
// been applied here. The peer reads its cache only after it has applied all of them.

import (
	"context"
	"encoding/binary"
	"maps"
)

// Barrier encodes the purges that a peer must apply before it serves a fetch from this node. It reports
// false if they cannot be determined now; the fetch must then go to the origin.
func (s *Replicator) Barrier() ([]byte, bool) {
	own, ok := s.log.highestOwnNumber()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.encodeBarrier(own), ok && s.machine.mayFetchFromPeers()
}

// Await reports whether this node has reached the barrier sent by the peer named from. If not yet, it
// calls waiting once and blocks until the barrier is reached or ctx ends. It also waits for the
// position of a peer that has just started, which may arrive shortly after that peer's first request.
func (s *Replicator) Await(ctx context.Context, from string, barrier []byte, waiting func()) bool {
	for first := true; ; first = false {
		s.mu.Lock()
		reached, changed := s.machine.reachedBarrier(from, barrier), s.changed
		possible := s.machine.peers[from] != nil && s.machine.mayShareCache()
		s.mu.Unlock()
		if reached || !possible {
			return reached
		}
		if first {
			waiting()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// highestOwnNumber returns the number that this node's newest purge has or will get, since a purge is
// applied before it is written and numbered. It reports false if the last write failed, because some
// applied purges will then never get a number.
func (l *Log) highestOwnNumber() (uint64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastOwnNumber + l.unwrittenOwnPurges, !l.writesFailing.Load()
}

// mayShareCache reports whether this node may exchange responses with peers. It may not while its cache
// can hold content that its log positions do not account for.
func (m *machine) mayShareCache() bool { return !m.fenced && !m.fullPurgeInProgress }

// mayFetchFromPeers is like mayShareCache, but also requires that this node has compared positions with
// all reachable peers once. A node that has lost its log learns from them which purges it had applied.
func (m *machine) mayFetchFromPeers() bool {
	m.comparedWithAllOnce = m.comparedWithAllOnce || m.comparedWithAll()
	return m.comparedWithAllOnce && m.mayShareCache()
}

// mayServePeer is like mayShareCache, but also requires a comparison with the requesting peer. Only
// that comparison reveals that this node was isolated for too long.
func (m *machine) mayServePeer(from string) bool {
	p := m.peers[from]
	return p != nil && p.positionsCompared && m.mayShareCache()
}

// pruneConfirmedLogs removes the logs that every peer has confirmed from m.unconfirmedLogs, and so from
// barriers. A peer can lose a log only by restarting, and then serves no fetch from this node until the
// two have compared positions.
func (m *machine) pruneConfirmedLogs() {
	maps.DeleteFunc(m.unconfirmedLogs, func(log Incarnation, t *logState) bool {
		if log == m.ownLog || t.highestKnownNumber > t.number || t.lastSentNumber != t.number || len(t.outOfOrder) > 0 {
			return false
		}
		for _, p := range m.peers {
			at, mayServe := p.logs[log], p.Reachable || !p.Left
			if at != nil && at.enforcedUpTo > t.number || mayServe && (at == nil || at.reportedNumber < t.number) {
				return false
			}
		}
		return true
	})
}

// encodeBarrier encodes pairs of a log ID and an entry number. It omits logs that all peers have
// confirmed or have long been idle. It also omits archived logs, which new nodes may never learn of,
// unless this node has just caught up with them.
func (m *machine) encodeBarrier(own uint64) []byte {
	var b []byte
	for log, t := range m.unconfirmedLogs {
		if t.archived && t.highestKnownNumber <= t.number && m.wallMillis-t.advancedAt > m.cfg.evictionGracePeriod.Milliseconds() {
			continue
		}
		number := t.highestKnownNumber // covers entries that are applied but not yet durable
		for ahead := range t.outOfOrder {
			number = max(number, ahead)
		}
		if log == m.ownLog {
			number = max(number, own)
		}
		if number > 0 && !m.isOld(log, t, m.cfg.omitRetiredLogAfter) {
			b = binary.AppendUvarint(append(b, log[:]...), number)
		}
	}
	return b
}

// reachedBarrier reports whether this node may serve a peer's request that carries the barrier.
func (m *machine) reachedBarrier(from string, barrier []byte) bool {
	if !m.mayServePeer(from) {
		return false
	}
	for log, t := range m.unconfirmedLogs { // the peer's earlier guarantee holds even if it has since lost its log
		if at := m.peers[from].logs[log]; at != nil && at.enforcedUpTo > max(at.reportedNumber, t.number) {
			return false
		}
	}
	for len(barrier) > 0 {
		var log Incarnation
		barrier = barrier[copy(log[:], barrier):]
		number, size := binary.Uvarint(barrier)
		if t := m.logs[log]; size <= 0 || t == nil || t.number < number {
			return false
		}
		barrier = barrier[size:]
	}
	return true
}
