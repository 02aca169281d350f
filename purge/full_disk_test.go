package purge

import (
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/diskwait"
)

func failWrites(op, _ string) error {
	if op == "write" {
		return syscall.ENOSPC
	}
	return nil
}

// Each attempt to log a purge applies it again, so what it names is cached only between two attempts.
func TestFullDiskRetriesAPurgeOncePerInterval(t *testing.T) {
	const attempts = 10
	s := newWarmSim(t, 3)
	n := s.nodes[1]
	n.fsys.fault = failWrites
	p := s.mustPurge(0)
	s.runChecked(attempts * s.cfg.retryAfter)
	if got := n.log.stats.NotDurable.Load(); got < attempts/2 || got > attempts+3 { // gossip may repeat the first
		t.Errorf("the purge was applied %d times, want about %d", got, attempts)
	}
	n.fsys.fault = nil
	s.runChecked(s.cfg.retryAfter + 500*time.Millisecond)
	s.check("the node catches up soon after the repair", s.hasEntry(1, p) && s.noneFenced())
}

func TestFullDiskRetriesAFullPurgeOncePerInterval(t *testing.T) {
	const attempts = 10
	s, n := newSimWithCutOffNode(t)
	s.mustPurge(0)
	s.handOver(0)
	s.advanceDays(32)
	n.fsys.fault = failWrites
	s.partition()
	s.run(s.now + attempts*s.cfg.retryAfter)
	if got := len(n.fullPurges); got < attempts/2 || got > attempts+1 {
		t.Errorf("the whole cache was purged %d times, want about %d", got, attempts)
	}
	n.fsys.fault = nil
	s.runChecked(3 * s.cfg.retryAfter)
	s.check("all serve soon after the repair", s.noneFenced())
}

func TestStalledLogWriteIsTracked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fsys := newMemFS(1)
		n := startNode(t, smallTuning(fsys), &fakeStore{})
		mustPurgeURLs(t, n, 0, 1)
		writes := new(diskwait.Writes)
		_ = n.runJob(t.Context(), func() error {
			n.cfg.Writes = writes
			return nil
		})
		resume := make(chan struct{})
		fsys.blockSyncs(make(chan struct{}, 16), resume)
		time.Sleep(time.Minute)
		if since := writes.StalledSince(); !since.IsZero() {
			t.Errorf("an idle log is stalled since %v, want no stall", since)
		}

		began := time.Now()
		go func() { _, _ = n.purgeURL(urlOf(2)) }()
		time.Sleep(5 * time.Second)
		if since := writes.StalledSince(); !since.Equal(began) {
			t.Errorf("stalled since %v, want %v", since, began)
		}
		close(resume)
		synctest.Wait()
		if since := writes.StalledSince(); !since.IsZero() {
			t.Errorf("stalled since %v after the write, want no stall", since)
		}
	})
}
