package pool

// choose.go decides who gets a request: who may, then by the policy.

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"
)

// endpoint is what is known of one address. All but the address is guarded by the
// pool's lock.
type endpoint struct {
	address             string
	spec                Endpoint
	discovered          bool // by DNS
	inflight            int
	picks               uint64
	failures            uint64
	consecutiveFailures int   // failures since the last success
	lastErr             error // of the last failure; may be nil
	currentWeight       int64 // of smooth round robin
	latency             latency
	breaker             breaker
	silence             silence
	outages             outages
	removed             bool // from the pool

	lastResponse time.Time
	firstCheck   *firstCheck // nil once it has ended, and without health checks

	up          bool // what probes say
	probed      bool
	since       time.Time // of up, or of the endpoint
	probeStreak int       // probes in a row that say otherwise
	probeErr    string
	recovered   time.Time // slow start from here; zero for none
	// generation is the pool's when the endpoint was added; 0 once it has recovered from an outage.
	generation int
}

// way is how an endpoint came to be chosen.
type pickKind uint8

const (
	pickNormal pickKind = iota
	pickTrial           // its breaker lets a trial through
	pickForced          // its breaker is open, and all are tried
)

// candidates returns who may be asked, of one tier, in a slice that the next call
// uses again. all says that more of the pool is unusable than may be believed.
// Called with mu held.
func (p *Pool) candidates(now time.Time, hint Hint) (list []*endpoint, tryAll bool) {
	unusable := 0
	for _, e := range p.endpoints {
		if !e.up || e.breaker.state != breakerClosed {
			unusable++
		}
	}
	tryAll = unusable*100 > p.cfg.Breaker.OpenShare*len(p.endpoints)
	for {
		if list = p.bestTier(now, hint, tryAll, false); len(list) == 0 {
			list = p.bestTier(now, hint, tryAll, true)
		}
		if len(list) > 0 || hint.Only || len(hint.Avoid) == 0 {
			return list, tryAll
		}
		hint.Avoid = nil
	}
}

// doubtful reports whether an endpoint is only a last resort for this request, whatever its
// priority. Called with mu held.
func (p *Pool) isLastResort(now time.Time, hint *Hint, e *endpoint) bool {
	if e.firstCheck != nil && e.firstCheck.othersPassed && e.address != hint.Prefer {
		return true
	}
	return hint.Silence > 0 && now.Sub(e.lastResponse) >= hint.Silence && p.failingURLs.isFailing(now, p.cfg.Breaker.Window, hint.URL, e)
}

// tier returns those of the lowest tier that has any. Called with mu held.
func (p *Pool) bestTier(now time.Time, hint Hint, tryAll, lastResort bool) []*endpoint {
	list, lowest := p.scratch[:0], math.MaxInt
	for _, e := range p.endpoints {
		if *e.spec.Weight == 0 || e.spec.Priority > lowest || slices.Contains(hint.Avoid, e.address) {
			continue
		}
		if !tryAll && !e.up || !lastResort && p.isLastResort(now, &hint, e) {
			continue
		}
		if !tryAll && e.breaker.state != breakerClosed {
			if ok, _ := p.admits(now, e, hint.URL); !ok {
				continue
			}
		}
		if e.spec.Priority < lowest {
			list, lowest = list[:0], e.spec.Priority
		}
		list = append(list, e)
	}
	p.scratch = list
	return list
}

// choose picks an endpoint, nil if there is none. Unless the request has affinity, an
// endpoint that is due for a trial comes first: the policy might never choose it. Called with mu held.
func (p *Pool) choose(now time.Time, hint Hint) (*endpoint, pickKind) {
	list, tryAll := p.candidates(now, hint)
	if len(list) == 0 {
		return nil, pickNormal
	}
	e := p.byAffinity(now, hint, list)
	if tryAll {
		p.stats.AllTried.Add(1)
		if e == nil {
			e = p.byPolicy(now, hint, list)
		}
		if e.breaker.state != breakerClosed {
			return e, pickForced
		}
		return e, pickNormal
	}
	if e != nil {
		list = append(list[:0], e)
	}
	closed := list[:0:0]
	for _, e := range list {
		trial := false
		if e.breaker.state != breakerClosed {
			_, trial = p.admits(now, e, hint.URL)
		}
		switch {
		case !trial:
			closed = append(closed, e)
		case !hint.AvoidTrial:
			e.breaker.startTrial()
			return e, pickTrial
		}
	}
	if len(closed) == 0 { // a steady one, and nobody is
		list[0].breaker.startTrial()
		return list[0], pickTrial
	}
	return p.byPolicy(now, hint, closed), pickNormal
}

// byAffinity returns the endpoint in list that the request is tied to, or nil. Called with mu held.
func (p *Pool) byAffinity(now time.Time, hint Hint, list []*endpoint) *endpoint {
	if i := slices.IndexFunc(list, func(e *endpoint) bool { return e.address == hint.Prefer }); i >= 0 {
		return list[i]
	}
	if hint.Sticky && len(list) > 1 {
		return p.byHash(now, hint.Hash, list)
	}
	return nil
}

