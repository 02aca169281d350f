package congestion

// model.go estimates the path's bandwidth and round trip from samples.

import (
	"math"
	"slices"
	"time"
)

const (
	// A maximum is kept for memoryRounds, which outlasts the longest cycle from probe to probe.
	filterRounds = 12
	// For that, rounds count as at least minMemoryRound. On a LAN, one delay in the client's scheduler
	// would otherwise erase the whole memory.
	minFilterRound = 10 * time.Millisecond
	// minRTTLifetime is how long the shortest round trip is trusted, as in Linux. Routes change.
	// A sample within minRTTMargin confirms it, which spares an uncongested path a new measurement.
	minRTTLifetime, minRTTMargin = 10 * time.Second, 1.0 / 16
	// It is replaced sooner after farRounds without a round trip of less than farFactor times its length.
	// Our own window cannot cause that once the bandwidth is up to date, which takes memoryRounds. So the
	// route is longer, or another sender fills the queue, and the old value would starve the connection.
	highRTTFactor, highRTTRounds = 3, filterRounds + 4
	// maxBunchSpan limits the allowance for bunched acknowledgements to this much sending, as in Linux.
	maxAggregationSpan = 100 * time.Millisecond
)

// recentMax is the maximum of the last memoryRounds rounds.
type recentMax[T int64 | float64 | time.Duration] struct {
	rounds  [filterRounds]T
	current int
	began   time.Duration // of the current round
	max     T
}

func (m *recentMax[T]) add(value T) {
	m.rounds[m.current], m.max = max(m.rounds[m.current], value), max(m.max, value)
}

func (m *recentMax[T]) nextRound(now time.Duration) {
	if now-m.began < minFilterRound {
		return
	}
	m.current, m.began = (m.current+1)%filterRounds, now
	m.rounds[m.current] = 0
	m.max = slices.Max(m.rounds[:])
}

type model struct {
	bandwidth    recentMax[float64]
	minRTT       time.Duration // 0 before the first sample
	minRTTAt     time.Duration
	highRTTCount int           // rounds since the last round trip near minRTT
	highRTTMin   time.Duration // the shortest in those rounds

	// Radio links hold packets and release them together. The window must last through such a gap, so
	// it includes the most bytes that were recently acknowledged ahead of the bandwidth.
	extraAcked       recentMax[int64]
	aggregationStart time.Duration
	aggregationAcked int64
}

// rtt is the round trip for sizing windows and phases, which must also cover late timers.
func (m *model) rtt() time.Duration { return max(m.minRTT, timerSlack) }

// pipe is the bandwidth-delay product: the bytes in flight that fill the path without a queue.
func (m *model) bdp() int64 { return m.bytesIn(m.rtt()) }

func (m *model) bytesIn(d time.Duration) int64 { return int64(m.bandwidth.max * d.Seconds()) }

// update adds a sample. It reports whether the shortest round trip had expired.
func (m *model) update(s sample, window int64) (expired bool) {
	expired = m.updateMinRTT(s)
	if s.endsRound && !s.appLimited { // a round with little to send disproves nothing
		m.bandwidth.nextRound(s.now)
		m.extraAcked.nextRound(s.now)
	}
	m.bandwidth.add(float64(s.delivered) / s.interval.Seconds())

	expected := m.bytesIn(s.now - m.aggregationStart)
	if m.aggregationAcked <= expected {
		m.aggregationStart, m.aggregationAcked, expected = s.now, 0, 0
	}
	m.aggregationAcked += s.acked
	m.extraAcked.add(min(m.aggregationAcked-expected, window, m.bytesIn(maxAggregationSpan)))
	return expired
}

func (m *model) updateMinRTT(s sample) (expired bool) {
	if s.rtt <= m.minRTT+max(scale(m.minRTT, minRTTMargin), timerSlack) {
		m.minRTTAt = s.now
	}
	expired = m.minRTT > 0 && s.now-m.minRTTAt > minRTTLifetime
	if m.minRTT == 0 || s.rtt < m.minRTT || expired {
		m.minRTT, m.minRTTAt = s.rtt, s.now
	}
	if s.rtt < highRTTFactor*m.rtt() {
		m.highRTTCount, m.highRTTMin = 0, math.MaxInt64
		return expired
	}
	m.highRTTMin = min(m.highRTTMin, s.rtt)
	if s.endsRound && !s.appLimited {
		if m.highRTTCount++; m.highRTTCount >= highRTTRounds {
			m.minRTT = m.highRTTMin
		}
	}
	return expired
}
