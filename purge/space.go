package purge

// space.go keeps a purge that one node has accepted from being refused by another, which would then be
// fenced. While any reachable node is full, operators have only a reserve (shares.go), and a full node still
// has space for that reserve and for the purges that are on their way to it.

import (
	"context"
	"fmt"
	"time"

	"edgecdn/internal/share"
)

const (
	// acceptedLimitFactor raises the log's limits for purges that do not come from an operator.
	acceptedLimitFactor = 2
	// An operator's purge waits up to spaceTimeout for a sweep.
	spaceTimeout, spacePollInterval = 5 * time.Second, 100 * time.Millisecond
	// After a node has been full for slowSweepTime, waiting would rarely help, so purges are refused at once.
	// Until then they wait, because many CMS plugins never repeat a refused purge.
	slowSweepTime = 30 * time.Second
)

// FullError is an ErrFull that names the node.
type FullError struct {
	Node         string
	SweepPercent uint8
	// OverShare is set if other tokens and hosts can still purge.
	OverShare bool
}

func (e *FullError) Error() string {
	if e.OverShare {
		return fmt.Sprintf("this sender or host has used up its share of the space for purges on node %s: "+
			"try again when that node's sweep ends, which is %d%% done", e.Node, e.SweepPercent)
	}
	return fmt.Sprintf("node %s has too many purges waiting for its sweep, which is %d%% done: "+
		"try again when it ends, or stop that node if its disk has failed", e.Node, e.SweepPercent)
}

// Unwrap returns ErrFull.
func (e *FullError) Unwrap() error { return ErrFull }

// Backlog reports whether new purges must come from the reserve, and the progress of the sweep. Call it
// after Replay.
func (l *Log) Backlog() (full bool, sweepPercent uint8) {
	full, sweepPercent = l.cache.Backlog()
	return full || l.stats.EntriesUnswept.Load() >= int64(l.tuning.unsweptEntriesMax) || l.stats.Bytes.Load() >= l.tuning.logBytes, sweepPercent
}

func (l *Log) fullError() *FullError {
	_, percent := l.cache.Backlog()
	return &FullError{Node: l.cfg.Node, SweepPercent: percent}
}

// firstFullPeer returns the error for a reachable peer that is full, or nil.
func firstFullPeer(peers []Peer) *FullError {
	for _, p := range peers {
		if p.Full && p.Reachable && !p.Self && !p.Gone {
			return &FullError{Node: p.Name, SweepPercent: p.SweepPercent}
		}
	}
	return nil
}

// fullNode returns the error for a reachable node that is full, or nil.
func (l *Log) fullNode() *FullError {
	if peer := l.fullPeer.Load(); peer != nil {
		return peer
	}
	if full, _ := l.Backlog(); full {
		return l.fullError()
	}
	return nil
}

// acquireSpace takes applyLock, for an operator's purge only once no node is full or the reserve has
// space for it. It waits for that without the lock, so that other purges pass.
func (l *Log) acquireSpace(ctx context.Context, p *pendingPurge) error {
	for began, first := time.Now(), true; ; first = false {
		if err := l.acquireApplyLock(ctx); err != nil {
			l.stats.Busy.Add(1)
			return err
		}
		full := l.fullNode()
		if full == nil {
			l.reserve = nil
			return nil
		}
		if l.reserve == nil {
			l.reserve = l.openReserve()
		}
		verdict := l.reserve.take(p.usage)
		if verdict == share.Allowed || p.submittedBy != fromOperator {
			return nil
		}
		sweepIsSlow := time.Since(l.reserve.openedAt) >= slowSweepTime
		<-l.applyLock
		if first {
			l.cache.CountDelay()
		}
		if sweepIsSlow || ctx.Err() != nil || time.Since(began) >= spaceTimeout {
			l.stats.Full.Add(1)
			l.stats.Shares.CountRefusal(verdict, "")
			return &FullError{Node: full.Node, SweepPercent: full.SweepPercent, OverShare: verdict != share.Full}
		}
		<-time.After(spacePollInterval)
	}
}