// policy picks one of a list. Called with mu held.
func (p *Pool) byPolicy(now time.Time, hint Hint, list []*endpoint) *endpoint {
	if len(list) == 1 {
		return list[0]
	}
	switch p.cfg.Policy {
	case PolicyRoundRobin:
		return p.roundRobin(now, list)
	case PolicyLeastConnections:
		return p.leastConnections(now, list)
	case PolicyMaglev:
		return p.byHash(now, hint.Hash, list)
	}
	return p.ewma(now, list)
}

// slowest is the share of its weight that an endpoint begins with.
const slowStartMin = 0.1

// share is the weight that an endpoint has now: less than its own while it is new
// or has just recovered.
func (p *Pool) effectiveWeight(now time.Time, e *endpoint) float64 {
	weight := float64(*e.spec.Weight)
	if e.recovered.IsZero() {
		return weight
	}
	age := now.Sub(e.recovered)
	if age >= *p.cfg.SlowStart {
		e.recovered = time.Time{}
		return weight
	}
	return weight * max(slowStartMin, float64(age)/float64(*p.cfg.SlowStart))
}

// roundRobin is smooth: an endpoint of weight 5 beside two of weight 1 gets
// a a b a c a a, not a a a a a b c. Each gains its weight, the richest is chosen
// and pays what all have gained.
func (p *Pool) roundRobin(now time.Time, list []*endpoint) *endpoint {
	var best *endpoint
	total := int64(0)
	for _, e := range list {
		gain := int64(p.effectiveWeight(now, e)*1000 + 0.5)
		e.currentWeight += gain
		total += gain
		if best == nil || e.currentWeight > best.currentWeight {
			best = e
		}
	}
	best.currentWeight -= total
	return best
}

// leastConnections takes the one with the fewest requests under way for its weight,
// any of them where several are.
func (p *Pool) leastConnections(now time.Time, list []*endpoint) *endpoint {
	var best *endpoint
	lowest, ties := math.Inf(1), 0
	for _, e := range list {
		load := float64(e.inflight+1) / p.effectiveWeight(now, e)
		switch {
		case load < lowest:
			best, lowest, ties = e, load, 1
		case load == lowest:
			if ties++; rand.IntN(ties) == 0 {
				best = e
			}
		}
	}
	return best
}

// ewma takes the cheaper of two that are drawn by weight: not all nodes run to the
// one that is best at the moment.
func (p *Pool) ewma(now time.Time, list []*endpoint) *endpoint {
	total := 0.0
	for _, e := range list {
		total += p.effectiveWeight(now, e)
	}
	a := p.pickWeighted(now, list, total, nil)
	b := p.pickWeighted(now, list, total-p.effectiveWeight(now, a), a)
	if b.latency.cost(now, b.inflight) < a.latency.cost(now, a.inflight) {
		return b
	}
	return a
}

// draw picks one by weight, not the one given. total is the weight of the others.
func (p *Pool) pickWeighted(now time.Time, list []*endpoint, total float64, exclude *endpoint) *endpoint {
	x := rand.Float64() * total
	var last *endpoint
	for _, e := range list {
		if e == exclude {
			continue
		}
		if last = e; x < p.effectiveWeight(now, e) {
			break
		}
		x -= p.effectiveWeight(now, e)
	}
	return last
}

// latency is a moving average that jumps up to a peak at once and comes down
// slowly: the average of what an endpoint was, the worst of what it is.
type latency struct {
	value time.Duration
	at    time.Time
}

const (
	// latencyTau is the time in which what was seen loses 63 % of its say.
	latencyTau = 10 * time.Second
	// failurePenalty is the latency that a failure counts as, at the least: an
	// endpoint that fails at once is not a fast one.
	failurePenalty = time.Second
	// unknownPenalty is the cost of each request under way to an endpoint of which
	// nothing is known: one is worth a try, not all.
	unknownPenalty = 100 * time.Millisecond
	// latencyKept is how long anything is known: what has faded to nothing is not fast.
	latencyMaxAge = 5 * latencyTau
)

func (l *latency) decayed(now time.Time) time.Duration {
	return time.Duration(float64(l.value) * math.Exp(-max(0, now.Sub(l.at).Seconds())/latencyTau.Seconds()))
}

func (l *latency) observe(now time.Time, o Outcome) {
	old := l.decayed(now)
	seen := o.Latency
	if o.Failed {
		seen = max(seen, failurePenalty)
	}
	switch {
	case l.at.IsZero() || seen >= old:
		l.value = seen // a peak
	case o.Canceled:
		return // it says that the latency is more than seen, and so it is
	default:
		// What has decayed since the last look makes room for what is seen.
		w := math.Exp(-now.Sub(l.at).Seconds() / latencyTau.Seconds())
		l.value = time.Duration(float64(l.value)*w + float64(seen)*(1-w))
	}
	l.at = now
}

// cost of another request beside those under way.
func (l *latency) cost(now time.Time, inflight int) float64 {
	if l.at.IsZero() || now.Sub(l.at) > latencyMaxAge {
		return float64(unknownPenalty) * float64(inflight)
	}
	return float64(l.decayed(now)) * float64(inflight+1)
}
