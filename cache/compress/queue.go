package compress

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"edgecdn/internal/machine"
)

// A Queue has one worker per coresPerWorker cores or per memoryPerWorker bytes, whichever gives fewer.
const coresPerWorker, memoryPerWorker = 4, 512 << 20

// Queue runs a limited number of jobs at a time. Its goroutines exist only while there is work.
type Queue struct {
	runJob      func(Job)
	recentJobs  recentJobs
	workerSlots chan struct{} // one for each running job
	workersWG   sync.WaitGroup

	mu          sync.Mutex
	jobs        []Job
	workerCount int
	closed      bool
}

// NewQueue returns a Queue that calls run for each job, with workers to suit this machine.
func NewQueue(run func(Job)) *Queue {
	return &Queue{runJob: run, workerSlots: make(chan struct{}, Workers(machine.Cores(), machine.Memory()))}
}

// Workers returns the number of workers for a machine with these cores and bytes of memory.
func Workers(cores int, memory int64) int {
	return max(1, min(cores/coresPerWorker, int(memory/memoryPerWorker)))
}

// Run runs a job in the caller's goroutine, using one worker slot. It stops waiting for a slot when ctx
// ends.
func (q *Queue) Run(ctx context.Context, job Job) {
	select {
	case q.workerSlots <- struct{}{}:
		defer func() { <-q.workerSlots }()
		q.runJob(job)
	case <-ctx.Done():
	}
}

// HalfFull reports whether the queue is at least half full.
func (q *Queue) HalfFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.jobs) >= QueueMax/2
}

// Add queues a job, unless one with the same hash was added in the last RetrySeconds. It copies
// the job's keys, never waits for a worker, and reports false if the queue is full.
func (q *Queue) Add(job Job, hash uint64, now int64) bool {
	if !q.recentJobs.add(hash, now) {
		return true
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed || len(q.jobs) >= QueueMax {
		return q.closed
	}
	job.Key, job.CopyKey = strings.Clone(job.Key), strings.Clone(job.CopyKey)
	q.jobs = append(q.jobs, job)
	if q.workerCount < cap(q.workerSlots) {
		q.workerCount++
		q.workersWG.Go(func() {
			for job, ok := q.next(); ok; job, ok = q.next() {
				q.Run(context.Background(), job)
			}
		})
	}
	return true
}

func (q *Queue) next() (job Job, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.jobs) == 0 || q.closed {
		q.jobs = nil
		q.workerCount--
		return job, false
	}
	job, q.jobs = q.jobs[0], q.jobs[1:]
	return job, true
}

// Close drops the waiting jobs and waits for the workers.
func (q *Queue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.Wait()
}

// Wait returns when the queue is idle. It must not run concurrently with Add.
func (q *Queue) Wait() { q.workersWG.Wait() }

// Job requests a compressed copy of the response with this key and salt.
type Job struct {
	Key, Salt string
	CopyKey   string // where to store the copy
	Coding    int
	Preload   bool
}

// recentJobs suppresses duplicate jobs. A slot collision costs only a redundant store lookup.
type recentJobs [1 << 12]atomic.Uint64

const (
	// RetrySeconds is how long a duplicate job is ignored.
	RetrySeconds = 10
	// secondsMask selects the time in a slot. The other bits hold the hash.
	secondsMask = 1<<24 - 1
)

// add records a job's hash, and reports false if it was added recently.
func (m *recentJobs) add(hash uint64, now int64) bool {
	mark := &m[hash%uint64(len(m))]
	old, second := mark.Load(), uint64(now/1e9)&secondsMask
	if old&^secondsMask == hash&^secondsMask && (second-old)&secondsMask < RetrySeconds {
		return false
	}
	return mark.CompareAndSwap(old, hash&^secondsMask|second)
}
