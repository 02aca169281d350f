package origin

// hedge.go implements hedged requests (Dean and Barroso, "The Tail at Scale", 2013). If a safe request
// takes longer than most, it is also sent to a second endpoint. The first good response wins, and the
// other attempt is canceled. The second attempt counts against the retry budget.

import (
	"context"
	"net/http"
	"sync"
	"time"

	"edgecdn/internal/resend"
)

// mayHedge reports whether the request may be sent to two endpoints at once.
func (c *call) mayHedge() bool {
	return c.upstream.cfg.Hedging.Enabled && c.body == nil && !c.hasHeader("upgrade") && !c.acceptsEvents && c.hint.Prefer == "" &&
		(!c.hint.Sticky || c.upstream.cfg.Affinity.Header == "") &&
		(c.Method == http.MethodGet || c.Method == http.MethodHead) && !resend.Forbidden(c.Context())
}

// attemptWithHedging makes the first attempt and, if that is slow, a concurrent second one. It returns
// the better one.
func (c *call) attemptWithHedging() *attempt {
	first := c.pickEndpoint(c.hint)
	if first.err != nil {
		return first
	}
	delay, ok := c.upstream.latencies.p95(time.Now())
	if !ok || !c.upstream.pool.HasAlternative(c.hint) {
		c.attemptEndpoint(first)
		return first
	}
	first.makeCancelable()
	results := make(chan *attempt, 2) // buffered, so that neither attempt blocks on sending
	go c.runHedgedAttempt(first, results)
	timer := time.NewTimer(max(delay, c.upstream.cfg.Hedging.DelayMin))
	defer timer.Stop()
	select {
	case t := <-results:
		return t
	case <-timer.C:
	}
	second := c.pickHedge()
	if second == nil {
		return <-results
	}
	c.upstream.stats.Hedges.Add(1)
	go c.runHedgedAttempt(second, results)
	won := <-results
	lost := first
	if won == first {
		lost = second
	}
	if c.succeeded(won) {
		c.traceCanceledAttempt(lost)
		lost.cancel()
		go func() { (<-results).discard() }() // it returns soon: its context has ended
	} else {
		<-results
		if c.succeeded(lost) || won.err != nil {
			won, lost = lost, won
		}
		c.traceAttempt(lost)
		lost.discard()
	}
	if won == second && c.succeeded(won) {
		c.upstream.stats.HedgesWon.Add(1)
	}
	return won
}

// pickHedge starts the second attempt on another endpoint. It returns nil if there is none, or if the
// budget is spent.
func (c *call) pickHedge() *attempt {
	if !c.upstream.retryBudget.trySpend(time.Now()) {
		c.upstream.stats.RetriesRefused[RefusedBudget].Add(1)
		return nil
	}
	hint := c.hint
	hint.StrictAvoid, hint.AvoidTrial = true, true // two concurrent breaker trials would prove nothing
	hint.Optional = true
	t := c.pickEndpoint(hint)
	if t.err != nil {
		c.upstream.retryBudget.refund(time.Now())
		return nil
	}
	t.makeCancelable()
	return t
}

// makeCancelable gives the attempt its own context, unless it has one.
func (t *attempt) makeCancelable() {
	if t.cancel == nil {
		t.ctx, t.cancel = context.WithCancel(t.ctx)
	}
}

func (c *call) runHedgedAttempt(t *attempt, results chan<- *attempt) {
	c.attemptEndpoint(t)
	results <- t
}

// latencyWindow is a histogram of the time to the response header, over the last 10 to 20 seconds. Each
// bucket's bound is 25% above the previous one.
type latencyWindow struct {
	mu                          sync.Mutex
	start                       time.Time
	current, previous           [latencyBuckets]uint32
	currentCount, previousCount uint32
}

const (
	latencyBuckets    = 80 // from 100 µs to more than an hour
	firstLatencyBound = 100 * time.Microsecond
	latencyPeriod     = 10 * time.Second
	// latencySamplesMin is the number of samples needed to estimate a percentile.
	latencySamplesMin = 20
	hedgePercentile   = 95
)

func (d *latencyWindow) rotate(now time.Time) {
	switch age := now.Sub(d.start); {
	case age < latencyPeriod:
		return
	case age < 2*latencyPeriod:
		d.previous, d.previousCount = d.current, d.currentCount
	default:
		d.previous, d.previousCount = [latencyBuckets]uint32{}, 0
	}
	d.current, d.currentCount, d.start = [latencyBuckets]uint32{}, 0, now
}

func (d *latencyWindow) observe(now time.Time, took time.Duration) {
	i := 0
	for bound := firstLatencyBound; i < latencyBuckets-1 && took > bound; i++ {
		bound += bound / 4
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rotate(now)
	d.current[i]++
	d.currentCount++
}

// p95 returns the 95th percentile latency, or false if there are too few samples.
func (d *latencyWindow) p95(now time.Time) (time.Duration, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.rotate(now)
	total := d.currentCount + d.previousCount
	if total < latencySamplesMin {
		return 0, false
	}
	seen := uint32(0)
	bound := firstLatencyBound
	for i := range d.current {
		if seen += d.current[i] + d.previous[i]; uint64(seen)*100 >= uint64(total)*hedgePercentile {
			break
		}
		bound += bound / 4
	}
	return bound, true
}
