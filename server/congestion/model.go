package congestion

// model.go estimates the path's bandwidth and minimum RTT from samples.

import (
	"math"
	"slices"
	"time"
)

const (
	// filterRounds is the length of the max filters. It outlasts the longest cycle from probe to probe.
	filterRounds = 12
	// In those filters, a round lasts at least minFilterRound. On a LAN, one delay in the client's
	// scheduler would otherwise expire all samples.
	minFilterRound = 10 * time.Millisecond
	// minRTTLifetime is how long the minimum RTT is trusted, as in Linux, because routes change. A
	// sample within minRTTMargin renews it, so an uncongested path needs no new measurement.
	minRTTLifetime, minRTTMargin = 10 * time.Second, 1.0 / 16
	// The minimum RTT is replaced sooner if every sample in highRTTRounds rounds is at least
	// highRTTFactor times as long. Our own window cannot cause that once the bandwidth is up to date,
	// which takes filterRounds. So the route is longer, or another sender fills the queue, and the old
	// value would starve the connection.
	highRTTFactor, highRTTRounds = 3, filterRounds + 4
	// maxAggregationSpan caps the extra window for ACK aggregation at this much sending time, as in
	// Linux.
	maxAggregationSpan = 100 * time.Millisecond
)

// recentMax is a max filter over the last filterRounds rounds.
type recentMax[T int64 | float64 | time.Duration] struct {
	rounds     [filterRounds]T
	current    int
	roundStart time.Duration // when the current round began
	max        T
}

func (m *recentMax[T]) add(value T) {
	m.rounds[m.current], m.max = max(m.rounds[m.current], value), max(m.max, value)
}

func (m *recentMax[T]) nextRound(now time.Duration) {
	if now-m.roundStart < minFilterRound {
		return
	}
	m.current, m.roundStart = (m.current+1)%filterRounds, now
	m.rounds[m.current] = 0
	m.max = slices.Max(m.rounds[:])
}

type model struct {
	bandwidth    recentMax[float64]
	minRTT       time.Duration // 0 before the first sample
	minRTTAt     time.Duration
	highRTTCount int           // rounds since the last RTT sample near minRTT
	highRTTMin   time.Duration // the lowest RTT in those rounds

	// extraAcked estimates ACK aggregation: the most bytes recently acknowledged in excess of the
	// bandwidth. Radio links hold packets and release them together, and the window must last through
	// such a gap.
	extraAcked       recentMax[int64]
	aggregationStart time.Duration
	aggregationAcked int64
}

// rtt returns the RTT for sizing windows and phases. It is at least timerSlack, to cover late timers.
func (m *model) rtt() time.Duration { return max(m.minRTT, timerSlack) }

// bdp returns the bandwidth-delay product: the bytes in flight that fill the path without a queue.
func (m *model) bdp() int64 { return m.bytesIn(m.rtt()) }

func (m *model) bytesIn(d time.Duration) int64 { return int64(m.bandwidth.max * d.Seconds()) }

// update adds a sample. It reports whether the minimum RTT had expired.
func (m *model) update(s sample, window int64) (expired bool) {
	expired = m.updateMinRTT(s)
	if s.endsRound && !s.appLimited { // an application-limited round must not expire older samples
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
