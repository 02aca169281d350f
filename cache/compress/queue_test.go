package compress

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func TestQueueIsDividedAmongHosts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held := make(chan struct{})
		q := NewQueue(func(Job) { <-held })
		defer q.Close()
		defer close(held)
		hash := uint64(1 << 40)
		fill := func(host string) (added int) {
			for ; q.Add(Job{Host: host}, hash, 0); hash++ {
				added++
				synctest.Wait()
			}
			hash++
			return added
		}
		flood, other := fill("a.test")-q.workersMax, fill("b.test")
		if flood != 228 || other < 20 {
			t.Errorf("the hosts have %d and %d waiting jobs, want 8/9 of %d and most of the rest", flood, other, QueueMax)
		}
	})
}

func TestUnfinishedJobIsNotAddedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held := make(chan struct{})
		var runs atomic.Int64
		q := NewQueue(func(Job) {
			runs.Add(1)
			<-held
		})
		for minute := range int64(3) {
			q.Add(Job{}, 1<<40, minute*int64(time.Minute))
		}
		close(held)
		q.Wait()
		q.Add(Job{}, 1<<40, int64(time.Hour))
		q.Wait()
		if runs.Load() != 2 {
			t.Errorf("the job ran %d times, want once, and once more after its end", runs.Load())
		}
	})
}

func TestOneHostsWaitingJobsLeaveWorkersToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		held := make(chan struct{})
		var began atomic.Int64
		q := NewQueue(func(job Job) {
			if job.Host == "slow.test" {
				began.Add(1)
				<-held
			}
		})
		q.workersMax = 1
		q.hostWorkersMax = 1
		q.MultiplyWorkers(2, 3)
		const jobs = 10
		for i := range uint64(jobs) {
			q.Add(Job{Host: "slow.test"}, 1<<40+i, 0)
		}
		for i := range uint64(jobs) {
			q.Run(t.Context(), Job{Host: "other.test"}, 1<<41+i) // the bubble reports it if this waits for ever
		}
		synctest.Wait()
		if began.Load() != 2 {
			t.Errorf("%d of the slow host's jobs run, want 2", began.Load())
		}
		close(held)
		q.Wait()
		if began.Load() != jobs || len(q.running) != 0 {
			t.Errorf("%d of %d jobs have run, and %v still count as running", began.Load(), jobs, q.running)
		}
	})
}
