package store

import (
	"math"
	"time"
)

// Which object is worth the least: one that will not be asked for again soon
// and that takes much room. The time to the next request is guessed from how
// often it was asked for since we know it, the sketch's memory of the time
// before it came included, so that newcomers and residents are judged alike.
// Room counts by its square root: many small objects win over one large object
// that is asked for as often as each of them, but not over one that is asked
// for as often as all. All times are in requests served, not in seconds.
const (
	evictionSamples = 16 // residents looked at for one eviction
	sampleTries     = 4 * evictionSamples
	idleFactor      = 4 // an object idle for longer has likely died
	// forgetWindows: what is older than so many windows of the sketch counts half.
	decayWindows = 4
	// copyMargin is by how much a copy must be worth more than what it displaces.
	promotionMargin = 2
	// probationShare is the part of the budget that probation may fill before its
	// oldest object has to compete: 1/20.
	probationDivisor = 20
)

// gap returns how many requests pass between two for b.
func (p *policy) requestInterval(b *object, now int64) float64 {
	if now-b.countedSince > decayWindows*p.sketch.window {
		b.countedSince += (now - b.countedSince) / 2
		b.priorRequests -= (b.priorRequests + float64(b.hits.Load())) / 2
	}
	mean := float64(now-b.countedSince) / (b.priorRequests + float64(b.hits.Load()))
	if idle := float64(now - max(b.lastAccess.Load(), b.addedAt)); idle > idleFactor*mean {
		return idle
	}
	return max(mean, 1)
}

// worth of b at a time of the clock and of the wall; none where it is of no use
// any more, not even stale.
func (p *policy) score(b *object, now int64, wall uint32) float64 {
	if b.keepUntil < wall {
		return 0
	}
	return 1 / (p.requestInterval(b, now) * math.Sqrt(float64(max(b.cost, 1))))
}

// evict chooses an object, forgets it and returns it; nil when all are in use.
func (p *policy) evict(now, budget int64) *object {
	p.mu.Lock()
	defer p.mu.Unlock()
	probationLimit := budget / probationDivisor
	p.promoteOldest(probationLimit, budget-probationLimit)
	wall := uint32(time.Now().Unix())
	victim := p.sampleVictim(now, wall)
	if p.probationBytes > probationLimit || victim == nil {
		switch b := p.oldestUnpinned(); {
		case b == nil:
		case victim == nil || p.score(b, now, wall) <= p.score(victim, now, wall):
			victim = b
		default:
			p.promote(b)
		}
	}
	if victim != nil {
		p.unlink(victim)
		victim.state = stateRemoved
	}
	return victim
}

// prefers says whether an object that is not here, but was just asked for, is worth
// so much more than the least worthy of a few residents that it pays to copy it in.
// Without a margin objects that are wanted alike would take turns for ever.
func (p *policy) shouldAdmit(key uint64, cost, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	victim := p.sampleVictim(now, uint32(time.Now().Unix()))
	if victim == nil {
		return true // nobody to compete with
	}
	interval := max(float64(now-p.sketch.since)/float64(max(p.sketch.estimate(key), 1)), 1)
	newcomer := 1 / (interval * math.Sqrt(float64(max(cost, 1))))
	return newcomer > promotionMargin*p.score(victim, now, uint32(time.Now().Unix()))
}

// promoteOldest moves objects out of probation without a contest while the main part is far from
// full: at the start there is nobody to compete with. It stops short of full, as
// what slips in later without a contest crowds out what was judged. A few at a time, so
// that no one waits long.
func (p *policy) promoteOldest(probationLimit, mainLimit int64) {
	for range 4 * evictionSamples {
		b := p.oldest
		if b == nil || p.probationBytes-b.cost < probationLimit || p.mainBytes+b.cost > mainLimit/4*3 {
			return
		}
		p.promote(b)
	}
}

// candidate returns the object that has been in probation longest and that
// nobody is reading, or nil.
func (p *policy) oldestUnpinned() *object {
	b := p.oldest
	for range evictionSamples {
		if b == nil || !b.pinned() {
			return b
		}
		b = b.next
	}
	return nil
}

// leastWorthy samples the main part; nil when it is empty or all in use.
func (p *policy) sampleVictim(now int64, wall uint32) (victim *object) {
	if len(p.main) == 0 {
		return nil
	}
	var minScore float64
	seen := 0
	for range sampleTries {
		b := p.main[p.rng.IntN(len(p.main))]
		if b.pinned() {
			continue
		}
		if score := p.score(b, now, wall); victim == nil || score < minScore {
			victim, minScore = b, score
		}
		if seen++; seen == evictionSamples {
			break
		}
	}
	return victim
}

// pinned says whether someone is reading the body: evicting it would free
// nothing now.
func (o *object) pinned() bool { return o.refs.Load() > 1 }
