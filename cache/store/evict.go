package store

import (
	"math"
	"time"
)

// Eviction chooses the object with the lowest score: a large one that is unlikely to be requested soon.
// The time to its next request is estimated from its request count. That includes the sketch's count
// from before it was stored, so new and old objects are compared fairly. The score is divided by the
// square root of the size: many small objects beat a large one that is requested as often as each of
// them, but not one that is requested as often as all of them together. Times are measured in requests
// served, not in seconds.
const (
	evictionSamples = 16 // objects compared for one eviction
	sampleTries     = 4 * evictionSamples
	idleFactor      = 4 // an object idle for this many mean intervals is probably no longer popular
	// decayWindows is the age, in windows of the sketch, at which an object's request history is
	// halved.
	decayWindows = 4
	// promotionMargin is the factor by which an object from disk must outscore the object that it
	// displaces.
	promotionMargin = 2
	// probationDivisor limits probation to 1/20 of the budget. Above that, its oldest object competes
	// with the main list.
	probationDivisor = 20
)

// requestInterval estimates how many requests are served between two requests for b.
func (p *policy) requestInterval(b *object, now int64) float64 {
	if now-b.countedSince > decayWindows*p.sketch.additionsPerHalving {
		b.countedSince += (now - b.countedSince) / 2
		b.priorRequests -= (b.priorRequests + float64(b.hits.Load())) / 2
	}
	mean := float64(now-b.countedSince) / (b.priorRequests + float64(b.hits.Load()))
	if idle := float64(now - max(b.lastAccess.Load(), b.addedAt)); idle > idleFactor*mean {
		return idle
	}
	return max(mean, 1)
}

// score returns the value of keeping b. now is the request clock, and wall is the time in Unix seconds.
// An object past its KeepUntil scores 0.
func (p *policy) score(b *object, now int64, wall uint32) float64 {
	if b.keepUntil < wall {
		return 0
	}
	return 1 / (p.requestInterval(b, now) * math.Sqrt(float64(max(b.cost, 1))))
}

// evict chooses a victim, removes it from the policy and returns it. It returns nil if it finds no
// object without readers.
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

// shouldAdmit reports whether an object that was just requested from disk outscores a sampled victim by
// promotionMargin. Without the margin, equally popular objects would replace each other forever.
func (p *policy) shouldAdmit(key uint64, cost, now int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	victim := p.sampleVictim(now, uint32(time.Now().Unix()))
	if victim == nil {
		return true // there is no object to compare with
	}
	interval := max(float64(now-p.sketch.countingSince)/float64(max(p.sketch.estimate(key), 1)), 1)
	newcomer := 1 / (interval * math.Sqrt(float64(max(cost, 1))))
	return newcomer > promotionMargin*p.score(victim, now, uint32(time.Now().Unix()))
}

// promoteOldest moves objects from probation to the main list without a comparison while that list is
// far from full, because at first there is nothing to compare with. It stops at three quarters, since
// objects that enter unchecked later would displace proven ones. It moves only a few per call, so the
// lock is held briefly.
func (p *policy) promoteOldest(probationLimit, mainLimit int64) {
	for range 4 * evictionSamples {
		b := p.oldest
		if b == nil || p.probationBytes-b.cost < probationLimit || p.mainBytes+b.cost > mainLimit/4*3 {
			return
		}
		p.promote(b)
	}
}

// oldestUnpinned returns the oldest object in probation that has no readers, or nil if the first few
// all have.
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

// sampleVictim returns the object with the lowest score in a random sample of the main list. It returns
// nil if it finds no object without readers.
func (p *policy) sampleVictim(now int64, wall uint32) (victim *object) {
	if len(p.mainList) == 0 {
		return nil
	}
	var minScore float64
	seen := 0
	for range sampleTries {
		b := p.mainList[p.rng.IntN(len(p.mainList))]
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

// pinned reports whether the body has a reader, so that evicting it would free nothing yet.
func (o *object) pinned() bool { return o.refs.Load() > 1 }
