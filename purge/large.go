package purge

// large.go paces large purges. Peers fetch them in parts, which takes longer than accepting them, so a long
// list or several clients would leave the peers behind until they are fenced.

import (
	"context"
	"fmt"
	"time"
)

// turnTimeout limits how long a large purge waits for the ones before it.
const turnTimeout = 20 * time.Second

// slowPeerError is an ErrBusy that names the node.
type slowPeerError struct{ node string }

func (e slowPeerError) Error() string {
	return fmt.Sprintf("node %s is still fetching earlier large purges: try again, with fewer at once", e.node)
}

func (slowPeerError) Unwrap() error { return ErrBusy }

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
		s.awaitTransfer(ctx, receipt.Entry.EntryID)
	}
	return receipt, err
}

func (s *Replicator) acquireTurn(ctx context.Context) error {
	select {
	case s.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
	case <-time.After(turnTimeout):
	}
	s.stats.Busy.Add(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	if node := s.pendingPeer(s.inTransfer); node != "" {
		return slowPeerError{node}
	}
	return ErrBusy
}

func (s *Replicator) awaitTransfer(ctx context.Context, id EntryID) {
	ctx, cancel := context.WithTimeout(ctx, defaultReplicationConfig.fenceAfter)
	defer cancel()
	for ctx.Err() == nil {
		s.mu.Lock()
		s.inTransfer = id
		changed, node := s.changed, s.pendingPeer(id)
		s.mu.Unlock()
		if node == "" {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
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
