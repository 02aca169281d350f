package purged

// schedule.go decides when to sweep. The schedule never affects which responses are served, because a
// purge stays in the table and in the log until it is swept.

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// smallDiskObjects is the number of objects up to which the disk is swept after every purge.
	smallDiskObjects = 10_000
	// A larger disk is swept when loadFactor reaches sweepLoadThreshold, or when a purge or
	// invalidation has waited for sweepDelayMax. diskSweepDue has the exceptions, such as a purge of a
	// whole host.
	sweepLoadThreshold = 1.0 / 16
	sweepDelayMax      = 24 * time.Hour
	// highLoad is the load above which the sweep stops pausing.
	highLoad = 0.5
	// logBytesMax is half the size limit of the purge log. logEntryBytes is the overhead charged per
	// entry, in addition to its names. It also keeps the number of unswept entries under the log's
	// limit.
	logBytesMax, logEntryBytes = 128 << 20, 1 << 10
)

// backlog tracks the unswept purges in ways that the table's size does not capture.
type backlog struct {
	logBytes       atomic.Int64  // estimated size of the purges in the log
	lastBroadPurge atomic.Uint64 // order of the latest purge of a host or of everything
}

// add records purges that were applied or replayed.
func (b *backlog) add(order uint64, all []Purge) {
	bytes, broad := logEntryBytes, false
	for i := range all {
		bytes += len(all[i].Host) + len(all[i].Name) + 16
		broad = broad || all[i].Kind == Host || all[i].Kind == Everything
	}
	b.logBytes.Add(int64(bytes))
	for was := b.lastBroadPurge.Load(); broad && was < order && !b.lastBroadPurge.CompareAndSwap(was, order); {
		was = b.lastBroadPurge.Load()
	}
}

// loadFactor returns how full the fullest of the two tables and the log is, from 0 to about 1.
func (g *generations) loadFactor() float64 {
	return max(float64(g.stats.PurgeEntries.Load())/generationsMax, float64(g.backlog.logBytes.Load())/logBytesMax,
		float64(g.invalidations.entryCount.Load())/generationsMax)
}

func (g *generations) underPressure() bool { return g.loadFactor() > highLoad }

// diskSweepDue reports whether the pending purges justify reading every header on disk. Invalidations
// that cannot be saved always justify it.
func (t *Table) diskSweepDue(waited time.Duration) bool {
	g := &t.purges
	passed := g.lastPassOrder.Load()
	return g.backlog.lastBroadPurge.Load() > passed || g.invalidations.newestOrder.Load() > passed && !g.invalidations.journalOK.Load() ||
		g.loadFactor() >= sweepLoadThreshold || waited >= sweepDelayMax || t.estimateDiskOnlyObjects(0) <= smallDiskObjects
}

// schedule is the state of Run.
type schedule struct {
	pendingSince    time.Time // zero if nothing awaits a full pass
	nextFullPass    time.Time
	fullPassRunning bool // a full pass is in progress; on a large disk it takes hours
	lastPassFailed  bool // the last full pass failed
	// cancelPass cancels the running pass. startLoad is the load when that pass began.
	cancelPass context.CancelFunc
	startLoad  float64

	nextMemoryPass   time.Time
	memorySweptOrder uint64 // the order at which memory was last swept
}

type sweepResult struct {
	pauseBeforeNext time.Duration
	err             error
	canceled        bool
}

// Run sweeps until ctx ends. While a full pass is deferred or in progress, it sweeps memory separately.
func (t *Table) Run(ctx context.Context) error {
	tick := time.NewTicker(sweepPause)
	defer tick.Stop()
	var s schedule
	ended := make(chan sweepResult)
	for {
		select {
		case <-ctx.Done():
			if s.fullPassRunning {
				<-ended
			}
			return nil
		case r := <-ended:
			s.cancelPass()
			t.endFullPass(&s, r)
			continue
		case <-t.purges.wakeSweep:
		case <-tick.C:
		}
		t.dropSweptPurges()
		switch {
		case !t.NeedsSweep():
		case s.fullPassRunning && s.startLoad < highLoad/2 && t.purges.underPressure():
			s.cancelPass() // restart it: a pass frees only the purges that preceded it
		case t.shouldStartFullPass(&s):
			pass, cancel := context.WithCancel(ctx)
			s.cancelPass, s.startLoad = cancel, t.purges.loadFactor()
			go func() {
				pause, err := t.Sweep(pass, t.purges.underPressure)
				ended <- sweepResult{pause, err, err != nil && pass.Err() != nil}
			}()
		case t.purges.newestEntry() > s.memorySweptOrder && !time.Now().Before(s.nextMemoryPass):
			began := time.Now()
			s.memorySweptOrder = t.Order()
			t.sweepMemory(ctx)
			s.nextMemoryPass = time.Now().Add(pauseAfter(time.Since(began), 0))
		}
	}
}

// endFullPass updates s with the result of a pass.
func (t *Table) endFullPass(s *schedule, r sweepResult) {
	s.fullPassRunning = false
	switch {
	case r.canceled:
		signal(t.purges.wakeSweep)
		return
	case r.err == nil:
		s.pendingSince = time.Time{}
	default:
		t.stats.SweepsFailed.Add(1)
		if !s.lastPassFailed {
			t.log.Warn("purge: the sweep failed and will be retried", "err", r.err)
		}
	}
	s.lastPassFailed, s.nextFullPass = r.err != nil, time.Now().Add(r.pauseBeforeNext)
}

// shouldStartFullPass reports whether to sweep both tiers now, and updates s.
func (t *Table) shouldStartFullPass(s *schedule) bool {
	now := time.Now()
	if s.pendingSince.IsZero() {
		s.pendingSince = now
	}
	if s.fullPassRunning || now.Before(s.nextFullPass) && !t.purges.underPressure() {
		return false
	}
	if !t.diskSweepDue(now.Sub(s.pendingSince)) {
		s.nextFullPass = now.Add(sweepPause)
		return false
	}
	s.fullPassRunning, s.memorySweptOrder, s.nextMemoryPass = true, t.Order(), now.Add(sweepPause)
	return true
}
