package purge

// large.go transfers purges that do not fit in one message. The receiver requests each part, several at a
// time, and is not fenced while they arrive. The sender delays its response until its peers have the purge,
// so that a client with a long list cannot outrun them.

import (
	"context"
	"slices"
	"time"
)

const (
	// partialEntriesMax is how many large entries are assembled at once. Others are requested again later.
	partialEntriesMax = 8
	// requestedBytesMax is shared by those entries. It is a quarter of what a peer queues for this node.
	requestedBytesMax = partialEntriesMax * partBytes
	// partialEntryTimeout is how long a partial entry is kept without progress.
	partialEntryTimeout = 5 * time.Second
	// transferLagMax is how far behind a node may be while the entries that it requests keep arriving.
	transferLagMax = time.Minute
	// transferWaitMax limits how long the response to a large purge is delayed.
	transferWaitMax = 10 * time.Second
)

// partialEntry is a large entry that is being received in parts. Peers' copies differ only in their first
// bytes, so the parts may come from any of them.
type partialEntry struct {
	entryLength   uint64
	data          []byte
	requestedUpTo uint64 // the offset of the next part to request
	updatedAt     time.Time
}

func (m *machine) receivePart(from string, msg *message) {
	t := m.logs[msg.id.Log]
	if t == nil || msg.id.Number != t.number+1 || m.isAppliedOrInFlight(msg.id) {
		return
	}
	p, begun := m.partialEntries[msg.id]
	if msg.offset != uint64(len(p.data)) || begun && p.entryLength != msg.entryLength {
		return
	}
	if !begun && len(m.partialEntries) >= partialEntriesMax {
		m.stats.Overflowed.Add(1)
		return
	}
	p.entryLength, p.data, p.updatedAt = msg.entryLength, append(p.data, msg.part...), m.now
	t.requestedAt, t.requestedFrom = m.now, from
	m.recordTransfer(0)
	if received := uint64(len(p.data)); received < p.entryLength {
		m.partialEntries[msg.id] = p
		end := min(p.entryLength, received+requestedBytesMax/uint64(len(m.partialEntries)))
		for p.requestedUpTo = max(p.requestedUpTo, received); p.requestedUpTo < end; p.requestedUpTo += partBytes {
			m.send(from, encodeRequest(EntryID{msg.id.Log, t.number}, p.requestedUpTo))
		}
		m.partialEntries[msg.id] = p
		return
	}
	delete(m.partialEntries, msg.id)
	if e, err := decodeEntry(p.data); err == nil && e.Source == msg.id {
		m.receiveEntries(from, []Entry{e}, [][]byte{p.data})
	} else {
		m.stats.Damaged.Add(1)
	}
}

// resumeOffset returns the offset at which to request an entry. Later parts are then requested again.
func (m *machine) resumeOffset(id EntryID) uint64 {
	p, begun := m.partialEntries[id]
	if begun {
		p.requestedUpTo = 0
		m.partialEntries[id] = p
	}
	return uint64(len(p.data))
}

// recordTransfer postpones the fence when requested data arrives. If that completes an entry, it adds a
// second per MiB for applying it.
func (m *machine) recordTransfer(entryBytes int) {
	if end := m.now.Add(m.cfg.fenceAfter + time.Duration(entryBytes)*time.Second>>20); end.After(m.transferDeadline) {
		m.transferDeadline = end
	}
}

// isTransferring reports whether only their size delays a log's missing entries. Data for any log counts,
// because logs share links and partialEntriesMax.
func (m *machine) isTransferring(t *logState) bool {
	return !t.applyFailed && m.now.Before(m.transferDeadline) && m.now.Sub(t.missingSince) < transferLagMax
}

// awaitTransfer waits until every reachable, unfenced peer has an entry, if its request was large.
func (s *Replicator) awaitTransfer(ctx context.Context, r *Request, id EntryID) {
	size := 0
	for i := range r.Targets {
		size += len(r.Targets[i].Host) + len(r.Targets[i].Name)
	}
	if size < partBytes || id == (EntryID{}) { // the receipt of a trimmed purge that is repeated names no entry
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferWaitMax)
	defer cancel()
	lacksEntry := func(n nodeState) bool { return n.state == Pending && !s.machine.peers[n.name].fenced }
	for ctx.Err() == nil {
		s.mu.Lock()
		changed, waiting := s.changed, slices.ContainsFunc(s.machine.peerStates(id, time.Now()), lacksEntry)
		s.mu.Unlock()
		if !waiting {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
