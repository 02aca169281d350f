package congestion

// bbr.go is the state machine that doc.go describes. It sets the pacing rate and the window.

import (
	"math/rand/v2"
	"time"

	"github.com/quic-go/quic-go"
)

// InitialPacketSize is the size of packets until quic-go has discovered the path's MTU. Every path must carry it
// (RFC 9000 14). quic-go's default does not fit an MTU of 1,280.
const InitialPacketSize = 1200

type phase uint8

const (
	phaseStartup phase = iota // doubles the rate each round to find the bandwidth
	phaseDrain                // empties the queue that startup or a probe has built
	phaseCruise
	phaseProbe // tests whether there is more bandwidth
)

// The pacing rate is the bandwidth times the gain of the phase.
const (
	startupGain = 2.77 // 4 ln 2, the lowest gain that doubles the delivery rate each round
	probeGain   = 1.25
	drainGain   = 0.75 // undoes a probe in one round trip
	cruiseGain  = 0.99 // lets a remaining queue shrink
)

const (
	// windowGain is the window as a multiple of the BDP. The second BDP covers delayed acknowledgements
	// and the doubling in startup.
	windowGain = 2
	// The initial and maximum windows match quic-go's. The minimum keeps two acknowledgements in
	// flight.
	initialWindowPackets, minWindowPackets, maxWindowPackets = 32, 4, 10000
	// initialRTT is quic-go's guess before the first measurement.
	initialRTT = 100 * time.Millisecond

	// Startup ends after plateauRounds rounds without growth. Fewer would mistake a client that is
	// still opening its flow-control window for a full path.
	plateauRounds = 3
	// A queue releases packets evenly. If one frame acknowledges aggregatedAckShare of the window, the
	// link held the packets back. That delay is unrelated to the BDP, so in startup the window then
	// grows as in Reno's slow start.
	aggregatedAckShare = 1.0 / 3
	// startupDrainRTTs limits the drain after startup, because the queue may be another sender's.
	startupDrainRTTs = 6
	// A cruise lasts a random number of round trips, so that connections do not probe together.
	minCruiseRTTs, maxCruiseRTTs = 4, 8
	// A probe that raises the bandwidth by probeSuccessFactor is repeated without a cruise.
	probeSuccessFactor = 1.1

	// To measure the minimum RTT again, the window is limited to half the BDP for rttProbeTime plus two
	// round trips, one to drain and one to measure. rttProbeTime lets the probes of several connections
	// overlap.
	rttProbeTime = 200 * time.Millisecond
	// After idleRestartThreshold without a packet in flight, most queues have drained.
	idleRestartThreshold = time.Second
	// A round that has lost more than stuckRoundLostWindows windows will never end. An outage loses
	// only one window.
	stuckRoundLostWindows = 2
	// A round is application-limited if the sender was idle for this fraction of a round trip. Short
	// gaps between a handler's writes must not count.
	appLimitedShare = 1.0 / 8
)

// rttSource is implemented by *quic.Conn. Its RTTs exclude the ACK delay that the client reports.
type rttSource interface{ ConnectionStats() quic.ConnectionStats }

type bbr struct {
	pacer
	conn          rttSource
	sampler       sampler
	model         model
	inflightLimit inflightLimit

	sawECNMark bool // an ECN mark has been seen
	// baseRTT is the RTT without a queue or ACK delay. Unlike quic-go's minimum, it expires with the model's, or
	// a longer route would look like a standing queue for ever.
	baseRTT time.Duration

	cwnd     int64 // the window before the ceiling and other limits
	inFlight int64 // bytes in flight before the last ACK frame

	phase             phase
	phaseEnd          time.Duration
	phaseRounds       int           // rounds that ended in this phase; in startup, since the last growth
	baselineBandwidth float64       // the bandwidth at the last growth in startup, or before the last probe
	rttProbeEnd       time.Duration // 0 unless the minimum RTT is being measured
	// startupCutShort is set if an application-limited round ended startup before any other had measured
	// the bandwidth. It lasts until a round measures it, or endRound reports congestion again.
	startupCutShort bool

	// quic-go does not report when it has nothing to send. That is inferred from the time in which both
	// the window and the pacer allowed more.
	windowFull     bool
	windowOpenedAt time.Duration // when the window was last seen to reopen
	appLimitedTime time.Duration // time in this round in which the sender could have sent more
}

func newBBR(conn rttSource) *bbr {
	b := &bbr{conn: conn, inflightLimit: newInflightLimit(), cwnd: initialWindowPackets * InitialPacketSize}
	rtt := conn.ConnectionStats().SmoothedRTT // from the client's token; 0 without one
	if rtt <= 0 {
		rtt = initialRTT
	}
	b.pacer = pacer{packetSize: InitialPacketSize, batchDuration: startupBatchSpan, rate: windowGain * float64(b.cwnd) / rtt.Seconds()}
	b.tokens = b.capacity()
	return b
}

