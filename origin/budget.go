package origin

// budget.go limits the load that retries and hedged requests add to an origin. Together they may reach
// a percentage of the requests of the last ten seconds, or a fixed minimum under low load. With the
// defaults, an origin that fails completely gets 1.2 times its load instead of 3 times.

import (
	"sync"
	"time"
)

type budget struct {
	mu           sync.Mutex
	percent      int
	minPerWindow int // extra requests allowed per window regardless of load
	buckets      [budgetBuckets]struct{ requests, extra int }
	newestBucket int64
}

const (
	budgetBuckets     = 10
	budgetBucketWidth = time.Second
)

func (b *budget) configure(percent, floor int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.percent, b.minPerWindow = percent, floor
}

// currentBucket clears expired buckets and returns the one for now. The caller holds mu.
func (b *budget) currentBucket(now time.Time) *struct{ requests, extra int } {
	n := now.UnixNano() / int64(budgetBucketWidth)
	if n-b.newestBucket >= budgetBuckets {
		b.buckets, b.newestBucket = [budgetBuckets]struct{ requests, extra int }{}, n
	}
	for ; b.newestBucket < n; b.newestBucket++ {
		b.buckets[(b.newestBucket+1)%budgetBuckets] = struct{ requests, extra int }{}
	}
	return &b.buckets[b.newestBucket%budgetBuckets]
}

func (b *budget) countRequest(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.currentBucket(now).requests++
}

// trySpend spends one retry or hedged request, and reports whether the budget allowed it.
func (b *budget) trySpend(now time.Time) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	s := b.currentBucket(now)
	requests, extra := 0, 0
	for i := range b.buckets {
		requests += b.buckets[i].requests
		extra += b.buckets[i].extra
	}
	if extra >= max(b.minPerWindow, requests*b.percent/100) {
		return false
	}
	s.extra++
	return true
}

func (b *budget) refund(now time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if s := b.currentBucket(now); s.extra > 0 {
		s.extra--
	}
}
