package congestion

// ceiling.go tells congestion from random loss, and limits the window after congestion.
//
//	signal                                              the ceiling becomes
//	an ECN mark                                         backOff times the bytes in flight
//	loss at the peak of the delay, in several rounds    the same
//	startup overshoots, or no data arrives              backOff times the window
//	heavy loss in two rounds, or steady loss            lower by backOff, but not far below what arrives
//	loss while a queue stands                           lower by backOff, but not below our part of the pipe
//
// Without a signal it grows: slowly where it would take bandwidth from others, and otherwise with each probe.

import (
	"math"
	"time"
)

const (
	noCeiling = math.MaxInt32
	// backOff is the factor of Cubic and of quic-go's Reno, so that all give way alike.
	backOffFactor = 0.7

	// A round's loss is heavy from heavyLoss of its packets on. In a small round that happens by chance,
	// so it also takes heavyLossPackets.
	heavyLoss, heavyLossPackets = 0.05, 6
	// steadyLoss of the last lossMemory packets is too much to be random. It is typical of a policer,
	// which drops packets without queueing any. The memory makes 2 % of random loss unlikely to reach it.
	steadyLoss, lossRatePackets = 0.035, 512
	// keepArrived is the part of a round's delivery that such loss leaves.
	ackedShareKept = 0.9

	// A queue stands if even the fastest packet of a round was delayed by this part of the round trip.
	standingQueue = 0.25
	// A shallow queue never stands, but it drops packets only when it is full, while random loss strikes at
	// any delay. A loss is at the peak if the delay exceeds peakDelay of its recent maximum. After
	// overflowRounds rounds with such loss and no other, the queue is taken to overflow.
	peakDelay, overflowRounds = 0.6, 3
	// Startup has overshot if it builds a queue and a round loses overshootLoss, and more than one packet.
	// Even a small round counts, because the next response would lose as much.
	overshootLoss = 0.15
	// minQueueDelay is the shortest delay that can be told from the noise of timers.
	minQueueDelay = 2 * timerSlack

	// Slow growth is one packet a round, like Reno's. Large windows grow by slowGrowth instead, and so
	// recover from a back-off in 46 rounds.
	slowGrowth = 1.0 / 128
)

// round sums up the signals of one round.
type round struct {
	ackedBytes  int64
	lostPackets int64
	minDelay    time.Duration // above the shortest round trip
	maxInFlight int64
}

// queued reports whether a queue has stood since the round began.
func (r round) queued(minRTT time.Duration) bool {
	return r.minDelay > max(scale(minRTT, standingQueue), minQueueDelay)
}

// roundEnd is the controller's state at the end of a round.
type roundEnd struct {
	sample
	minRTT     time.Duration
	window     int64 // without the ceiling
	packetSize int64
	phase      phase
}

type ceiling struct {
	bytes int64

	round         round
	previousHeavy bool
	lossRate      float64 // a moving average over lossMemory packets

	maxDelay         recentMax[time.Duration]
	unclassifiedLoss bool  // the next delay will show whether it was at the peak
	peakLoss         bool  // in this round
	peakLossRun      int   // rounds with loss at the peak since the last other loss
	overflowedAt     int64 // the bytes in flight at the last back-off; 0 once the path is no longer contested
	newestSent       int64
	recoveryEnd      int64 // packets up to this number left before the ceiling last fell, so their fate is no news
}

func newCeiling() ceiling {
	return ceiling{bytes: noCeiling, round: round{minDelay: math.MaxInt64}, recoveryEnd: -1}
}

func (c *ceiling) acked(size, inFlight int64) {
	c.round.ackedBytes += size
	c.round.maxInFlight = max(c.round.maxInFlight, inFlight)
	c.lossRate -= c.lossRate / lossRatePackets
}

func (c *ceiling) lost(number int64) {
	if number <= c.recoveryEnd {
		return
	}
	c.round.lostPackets++
	c.lossRate += (1 - c.lossRate) / lossRatePackets
	c.unclassifiedLoss = true
}

func (c *ceiling) spuriousLoss() {
	c.round.lostPackets = max(c.round.lostPackets-1, 0)
	c.lossRate = max(c.lossRate-1.0/lossRatePackets, 0)
}

