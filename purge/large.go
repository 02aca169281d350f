package purge

// large.go paces large purges. Peers fetch them in parts, which takes longer than accepting them, so a long
// list or several clients would leave the peers behind until they are fenced.

import (
	"context"
	"fmt"
	"time"
)

// Up to turnWaitersMax large purges wait for the ones before them, for up to turnTimeout. That leaves about
// half of the admin API's concurrent purge requests to small purges.
const turnWaitersMax, turnTimeout = 8, 20 * time.Second

// SlowPeerError is an ErrBusy that names the node.
type SlowPeerError struct{ Node string }

func (e *SlowPeerError) Error() string {
	return fmt.Sprintf("node %s is still fetching earlier large purges: try again, with fewer at once", e.Node)
}

// Unwrap returns ErrBusy.
func (e *SlowPeerError) Unwrap() error { return ErrBusy }

// purgeAtPeersPace is like Log.Purge, but accepts one large purge at a time, and returns when the reachable
// peers have it or would be fenced anyway.
func (s *Replicator) purgeAtPeersPace(ctx context.Context, r Request) (Receipt, error) {
	size := 0
	for i := range r.Targets {
		size += len(r.Targets[i].Host) + len(r.Targets[i].Name)
	}
	if size < partBytes || s.mesh == nil {
		return s.log.Purge(ctx, r)
	}
	if err := s.acquireTurn(ctx); err != nil {
		return Receipt{}, err
	}
	defer func() { <-s.turn }()
	receipt, err := s.log.Purge(ctx, r)
	if err == nil {
		s.awaitTransfer(receipt.Entry.EntryID)
	}
	return receipt, err
}

func (s *Replicator) acquireTurn(ctx context.Context) error {
	defer s.turnWaiters.Add(-1)
	if s.turnWaiters.Add(1) <= turnWaitersMax {
		select {
		case s.turn <- struct{}{}:
			return nil
		case <-ctx.Done():
		case <-time.After(turnTimeout):
		}
	}
	s.stats.Busy.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if node := s.pendingPeer(s.inTransfer); node != "" {
		return &SlowPeerError{node}
	}
	return ErrBusy
}

// awaitTransfer takes no context, because the transfer goes on if the client leaves.
func (s *Replicator) awaitTransfer(id EntryID) {
	timeout := time.After(defaultReplicationConfig.fenceAfter)
	for {
		s.mu.Lock()
		s.inTransfer = id
		changed, node := s.changed, s.pendingPeer(id)
		s.mu.Unlock()
		if node == "" {
			return
		}
		select {
		case <-changed:
		case <-timeout:
			return
		}
	}
}

// pendingPeer returns the name of a reachable peer that lacks a recent entry, or "". The caller holds s.mu.
func (s *Replicator) pendingPeer(id EntryID) string {
	if id == (EntryID{}) { // as in the receipt of a trimmed purge that is repeated
		return ""
	}
	for _, n := range s.machine.peerStates(id, time.Now()) {
		if n.state == Pending {
			return n.name
		}
	}
	return ""
}
