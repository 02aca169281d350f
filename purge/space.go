package purge

// space.go keeps a purge that one node has accepted from being refused by another, which would then be
// fenced. Operators are refused while any reachable node is full, and a full node still has space for
// the purges that are on their way to it.

import (
	"context"
	"fmt"
	"time"
)

const (
	// acceptedLimitFactor raises the log's limits for purges that do not come from an operator.
	acceptedLimitFactor = 2
	// An operator's purge waits up to spaceTimeout for a sweep.
	spaceTimeout, spacePollInterval = 5 * time.Second, 100 * time.Millisecond
)

// FullError is an ErrFull that names the node.
type FullError struct {
	Node         string
	SweepPercent uint8
}

func (e *FullError) Error() string {
	return fmt.Sprintf("node %s has too many purges waiting for its sweep, which is %d%% done: "+
		"try again when it ends, or stop that node if its disk has failed", e.Node, e.SweepPercent)
}

// Unwrap returns ErrFull.
func (e *FullError) Unwrap() error { return ErrFull }

// Backlog reports whether other nodes should refuse new purges, and the progress of the sweep. Call it
// after Replay.
func (l *Log) Backlog() (full bool, sweepPercent uint8) {
	full, sweepPercent = l.cache.Backlog()
	return full || l.stats.EntriesUnswept.Load() >= int64(l.tuning.unsweptEntriesMax) || l.stats.Bytes.Load() >= l.tuning.logBytes, sweepPercent
}

func (l *Log) fullError() *FullError {
	_, percent := l.cache.Backlog()
	return &FullError{l.cfg.Node, percent}
}

// firstFullPeer returns the error for a reachable peer that is full, or nil.
func firstFullPeer(peers []Peer) *FullError {
	for _, p := range peers {
		if p.Full && p.Reachable && !p.Self && !p.Gone {
			return &FullError{p.Name, p.SweepPercent}
		}
	}
	return nil
}

// acquireSpace takes applyLock, for an operator's purge only once no node is full. It waits for that
// without the lock, so that peers' purges pass.
func (l *Log) acquireSpace(ctx context.Context, from purgeSource) error {
	for began, first := time.Now(), true; ; first = false {
		if err := l.acquireApplyLock(ctx); err != nil {
			l.stats.Busy.Add(1)
			return err
		}
		refusal := l.fullPeer.Load()
		if full, _ := l.cache.Backlog(); full && refusal == nil {
			refusal = l.fullError()
		}
		if refusal == nil || from != fromOperator {
			return nil
		}
		<-l.applyLock
		if first {
			l.cache.CountDelay()
		}
		if ctx.Err() != nil || time.Since(began) >= spaceTimeout {
			l.stats.Full.Add(1)
			return refusal
		}
		<-time.After(spacePollInterval)
	}
}
