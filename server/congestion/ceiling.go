package congestion

// ceiling.go distinguishes congestion from random loss, and limits the window after congestion.
//
//	signal                                              the ceiling becomes
//	an ECN mark                                         backOffFactor times the bytes in flight
//	loss at the peak of the delay, in several rounds    backOffFactor times the bytes in flight
//	startup overshoots, or no data arrives              backOffFactor times the window
//	heavy loss in two rounds, or steady loss            lower by that factor, but not far below the bytes delivered
//	loss with a standing queue                          lower by that factor, but not below our share of the BDP
//
// Without a signal, the ceiling grows: slowly if that could take bandwidth from other flows, and
// otherwise with each probe.

import (
	"math"
	"time"
)

const (
	noInflightLimit = math.MaxInt32
	// backOffFactor is the multiplicative decrease of Cubic and of quic-go's Reno, so that all three
	// back off equally.
	backOffFactor = 0.7

	// A round's loss is heavy if it exceeds the fraction heavyLossRate. In a small round that happens
	// by chance, so at least heavyLossPackets must also be lost.
	heavyLossRate, heavyLossPackets = 0.05, 6
	// A loss rate above steadyLossRate, averaged over lossRatePackets packets, is too high to be
	// random. It is typical of a policer, which drops packets without queueing any. The long average
	// makes 2 % random loss unlikely to reach it.
	steadyLossRate, lossRatePackets = 0.035, 512
	// After heavy or steady loss, the ceiling stays at or above minDeliveredFraction of the bytes
	// delivered in the round.
	minDeliveredFraction = 0.9

	// standingQueueThreshold is the threshold for a standing queue: even the fastest packet of a round
	// was delayed by more than this fraction of the minimum RTT.
	standingQueueThreshold = 0.25
	// These detect the overflow of a shallow buffer, which never holds a standing queue. Such loss
	// occurs only near the peak delay (at least peakDelayFraction times the recent maximum), while
	// random loss occurs at any delay. Overflow is assumed after overflowRounds rounds with loss only
	// near the peak.
	peakDelayFraction, overflowRounds = 0.6, 3
	// Startup has overshot if it builds a queue and a round loses more than the fraction
	// overshootLossRate, and more than one packet. Even a small round counts, because the next response
	// would lose as much.
	overshootLossRate = 0.15
	// minQueueDelay is the shortest delay that can be distinguished from timer noise.
	minQueueDelay = 2 * timerSlack

	// Slow growth is one packet a round, like Reno's. Large windows grow by slowGrowthFraction instead,
	// and so recover from a back-off in 46 rounds.
	slowGrowthFraction = 1.0 / 128
)

// round accumulates the congestion signals of one round.
type round struct {
	ackedBytes  int64
	lostPackets int64
	minDelay    time.Duration // the smallest delay above the minimum RTT
	maxInFlight int64
}

// hasStandingQueue reports whether there has been a standing queue since the round began.
func (r round) hasStandingQueue(minRTT time.Duration) bool {
	return r.minDelay > max(scale(minRTT, standingQueueThreshold), minQueueDelay)
}

// roundEnd is the controller's state at the end of a round.
type roundEnd struct {
	sample
	minRTT     time.Duration
	window     int64 // the congestion window before the ceiling applies
	packetSize int64
	phase      phase
}

type inflightLimit struct {
	bytes int64

	round                     round
	previousRoundHadHeavyLoss bool
	lossRate                  float64 // a moving average over lossRatePackets packets

	maxDelay                  recentMax[time.Duration]
	unclassifiedLoss          bool  // the next delay sample shows whether the loss was at the peak
	lossAtPeakDelay           bool  // this round had loss at the peak of the delay
	roundsWithLossAtPeakDelay int   // rounds with loss at the peak since the last other loss
	inFlightAtBackOff         int64 // the bytes in flight at the last back-off; 0 once the path is no longer contested
	newestSent                int64
	recoveryEnd               int64 // losses and marks up to this packet predate the last back-off, and are ignored
}

func newInflightLimit() inflightLimit {
	return inflightLimit{bytes: noInflightLimit, round: round{minDelay: math.MaxInt64}, recoveryEnd: -1}
}

func (c *inflightLimit) acked(size, inFlight int64) {
	c.round.ackedBytes += size
	c.round.maxInFlight = max(c.round.maxInFlight, inFlight)
	c.lossRate -= c.lossRate / lossRatePackets
}

func (c *inflightLimit) lost(number int64) {
	if number <= c.recoveryEnd {
		return
	}
	c.round.lostPackets++
	c.lossRate += (1 - c.lossRate) / lossRatePackets
	c.unclassifiedLoss = true
}

func (c *inflightLimit) spuriousLoss() {
	c.round.lostPackets = max(c.round.lostPackets-1, 0)
	c.lossRate = max(c.lossRate-1.0/lossRatePackets, 0)
}

