package congestion

import (
	"math"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

// cubic models competing traffic: RFC 9438 without HyStart, paced as in Linux. Windows are in packets.
type cubic struct {
	pacer
	conn                                  *quic.Conn
	cwnd, ssthresh, windowMax, renoWindow float64
	lastSentPacket, recoveryEndPacket     int64
	epoch                                 time.Duration
}

func withCubic(_ *testing.T, conn *quic.Conn) controller {
	return &cubic{packetSize: InitialPacketSize, rate: 8e5, batchDuration: ms, conn: conn, cwnd: initialWindowPackets, ssthresh: math.Inf(1), recoveryEndPacket: -1}
}

func (c *cubic) spuriousLoss()               {}
func (c *cubic) ecnMarked(number int64)      { c.lost(number) }
func (c *cubic) setPacketSize(size int64)    { c.packetSize = size }
func (c *cubic) window() int64               { return c.packets(int64(c.cwnd)) }
func (c *cubic) canSend(inFlight int64) bool { return inFlight < c.window() }

func (c *cubic) sent(now time.Duration, number, size int64) {
	c.lastSentPacket = number
	c.spend(now, size)
}

func (c *cubic) acked(now time.Duration, number, _, inFlight int64) {
	rtt, gain := c.conn.ConnectionStats().SmoothedRTT, 1.2
	switch {
	case number <= c.recoveryEndPacket || 2*inFlight < c.window():
	case c.cwnd < c.ssthresh:
		c.cwnd, gain = c.cwnd+1, 2
	default:
		if c.epoch == 0 {
			c.epoch, c.renoWindow = now, c.cwnd
		}
		c.renoWindow += 0.53 / c.cwnd
		target := 0.4*math.Pow((now-c.epoch+rtt).Seconds()-math.Cbrt(c.windowMax*0.3/0.4), 3) + c.windowMax
		c.cwnd = max(c.cwnd+min(max(target-c.cwnd, 0)/c.cwnd, 0.5), c.renoWindow)
	}
	c.rate = gain * float64(c.window()) / rtt.Seconds()
}

func (c *cubic) lost(number int64) {
	if number > c.recoveryEndPacket {
		c.windowMax, c.epoch, c.recoveryEndPacket = c.cwnd, 0, c.lastSentPacket
		c.cwnd = max(c.cwnd*0.7, 2)
		c.ssthresh = c.cwnd
	}
}
