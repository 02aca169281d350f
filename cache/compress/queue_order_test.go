package compress

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// heldQueue has one worker, which is busy until release. A job's key begins with its host.
type heldQueue struct {
	*Queue
	held   chan struct{}
	hashes map[string]uint64
	ran    []string
}

func withHeldQueue(t *testing.T, test func(*testing.T, *heldQueue)) {
	synctest.Test(t, func(t *testing.T) {
		q := &heldQueue{held: make(chan struct{}), hashes: map[string]uint64{}}
		q.Queue = NewQueue(func(job Job) {
			<-q.held
			q.ran = append(q.ran, job.Key)
		})
		q.workersMax = 1
		q.request("x", 1)
		synctest.Wait()
		test(t, q)
	})
}

func (q *heldQueue) job(key string) (Job, uint64) {
	if q.hashes[key] == 0 {
		q.hashes[key] = 1<<40 + uint64(len(q.hashes))
	}
	return Job{Key: key, Host: key[:1]}, q.hashes[key]
}

// request returns how often Add has dropped a job.
func (q *heldQueue) request(key string, times int) (dropped int) {
	for range times {
		job, hash := q.job(key)
		if !q.Add(job, hash, time.Now().UnixNano()) {
			dropped++
		}
	}
	return dropped
}

// crawl fills the share of host a.
func (q *heldQueue) crawl() {
	for i := 0; q.request(fmt.Sprint("a", i), 2) == 0; i++ {
	}
}

func (q *heldQueue) wantOrder(t *testing.T, start string) {
	t.Helper()
	close(q.held)
	synctest.Wait()
	if got := strings.Join(q.ran[1:], " ") + " "; !strings.HasPrefix(got, start+" ") {
		t.Errorf("the jobs ran in the order %.60q, want %q first", got, start)
	}
}

func TestHostsTakeTurns(t *testing.T) {
	withHeldQueue(t, func(t *testing.T, q *heldQueue) {
		q.crawl()
		for _, key := range []string{"b0", "b1", "b2", "c0", "c1"} {
			q.request(key, 1)
		}
		if !q.IsCrowded("a") || q.IsCrowded("b") {
			t.Error("want only the crawled host to be crowded")
		}
		q.wantOrder(t, "a0 b0 c0 a1 b1 c1 a2 b2 a3 a4")
	})
}

func TestRepeatedJobsGoFirst(t *testing.T) {
	withHeldQueue(t, func(t *testing.T, q *heldQueue) {
		q.crawl()
		q.request("a9", 2)
		if dropped := q.request("a-popular", 60); dropped != 2 {
			t.Errorf("%d jobs were dropped, want the first request's and the one that is replaced", dropped)
		}
		time.Sleep(RetrySeconds * time.Second)
		q.request("a20", 1)
		q.wantOrder(t, "a9 a20 a-popular a1 a2")
		if slices.Contains(q.ran, "a0") {
			t.Error("the replaced job has run")
		}
	})
}

func TestPreloadsTakeTheirHostsTurns(t *testing.T) {
	withHeldQueue(t, func(t *testing.T, q *heldQueue) {
		q.crawl()
		cancelled, cancel := context.WithCancel(t.Context())
		for key, ctx := range map[string]context.Context{"a-cancelled": cancelled, "a5": t.Context()} {
			job, hash := q.job(key)
			go q.Run(ctx, job, hash)
		}
		synctest.Wait()
		job, hash := q.job("a-preloaded")
		go q.Run(t.Context(), job, hash)
		cancel()
		synctest.Wait()
		q.request("b0", 1)
		q.wantOrder(t, "a5 b0 a-preloaded a0")
	})
}

func TestCancelledPreloadLeavesAJobThatOthersWant(t *testing.T) {
	withHeldQueue(t, func(t *testing.T, q *heldQueue) {
		cancelled, cancel := context.WithCancel(t.Context())
		preload := func(ctx context.Context, key string) {
			job, hash := q.job(key)
			go q.Run(ctx, job, hash)
			synctest.Wait()
		}
		for _, key := range []string{"a-unwanted", "a-unwanted", "a-preloaded", "a-requested"} {
			preload(cancelled, key)
		}
		preload(t.Context(), "a-preloaded")
		q.request("a-requested", 1)
		cancel()
		synctest.Wait()
		q.wantOrder(t, "a-preloaded a-requested")
	})
}

func TestCloseEndsTheWaitOfAPreload(t *testing.T) {
	withHeldQueue(t, func(t *testing.T, q *heldQueue) {
		time.AfterFunc(time.Second, q.Close)
		job, hash := q.job("a0")
		q.Run(t.Context(), job, hash)
		close(q.held)
		synctest.Wait()
		if len(q.ran) != 1 {
			t.Errorf("the jobs %q ran, want only the one that had begun", q.ran)
		}
	})
}
