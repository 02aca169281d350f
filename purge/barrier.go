package purge

// barrier.go keeps a node that lags from handing purged content to another node.
//
// A fetch is stored with the order at which it began, so only later purges drop it. If this
// node has applied a purge and the node that it asks has not, the old content would come back
// for good. So the request carries a barrier: for each log, the highest entry that may be in
// force here. The other node looks into its cache only after it has applied all of them.

import (
	"context"
	"encoding/binary"
	"maps"
)

// Barrier returns what another node must have applied before it answers a fetch that has
// begun here. false: that cannot be said now, so the fetch must go to the origin.
func (s *Spread) Barrier() ([]byte, bool) {
	own, ok := s.log.highestOwnNumber()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.barrier(own), ok && s.machine.mayFetchFromPeers()
}

// Await reports whether this node has reached the Barrier of another. If not yet, it calls
// waiting once and waits until ctx ends. It also waits for the position of a peer that has just
// started, which may be a moment behind its first request.
func (s *Spread) Await(ctx context.Context, from string, barrier []byte, waiting func()) bool {
	for first := true; ; first = false {
		s.mu.Lock()
		reached, changed := s.machine.reachedBarrier(from, barrier), s.changed
		possible := s.machine.peers[from] != nil && s.machine.mayShare()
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

// ownHighest returns the number that the newest purge made here has, or will get: a purge is
// applied before it is written and numbered. false: the last write failed, so purges are in
// force that will never have a number.
func (l *Log) highestOwnNumber() (uint64, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastOwnNumber + l.unnumbered, !l.failing.Load()
}

// mayShare is false while the logs do not describe what this node's cache may hold.
func (m *machine) mayShare() bool { return !m.fenced && !m.adopting }

// mayAsk also wants the positions of all reachable peers, once: a node that has lost its log
// learns from them which purges it had applied before.
func (m *machine) mayFetchFromPeers() bool {
	m.comparedWithAllOnce = m.comparedWithAllOnce || m.comparedWithAll()
	return m.comparedWithAllOnce && m.mayShare()
}

// mayAnswer also wants the asking peer's position: only that comparison shows a node that it
// has been away for too long.
func (m *machine) mayServePeer(from string) bool {
	p := m.peers[from]
	return p != nil && p.compared && m.mayShare()
}

// settle takes the logs that every peer has confirmed out of barriers. A peer that loses one
// does so by restarting, and then answers nothing until it has compared with this node.
func (m *machine) pruneSettled() {
	maps.DeleteFunc(m.unsettled, func(log Incarnation, t *logState) bool {
		if log == m.ownLog || t.highest > t.number || t.reported != t.number || len(t.ahead) > 0 {
			return false
		}
		for _, p := range m.peers {
			at, mayServe := p.logs[log], p.Reachable || !p.Left
			if at != nil && at.safe > t.number || mayServe && (at == nil || at.reported < t.number) {
				return false
			}
		}
		return true
	})
}

// barrier encodes pairs of an incarnation and a number. It leaves out logs that are settled or
// have long been quiet, and archived ones unless this node has just caught up with them: new
// nodes may never learn of those.
func (m *machine) barrier(own uint64) []byte {
	var b []byte
	for log, t := range m.unsettled {
		if t.archived && t.highest <= t.number && m.wallMillis-t.advancedAt > m.cfg.gracePeriod.Milliseconds() {
			continue
		}
		number := t.highest // covers entries that are applied but not yet durable
		for ahead := range t.ahead {
			number = max(number, ahead)
		}
		if log == m.ownLog {
			number = max(number, own)
		}
		if number > 0 && !m.isOld(log, t, m.cfg.unlistAfter) {
			b = binary.AppendUvarint(append(b, log[:]...), number)
		}
	}
	return b
}

// reached reports whether this node may answer a peer's request that carries the barrier.
func (m *machine) reachedBarrier(from string, barrier []byte) bool {
	if !m.mayServePeer(from) {
		return false
	}
	for log, t := range m.unsettled { // what the peer once said still holds if it has lost its log since
		if at := m.peers[from].logs[log]; at != nil && at.safe > max(at.reported, t.number) {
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