func (b *bbr) setPacketSize(size int64) { b.packetSize = size }
func (b *bbr) spuriousLoss()            { b.inflightLimit.spuriousLoss() }

func (b *bbr) lost(number int64) {
	b.inflightLimit.lost(number)
	// Loss is evaluated at the end of a round, with two exceptions. Once startup has clearly overshot,
	// the rest of the round would only add to the loss. And if no data arrives at all, the round never
	// ends.
	window, lost := min(b.cwnd, b.inflightLimit.bytes), b.packets(b.inflightLimit.round.lostPackets)
	overshot := b.phase == phaseStartup && b.inflightLimit.startupOvershot(lost, window)
	if (overshot || lost > stuckRoundLostWindows*window) && b.inflightLimit.backOff(number, window) {
		b.onCongestion(b.sampler.ackedAt)
	}
}

func (b *bbr) ecnMarked(number int64) {
	b.sawECNMark = true
	// A short response can be marked with few bytes in flight, so back off from at least the measured
	// BDP.
	level := max(b.packets(int64(len(b.sampler.outstanding))), b.inflightLimit.round.maxInFlight, b.model.bdp())
	if b.phase == phaseStartup {
		level = b.cwnd
	}
	if b.inflightLimit.backOff(number, level) {
		b.onCongestion(b.sampler.ackedAt)
	}
}

func (b *bbr) sent(now time.Duration, number, size int64) {
	if !b.windowFull {
		b.appLimitedTime += max(now-max(b.timeForTokens(b.capacity()), b.windowOpenedAt), 0)
	}
	if b.appLimitedTime > scale(b.model.minRTT, appLimitedShare) || b.rttProbeEnd != 0 {
		b.sampler.markAppLimited(b.packetSize)
		b.appLimitedTime = 0
	}
	b.sampler.forgetLostProbe(now - idleRestartThreshold)
	if b.sampler.idle() && now-b.sampler.ackedAt > idleRestartThreshold {
		b.inflightLimit.resumeAfterIdle(b.model.bdp())
	}
	b.spend(now, size)
	b.sampler.sent(now, number)
	b.inflightLimit.newestSent = number
}

func (b *bbr) acked(now time.Duration, number, size, inFlight int64) {
	b.inFlight = inFlight
	b.sampler.acked(now, number, size)
	b.inflightLimit.acked(size, inFlight)
}

// window returns the congestion window. It also finishes processing an ACK frame, because quic-go has
// no separate call for that.
func (b *bbr) window() int64 {
	if s, ok := b.sampler.take(); ok {
		b.update(s)
	}
	window := min(b.cwnd, b.inflightLimit.bytes, b.packets(maxWindowPackets))
	if b.rttProbeEnd != 0 {
		window = min(window, b.model.bdp()/2)
	}
	return max(window, b.packets(minWindowPackets))
}

func (b *bbr) canSend(inFlight int64) bool {
	open := inFlight < b.window()
	b.windowFull = b.windowFull || !open
	return open
}

func (b *bbr) pacingAllows(now time.Duration) bool {
	if b.windowFull {
		b.windowFull, b.windowOpenedAt = false, now
		if b.phase != phaseStartup {
			b.limitBurst(now)
		}
	}
	return b.pacer.pacingAllows(now)
}

// update runs once for each ACK frame that raises the largest acknowledged packet number.
func (b *bbr) update(s sample) {
	stats, previousMinRTT := b.conn.ConnectionStats(), b.model.minRTT
	if expired := b.model.update(s, b.cwnd); expired && !s.appLimited {
		b.rttProbeEnd = s.now + rttProbeTime + 2*s.rtt
	} else if s.now > b.rttProbeEnd {
		b.rttProbeEnd = 0
	}
	switch {
	case previousMinRTT == 0:
		b.baseRTT = stats.MinRTT // includes the handshake
	case b.model.minRTT > previousMinRTT || stats.LatestRTT < b.baseRTT:
		b.baseRTT = stats.LatestRTT
	}
	delay := max(stats.LatestRTT-b.baseRTT, 0)
	b.inflightLimit.addDelay(delay)
	if s.endsRound {
		b.appLimitedTime = 0
		b.startupCutShort = b.startupCutShort && s.appLimited
		b.inflightLimit.bytes = max(b.inflightLimit.bytes, b.packets(minWindowPackets))
		if b.inflightLimit.endRound(roundEnd{s, max(b.baseRTT, time.Microsecond), b.cwnd, b.packetSize, b.phase}) {
			b.startupCutShort = b.phase == phaseStartup && s.appLimited && b.baselineBandwidth == 0
			b.onCongestion(s.now)
		}
		b.inflightLimit.addDelay(delay) // the frame also begins the next round
	}
	b.advancePhase(s)
	b.setWindow(s.acked)
	b.setRate(max(stats.SmoothedRTT, time.Microsecond))
}

