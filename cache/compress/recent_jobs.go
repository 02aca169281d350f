package compress

// recent_jobs.go keeps most duplicates of a job from the queue's lock, because hits add jobs too.

import "sync/atomic"

// recentJobs counts the requests for each job. A slot collision costs only a redundant store lookup.
type recentJobs [1 << 12]atomic.Uint64

const (
	// RetrySeconds is how long a duplicate job is ignored.
	RetrySeconds = 10
	// PauseSeconds is how long a job is ignored after Pause.
	PauseSeconds = 60
	// A slot holds a time, whether that is of a Pause, a count of up to three duplicates, and the rest of the hash.
	secondsMask    = 1<<24 - 1
	pausedBit      = 1 << 24
	oneDuplicate   = 1 << 25
	duplicatesMask = 3 * oneDuplicate
	hashMask       = ^uint64(duplicatesMask | pausedBit | secondsMask)
)

// demand is what a request for a job says about it.
type demand int

const (
	firstDemand     demand = iota // in RetrySeconds
	duplicateDemand               // it says nothing new
	// repeatedDemand is the third duplicate. A crawler causes one or two, whose widths are rounded to the same.
	repeatedDemand
)

// add records a request for the job with this hash.
func (m *recentJobs) add(hash uint64, now int64) demand {
	slot := m.slot(hash)
	old := slot.Load()
	ignoredFor := uint64(RetrySeconds)
	if old&pausedBit != 0 {
		ignoredFor = PauseSeconds
	}
	next, result := old+oneDuplicate, duplicateDemand
	switch {
	case old&hashMask != hash&hashMask || (secondOf(now)-old)&secondsMask >= ignoredFor:
		next, result = hash&hashMask|secondOf(now), firstDemand
	case old&pausedBit != 0 || old&duplicatesMask == duplicatesMask:
		return duplicateDemand
	case next&duplicatesMask == duplicatesMask:
		result = repeatedDemand
	}
	if !slot.CompareAndSwap(old, next) {
		return duplicateDemand
	}
	return result
}

// settle makes all further requests for a job that has run duplicates, until its time in the slot is over.
func (m *recentJobs) settle(hash uint64) {
	if old := m.slot(hash).Load(); old&hashMask == hash&hashMask {
		m.slot(hash).CompareAndSwap(old, old|duplicatesMask)
	}
}

func (m *recentJobs) pause(hash uint64, now int64) {
	m.slot(hash).Store(hash&hashMask | pausedBit | secondOf(now))
}

func (m *recentJobs) slot(hash uint64) *atomic.Uint64 { return &m[hash%uint64(len(m))] }

func secondOf(now int64) uint64 { return uint64(now/1e9) & secondsMask }
