package purge

// converge.go tells what became of a purge on all nodes.

import (
	"context"
	"errors"
	"time"
)

// ErrUnknownPurge says that there is no such purge, or it has left the log.
var ErrUnknownPurge = errors.New("purge: unknown purge")

// countWait bounds how long a receipt waits for the count of what was in memory: a walk
// over ten million responses takes some seconds.
const memoryCountTimeout = 5 * time.Second

// Purge is Log.Purge, and the receipt has all nodes.
func (s *Spread) Purge(ctx context.Context, r Request) (Receipt, error) {
	if _, err := r.purges(); err == nil { // else it says what is wrong
		if err := s.purgeSpellings(ctx, &r); err != nil {
			return Receipt{}, err
		}
	}
	receipt, err := s.log.Purge(ctx, r)
	if err == nil {
		s.addPeerStates(&receipt)
	}
	return receipt, err
}

// DryRun is Log.DryRun.
func (s *Spread) DryRun(ctx context.Context, r Request) (Receipt, error) { return s.log.DryRun(ctx, r) }

// Receipt returns that of a purge that is in the log, with all nodes, and with the exact
// count of what it met in memory where that is known in time.
func (s *Spread) Receipt(ctx context.Context, id ID) (Receipt, bool) {
	r, ok := s.log.Receipt(id)
	if ok {
		s.log.countMemory(ctx, &r)
		s.addPeerStates(&r)
	}
	return r, ok
}

// List is Log.List, and the receipts have all nodes.
func (s *Spread) List(ctx context.Context, before ID, limit int) []Receipt {
	all := s.log.List(before, limit)
	for i := range all {
		s.log.countMemory(ctx, &all[i]) // the first counts for all
		s.addPeerStates(&all[i])
	}
	return all
}