// addDelay records the queueing delay measured from an ACK frame.
func (c *inflightLimit) addDelay(delay time.Duration) {
	c.round.minDelay = min(c.round.minDelay, delay)
	c.maxDelay.add(delay)
	switch {
	case !c.unclassifiedLoss:
	case delay >= minQueueDelay && float64(delay) >= peakDelayFraction*float64(c.maxDelay.max):
		c.lossAtPeakDelay = true
	default:
		c.lossAtPeakDelay, c.roundsWithLossAtPeakDelay, c.inFlightAtBackOff = false, 0, 0
	}
	c.unclassifiedLoss = false
}

// backOff lowers the ceiling as Reno would, at most once per window of packets. It reports whether it
// did.
func (c *inflightLimit) backOff(number, inFlight int64) bool {
	if number <= c.recoveryEnd {
		return false
	}
	c.inFlightAtBackOff, c.recoveryEnd = min(c.bytes, inFlight), c.newestSent
	c.bytes = scale(c.inFlightAtBackOff, backOffFactor)
	return true
}

// recentlyBackedOff reports whether the connection has backed off and has not found the path free
// since.
func (c *inflightLimit) recentlyBackedOff() bool { return c.inFlightAtBackOff > 0 }

// resumeAfterIdle is called after a pause. The queue that lowered the ceiling is gone, so the ceiling
// is raised enough to allow a probe.
func (c *inflightLimit) resumeAfterIdle(bdp int64) {
	c.bytes = max(c.bytes, scale(bdp, probeGain))
	c.previousRoundHadHeavyLoss, c.roundsWithLossAtPeakDelay, c.inFlightAtBackOff = false, 0, 0
}

// startupOvershot reports whether losing lost of sent bytes shows that startup has exceeded the path's
// capacity.
func (c *inflightLimit) startupOvershot(lost, sent int64) bool {
	return c.round.lostPackets > 1 && float64(lost) > overshootLossRate*float64(sent) && c.maxDelay.max >= minQueueDelay
}

// endRound adjusts the ceiling, and reports whether the round was congested.
func (c *inflightLimit) endRound(e roundEnd) (congested bool) {
	r := c.round
	lost := r.lostPackets * e.packetSize
	heavy := r.lostPackets >= heavyLossPackets && float64(lost) > heavyLossRate*float64(lost+r.ackedBytes)
	queued := r.hasStandingQueue(e.minRTT)
	atPeak := c.lossAtPeakDelay && lost > 0 && e.phase != phaseStartup // startup itself keeps the delay at its peak
	if atPeak {
		c.roundsWithLossAtPeakDelay++
	}
	lower := scale(min(c.bytes, e.window), backOffFactor)

	switch {
	case e.phase == phaseStartup && c.startupOvershot(lost, lost+r.ackedBytes):
		congested = c.backOff(e.number, e.window)
	case e.appLimited && !heavy: // too few packets to draw a conclusion
	case heavy && c.previousRoundHadHeavyLoss || lost > 0 && c.lossRate > steadyLossRate:
		c.bytes, congested = max(lower, scale(r.ackedBytes, minDeliveredFraction)), true
		if heavy && !e.appLimited {
			c.bytes = min(c.bytes, r.ackedBytes+lost)
		}
		c.lossRate = min(c.lossRate, steadyLossRate*backOffFactor) // the next reduction needs new losses
	case lost > 0 && queued:
		ownBDP := scale(r.ackedBytes, e.minRTT.Seconds()/(e.minRTT+r.minDelay).Seconds())
		c.bytes, congested = min(c.bytes, max(lower, ownBDP)), true
	case atPeak && c.roundsWithLossAtPeakDelay >= overflowRounds:
		congested = c.backOff(e.number, r.maxInFlight)
	case !e.appLimited && c.bytes < e.window:
		c.grow(e, queued)
	}
	if congested {
		c.recoveryEnd = c.newestSent
	}
	c.round, c.previousRoundHadHeavyLoss, c.lossAtPeakDelay = round{minDelay: math.MaxInt64}, heavy, false
	c.maxDelay.nextRound(e.now)
	return congested
}

func (c *inflightLimit) grow(e roundEnd, queued bool) {
	if c.round.maxInFlight > scale(c.inFlightAtBackOff, probeGain) {
		c.inFlightAtBackOff = 0 // well past the old limit: the other traffic has left
	}
	if e.phase == phaseProbe && !queued && !c.recentlyBackedOff() {
		c.bytes = scale(c.bytes, probeGain)
	} else {
		c.bytes += max(e.packetSize, scale(c.bytes, slowGrowthFraction))
	}
}

func scale[T int64 | time.Duration](value T, factor float64) T { return T(float64(value) * factor) }
