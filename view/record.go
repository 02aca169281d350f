package view

import (
	"math/bits"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// Requests a second that go into the top lists one by one. Of more, a sample is taken.
	hitSamplesPerSecond   = 64
	otherSamplesPerSecond = 1024

	// The latest requests that are kept. Failures have their own ring so that they last.
	hitsKept     = 256
	othersKept   = 2048
	failuresKept = 512
)

// sampler picks about budget requests a second at random.
type sampler struct {
	budget uint32
	shift  atomic.Uint32 // one request in 1<<shift is picked
	picked atomic.Uint32 // this second
	seen   atomic.Uint32 // estimate of this second's requests
}

// pick returns how many requests this one stands for, 0 if it is not picked.
func (s *sampler) pick() uint32 {
	weight := uint32(1) << s.shift.Load()
	if rand.Uint32()&(weight-1) != 0 {
		return 0
	}
	s.seen.Add(weight)
	if s.picked.Add(1)%s.budget == 0 { // a burst: do not wait for the next tick
		s.shift.Add(1)
	}
	return weight
}

func (s *sampler) tick() {
	s.picked.Store(0)
	s.shift.Store(uint32(bits.Len32(s.seen.Swap(0) / s.budget)))
}

// recorder keeps what is known of single requests.
type recorder struct {
	hitSampler sampler
	watches    atomic.Pointer[[]*watch] // replaced under lock

	_            [64]byte // hits only read what is above
	otherSampler sampler
	counts       [kinds]atomic.Uint64 // of all but hits, which the server counts
	errors       [kinds]atomic.Uint64 // the 5xx responses among counts
	originBytes  atomic.Uint64        // sent to clients who caused a fetch from an origin

	lock                   sync.Mutex
	hits, others, failures ring
	top                    topLists
	uncacheable            uncacheableCounts
}

func (c *recorder) init() {
	c.hitSampler.budget, c.otherSampler.budget = hitSamplesPerSecond, otherSamplesPerSecond
	c.hits, c.others, c.failures = newRing(hitsKept), newRing(othersKept), newRing(failuresKept)
	c.watches.Store(new([]*watch))
	c.top.init()
	c.uncacheable = uncacheableCounts{}
}

// Record takes a finished request. It calls complete for the whole request only if that is
// kept, which most hits are not. It allocates only for the first uncacheable response of a host and reason.
func (c *recorder) Record(s *Summary, complete func() Request) {
	var weight uint32
	if s.Kind == Hit {
		weight = c.hitSampler.pick()
	} else {
		weight = c.otherSampler.pick()
		c.counts[s.Kind].Add(1)
		if s.Status >= 500 {
			c.errors[s.Kind].Add(1)
		}
	}
	watches := *c.watches.Load()
	var wanted uint64 // a bit for each watch
	for i, w := range watches {
		if w.wants(s) {
			wanted |= 1 << i
		}
	}
	if s.Kind != Hit || weight > 0 || wanted != 0 {
		c.keep(complete, weight, watches, wanted)
	}
}

func (c *recorder) keep(complete func() Request, weight uint32, watches []*watch, wanted uint64) {
	r := complete()
	if (r.Kind == Fetched || r.Kind == Uncacheable) && r.fetchedFromOrigin() {
		c.originBytes.Add(uint64(r.Bytes))
	}
	c.lock.Lock()
	defer c.lock.Unlock()
	switch {
	case r.failed():
		c.failures.add(&r)
	case r.Kind == Hit:
		c.hits.add(&r)
	default:
		c.others.add(&r)
	}
	c.top.add(&r, float64(weight))
	c.uncacheable.add(&r)
	for i, w := range watches {
		if wanted&(1<<i) != 0 {
			w.add(&r)
		}
	}
}

// tick is called once a second.
func (c *recorder) tick(now time.Time) {
	c.hitSampler.tick()
	c.otherSampler.tick()
	c.lock.Lock()
	defer c.lock.Unlock()
	c.top.decay()
	c.expireWatches(now)
}