// Watch is Log.Watch, and the receipts have all nodes.
func (s *Spread) Watch(ctx context.Context) <-chan Receipt {
	out := make(chan Receipt)
	ctx, cancel := context.WithCancel(ctx)
	in := s.log.Watch(ctx)
	go func() {
		defer close(out)
		defer cancel()
		for r := range in {
			s.addPeerStates(&r)
			select {
			case out <- r:
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

// count has a receipt say exactly what its purge met in memory. Where that takes too
// long it says what is known, and that it is not all.
func (l *Log) countMemory(ctx context.Context, r *Receipt) {
	if r.Counts.MemoryCounted || r.State == Swept || r.Counts.Counted {
		return
	}
	l.mu.Lock()
	apply := l.applier
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, memoryCountTimeout)
	defer cancel()
	if apply == nil || apply.CountMemory(ctx, r.Entry.Order) != nil {
		return
	}
	if n, ok := apply.PurgeCount(r.Entry.Order); ok {
		r.Counts = n
	}
}

// complete adds the other nodes to a receipt of the log, and says what follows from all.
func (s *Spread) addPeerStates(r *Receipt) {
	source, incomplete := r.Entry.EntryID, false
	if source.Log == (Incarnation{}) {
		r.Local = true
	} else if s.mesh != nil {
		s.mu.Lock()
		states := s.machine.peerStates(source, r.Time)
		incomplete = s.machine.membershipIncomplete()
		s.mu.Unlock()
		for _, state := range states {
			n := Node{Name: state.name, State: state.state}
			if state.at != 0 {
				n.At = time.UnixMilli(state.at).UTC()
			}
			r.Nodes = append(r.Nodes, n)
		}
	}
	if r.Converged = !incomplete; incomplete {
		r.State = Pending
	}
	for _, n := range r.Nodes {
		if n.State == Pending || n.State == Unreachable {
			r.Converged, r.State = false, Pending
		}
		if n.At.After(r.ConvergedAt) && n.State != Swept {
			r.ConvergedAt = n.At
		}
	}
	if !r.Converged {
		r.ConvergedAt = time.Time{}
	} else if r.ConvergedAt.IsZero() {
		r.ConvergedAt = r.Time
	}
	if r.Note = r.noMatchNote(); incomplete {
		r.Note = "the list of nodes may be incomplete: this node has not heard from a seed yet"
	}
}

// note says of a purge that met nothing that it did.
func (r *Receipt) noMatchNote() string {
	switch n := r.Counts; {
	case r.Local || n.Memory+n.Disk > 0 || !n.MemoryCounted:
		return ""
	case n.Counted:
		return "nothing in this node's cache matched"
	}
	return "nothing in this node's memory matched; its disk has not been searched yet"
}

// Wait returns the receipt when the purge is in force on all nodes that it concerns,
// or with ctx's error as it is then.
func (s *Spread) Wait(ctx context.Context, id ID) (Receipt, error) {
	for {
		s.mu.Lock()
		changed := s.changed
		s.mu.Unlock()
		r, ok := s.log.Receipt(id)
		if !ok {
			return r, ErrUnknownPurge
		}
		if s.addPeerStates(&r); !r.Converged {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
			}
		}
		if r, ok = s.Receipt(ctx, id); !ok {
			return r, ErrUnknownPurge
		}
		if !r.Converged {
			return r, ctx.Err()
		}
		return r, nil
	}
}

// at returns the receipt of an entry by its EntryID.
func (l *Log) receiptByEntryID(source EntryID) (Receipt, bool) {
	l.mu.Lock()
	var r record
	s := l.byLog[source.Log]
	ok := s != nil
	if ok {
		var i int
		if i, ok = s.search(source.Number); ok {
			r = l.index[s.entries[i].localNumber-l.base]
		}
	}
	l.mu.Unlock()
	if !ok {
		return Receipt{}, false
	}
	all := l.readReceipts([]record{r})
	if len(all) != 1 {
		return Receipt{}, false
	}
	return all[0], true
}

// Counts is Receipt with what the purge has met on the other nodes that can be reached,
// as far as they say so within a second.
func (s *Spread) Counts(ctx context.Context, id ID) (Receipt, bool) {
	r, ok := s.Receipt(ctx, id)
	source := r.Entry.EntryID
	if !ok || s.mesh == nil || source.Log == (Incarnation{}) {
		return r, ok
	}
	requested := 0
	replies := make(chan Node, peersMax)
	s.mu.Lock()
	s.countWaiters[source] = append(s.countWaiters[source], replies)
	s.mu.Unlock()
	defer s.removeCountWaiter(source, replies)
	for _, p := range s.mesh.Peers() {
		if !p.Self && p.Reachable && s.mesh.Send(p.Name, encodeCountRequest(source)) == nil {
			requested++
		}
	}
	ctx, cancel := context.WithTimeout(ctx, peerCountTimeout)
	defer cancel()
	for range requested {
		select {
		case n := <-replies:
			for i := range r.Nodes {
				if r.Nodes[i].Name == n.Name {
					r.Nodes[i].Counts = n.Counts
				}
			}
		case <-ctx.Done():
			return r, true
		}
	}
	return r, true
}

func (s *Spread) removeCountWaiter(source EntryID, replies chan Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	kept := s.countWaiters[source][:0]
	for _, c := range s.countWaiters[source] {
		if c != replies {
			kept = append(kept, c)
		}
	}
	if s.countWaiters[source] = kept; len(kept) == 0 {
		delete(s.countWaiters, source)
	}
}

// counted hands an answer to those who asked.
func (s *Spread) deliverCount(from string, m *message) {
	n := Node{Name: from, Counts: new(m.count)}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, replies := range s.countWaiters[m.id] {
		select {
		case replies <- n:
		default:
		}
	}
}

// countAll responds to the count requests of other nodes. Counting walks the memory tier, so it
// has its own goroutine and never delays a node that catches up.
func (s *Spread) countLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-s.countQueue:
			r, ok := s.log.receiptByEntryID(a.id)
			if !ok {
				continue
			}
			s.log.countMemory(ctx, &r)
			if s.mesh.Send(a.to, encodeCount(a.id, r.Counts)) != nil {
				s.stats.Unsent.Add(1)
			}
		}
	}
}