func (b *bbr) onCongestion(now time.Duration) {
	if b.phase == phaseStartup || b.phase == phaseProbe {
		b.enterPhase(phaseDrain, now)
	}
	b.baselineBandwidth = 0
}

// advancePhase moves to the next phase if the current one is over.
func (b *bbr) advancePhase(s sample) {
	bandwidth := b.model.bandwidth.max
	if s.endsRound && !s.appLimited {
		b.phaseRounds++
		if b.phase == phaseStartup && bandwidth >= probeGain*b.baselineBandwidth {
			b.baselineBandwidth, b.phaseRounds = bandwidth, 0
		}
	}
	switch b.phase {
	case phaseStartup:
		if b.phaseRounds >= plateauRounds {
			b.baselineBandwidth = 0
			b.enterPhase(phaseDrain, s.now)
		}
	case phaseDrain:
		if b.inFlight <= b.model.bdp()+b.batchHeadroomBytes() || s.now > b.phaseEnd {
			b.enterPhase(phaseCruise, s.now)
		}
	case phaseCruise:
		if s.now > b.phaseEnd || b.baselineBandwidth > 0 && bandwidth > probeSuccessFactor*b.baselineBandwidth {
			b.baselineBandwidth = bandwidth
			b.enterPhase(phaseProbe, s.now)
		}
	case phaseProbe:
		if s.now > b.phaseEnd && b.phaseRounds > 0 {
			b.enterPhase(phaseDrain, s.now)
		}
	}
}

func (b *bbr) enterPhase(next phase, now time.Duration) {
	rtts := 1
	switch {
	case next == phaseCruise:
		rtts = minCruiseRTTs + rand.IntN(maxCruiseRTTs-minCruiseRTTs+1)
	case b.phase == phaseStartup:
		rtts = startupDrainRTTs
	}
	b.phase, b.phaseRounds, b.phaseEnd = next, 0, now+time.Duration(rtts)*b.model.rtt()
}

// batchHeadroomBytes returns the headroom for one batch of packets at each end of the path.
func (b *bbr) batchHeadroomBytes() int64 { return int64(2 * b.batch()) }

// setWindow moves the window towards its target, growing by no more than was acknowledged.
func (b *bbr) setWindow(acked int64) {
	target := windowGain * b.model.bdp()
	// Once startup has built a queue, this extra headroom would only overflow it.
	if b.phase != phaseStartup || !b.inflightLimit.round.hasStandingQueue(b.model.minRTT) {
		target += b.model.extraAcked.max + b.batchHeadroomBytes()
	}
	switch {
	case b.phase != phaseStartup:
		b.cwnd = min(b.cwnd+acked, target)
	case 2*b.inFlight < b.cwnd: // the window was not used, so nothing is known about a larger one
	case acked >= scale(b.cwnd, aggregatedAckShare):
		b.cwnd += acked
	case b.cwnd < target || b.sampler.delivered < b.packets(initialWindowPackets):
		b.cwnd += acked // early samples are too low to justify a smaller window
	}
	b.cwnd = min(b.cwnd, b.packets(maxWindowPackets))
}

func (b *bbr) setRate(smoothedRTT time.Duration) {
	gain := [...]float64{phaseStartup: startupGain, phaseDrain: drainGain, phaseCruise: cruiseGain, phaseProbe: probeGain}[b.phase]
	// Regardless of the samples, send at least the minimum window per round trip, so that the
	// connection never stalls.
	minPerRTT := b.packets(minWindowPackets)
	b.batchDuration = batchSpan
	switch {
	case b.phase == phaseStartup: // as in Reno's slow start, because early samples are too low
		minPerRTT, b.batchDuration = windowGain*b.cwnd, startupBatchSpan
	case b.sawECNMark && b.inflightLimit.recentlyBackedOff() && !b.inflightLimit.round.hasStandingQueue(b.model.minRTT):
		// An ECN mark may end startup long before the bandwidth is known, so pace one ceiling per round
		// trip, as Reno does with its window. On a path without marks, that rate would fill the queue.
		minPerRTT = max(minPerRTT, min(b.cwnd, b.inflightLimit.bytes))
	case b.startupCutShort && !b.inflightLimit.round.hasStandingQueue(b.model.minRTT):
		// The bandwidth is only that of a small response, so pace one ceiling per round trip. On a short
		// path, that rate would lose packets and probes are quick, so spread it over at least initialRTT.
		share := min(1, smoothedRTT.Seconds()/initialRTT.Seconds())
		minPerRTT = max(minPerRTT, scale(min(b.cwnd, b.inflightLimit.bytes), share))
	}
	// Spread a low ceiling over the round trip. At the old bandwidth it would be sent as a burst.
	maxRate := probeGain * float64(b.inflightLimit.bytes) / b.model.minRTT.Seconds()
	b.rate = max(min(gain*b.model.bandwidth.max, maxRate), float64(minPerRTT)/smoothedRTT.Seconds())
}
