package compress

import (
	"strings"
	"sync"
	"sync/atomic"
)

// Queue runs jobs one at a time, so that compression takes at most one core and a few MiB. Its
// goroutine exists only while there is work.
type Queue struct {
	run    func(Job)
	recent recentJobs
	worker sync.WaitGroup

	mu              sync.Mutex
	jobs            []Job
	running, closed bool
}

// NewQueue returns a Queue that calls run for each job.
func NewQueue(run func(Job)) *Queue { return &Queue{run: run} }

// Add queues a job, unless one with the same hash was added in the last RetrySeconds. It copies
// job.Key, never waits for the worker, and reports false if the queue is full.
func (q *Queue) Add(job Job, hash uint64, now int64) bool {
	if !q.recent.first(hash, now) {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || len(q.jobs) >= QueueMax {
		return q.closed
	}
	job.Key = strings.Clone(job.Key)
	q.jobs = append(q.jobs, job)
	if !q.running {
		q.running = true
		q.worker.Go(func() {
			for job, ok := q.next(); ok; job, ok = q.next() {
				q.run(job)
			}
		})
	}
	return true
}

func (q *Queue) next() (job Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.jobs) == 0 || q.closed {
		q.jobs, q.running = nil, false
		return job, false
	}
	job, q.jobs = q.jobs[0], q.jobs[1:]
	return job, true
}

// Close drops the waiting jobs and waits for the running one.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.Wait()
}

// Wait returns when the queue is idle. It must not run concurrently with Add.
func (q *Queue) Wait() { q.worker.Wait() }

// Job requests a compressed copy of the response with this key and salt.
type Job struct {
	Key, Salt string
	Coding    int
}

// recentJobs suppresses duplicate jobs. A slot collision costs only a redundant store lookup.
type recentJobs [1 << 12]atomic.Uint64

const (
	// RetrySeconds is how long a duplicate job is ignored.
	RetrySeconds = 10
	// secondsMask selects the time in a slot. The other bits hold the hash.
	secondsMask = 1<<24 - 1
)

// first records a job, and reports false if it was added recently.
func (m *recentJobs) first(hash uint64, now int64) bool {
	mark := &m[hash%uint64(len(m))]
	old, second := mark.Load(), uint64(now/1e9)&secondsMask
	if old&^secondsMask == hash&^secondsMask && (second-old)&secondsMask < RetrySeconds {
		return false
	}
	return mark.CompareAndSwap(old, hash&^secondsMask|second)
}