// addDelay records the queueing delay that an ACK frame has shown.
func (c *ceiling) addDelay(delay time.Duration) {
	c.round.minDelay = min(c.round.minDelay, delay)
	c.maxDelay.add(delay)
	switch {
	case !c.unclassifiedLoss:
	case delay >= minQueueDelay && float64(delay) >= peakDelay*float64(c.maxDelay.max):
		c.peakLoss = true
	default:
		c.peakLoss, c.peakLossRun, c.overflowedAt = false, 0, 0
	}
	c.unclassifiedLoss = false
}

// giveWay backs off as Reno would, at most once for the packets in flight. It reports whether it did.
func (c *ceiling) backOff(number, inFlight int64) bool {
	if number <= c.recoveryEnd {
		return false
	}
	c.overflowedAt, c.recoveryEnd = min(c.bytes, inFlight), c.newestSent
	c.bytes = scale(c.overflowedAt, backOffFactor)
	return true
}

// contested reports whether the connection has given way, and has not found the path free since.
func (c *ceiling) contested() bool { return c.overflowedAt > 0 }

// resume is called after a pause. The queue that set the ceiling is gone, so it leaves room for a probe.
func (c *ceiling) resume(bdp int64) {
	c.bytes = max(c.bytes, scale(bdp, probeGain))
	c.previousHeavy, c.peakLossRun, c.overflowedAt = false, 0, 0
}

// overshot reports whether a round of startup has overshot by losing part of the bytes that it sent.
func (c *ceiling) overshot(lost, sent int64) bool {
	return c.round.lostPackets > 1 && float64(lost) > overshootLoss*float64(sent) && c.maxDelay.max >= minQueueDelay
}

// endRound moves the ceiling, and reports whether the round was congested.
func (c *ceiling) endRound(e roundEnd) (congested bool) {
	r := c.round
	lost := r.lostPackets * e.packetSize
	heavy := r.lostPackets >= heavyLossPackets && float64(lost) > heavyLoss*float64(lost+r.ackedBytes)
	queued := r.queued(e.minRTT)
	atPeak := c.peakLoss && lost > 0 && e.phase != startup // startup itself keeps the delay at its peak
	if atPeak {
		c.peakLossRun++
	}
	lower := scale(min(c.bytes, e.window), backOffFactor)

	switch {
	case e.phase == startup && c.overshot(lost, lost+r.ackedBytes):
		congested = c.backOff(e.number, e.window)
	case e.appLimited && !heavy: // too few packets to judge by
	case heavy && c.previousHeavy || lost > 0 && c.lossRate > steadyLoss:
		c.bytes, congested = max(lower, scale(r.ackedBytes, ackedShareKept)), true
		if heavy && !e.appLimited {
			c.bytes = min(c.bytes, r.ackedBytes+lost)
		}
		c.lossRate = min(c.lossRate, steadyLoss*backOffFactor) // the next reduction needs new losses
	case lost > 0 && queued:
		ownBDP := scale(r.ackedBytes, e.minRTT.Seconds()/(e.minRTT+r.minDelay).Seconds())
		c.bytes, congested = min(c.bytes, max(lower, ownBDP)), true
	case atPeak && c.peakLossRun >= overflowRounds:
		congested = c.backOff(e.number, r.maxInFlight)
	case !e.appLimited && c.bytes < e.window:
		c.grow(e, queued)
	}
	if congested {
		c.recoveryEnd = c.newestSent
	}
	c.round, c.previousHeavy, c.peakLoss = round{minDelay: math.MaxInt64}, heavy, false
	c.maxDelay.nextRound(e.now)
	return congested
}

func (c *ceiling) grow(e roundEnd, queued bool) {
	if c.round.maxInFlight > scale(c.overflowedAt, probeGain) {
		c.overflowedAt = 0 // well past the old limit: the other traffic has left
	}
	if e.phase == probe && !queued && !c.contested() {
		c.bytes = scale(c.bytes, probeGain)
	} else {
		c.bytes += max(e.packetSize, scale(c.bytes, slowGrowth))
	}
}

func scale[T int64 | time.Duration](value T, factor float64) T { return T(float64(value) * factor) }
