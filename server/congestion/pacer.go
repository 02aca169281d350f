package congestion

// pacer.go spreads packets over time.

import "time"

const (
	// Packets are sent in batches that cover batchSpan at the current rate, so that one system call
	// sends several. The span is shorter than the 5 ms of queueing that CoDel tolerates.
	batchSpan = 4 * time.Millisecond
	// In startup the rate may be far above the path's, so batches are as short as quic-go's.
	startupBatchSpan = time.Millisecond
	// The minimum is 2 because clients acknowledge every second packet. The maximum is what quic-go's
	// buffer for one system call holds.
	minBatchPackets, maxBatchPackets = 2, 14
	// timerSlack is how late a timer may fire without reducing the rate. Shorter delays are noise.
	timerSlack = 2 * time.Millisecond
	// burstPackets is how many packets may be sent at once after a pause (RFC 9002 7.7).
	burstPackets = 10
)

// pacer is a token bucket.
type pacer struct {
	packetSize    int64
	rate          float64       // bytes per second; always positive
	batchDuration time.Duration // the sending time that one batch covers
	tokens        float64       // the bytes available at lastSent
	lastSent      time.Duration
}

func (p *pacer) packets(n int64) int64 { return n * p.packetSize }

func (p *pacer) batch() float64 {
	return min(max(p.rate*p.batchDuration.Seconds(), float64(p.packets(minBatchPackets))), float64(p.packets(maxBatchPackets)))
}

func (p *pacer) capacity() float64 {
	return max(p.batch()+p.rate*min(p.batchDuration, timerSlack).Seconds(), float64(p.packets(burstPackets)))
}

func (p *pacer) available(now time.Duration) float64 {
	return min(p.tokens+p.rate*max(now-p.lastSent, 0).Seconds(), p.capacity())
}

// spend takes the tokens for a packet. quic-go sends probe packets without consulting the pacer, so the
// balance is clamped at zero.
func (p *pacer) spend(now time.Duration, size int64) {
	p.tokens, p.lastSent = max(p.available(now)-float64(size), 0), now
}

// limitBurst drops the tokens beyond one batch. Tokens saved while the window was full would otherwise
// cause a burst in every round, which overflows shallow queues and triggers ECN marks.
func (p *pacer) limitBurst(now time.Duration) {
	p.tokens, p.lastSent = min(p.available(now), p.batch()), now
}

func (p *pacer) pacingAllows(now time.Duration) bool {
	if now == p.lastSent { // within a batch
		return p.tokens >= float64(p.packetSize)
	}
	return now >= p.timeForTokens(p.batch())
}

// nextSendTime returns when the next batch may be sent. It adds a microsecond, because quic-go would
// spin on a deadline that was rounded down to the current time.
func (p *pacer) nextSendTime() time.Duration { return p.timeForTokens(p.batch()) + time.Microsecond }

// timeForTokens returns the time at which the bucket holds this many tokens.
func (p *pacer) timeForTokens(tokens float64) time.Duration {
	return p.lastSent + time.Duration(max(tokens-p.tokens, 0)/p.rate*float64(time.Second))
}
