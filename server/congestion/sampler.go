package congestion

// sampler.go measures the delivery rate: the bytes that were acknowledged while a packet was in flight,
// divided by the time that they took.

import "time"

// maxOutstanding limits the list of packets in flight, at 48 bytes each. quic-go never has more
// outstanding. But a packet is removed only when it or a later one is acknowledged, and a client can
// keep a connection sending by acknowledging only packets that are not in the list.
const maxOutstanding = 2 * maxWindowPackets

// These limit the size of the array that holds the list.
const minBufferPackets, maxBufferPackets = 4, maxOutstanding + maxOutstanding/4

// deliveryState is a snapshot of how much has been delivered, and when.
type deliveryState struct {
	delivered int64
	ackedAt   time.Duration // when the newest acknowledged packet was acknowledged
	sentAt    time.Duration // when that packet was sent
}

// sentPacket records a packet in flight.
type sentPacket struct {
	number        int64
	sentAt        time.Duration
	stateWhenSent deliveryState
	appLimited    bool
}

// sample is the measurement from one ACK frame.
type sample struct {
	now   time.Duration
	acked int64 // bytes acknowledged by this frame
	// The remaining fields describe the newest packet that the frame acknowledged.
	number     int64
	rtt        time.Duration // including the client's ACK delay
	delivered  int64         // bytes delivered while the packet was in flight
	interval   time.Duration // the time in which those bytes were delivered
	appLimited bool          // the sender was the limit, so the path may be faster
	endsRound  bool
}

type sampler struct {
	deliveryState
	outstanding     []sentPacket // the packets after the newest acknowledged one, in order
	buffer          []sentPacket // the whole array that outstanding lies in
	newestAcked     sentPacket   // the newest packet that the current ACK frame acknowledged
	hasNewest       bool
	unsampledBytes  int64 // bytes acknowledged since the last sample
	roundStart      int64 // the value of delivered when the round began
	appLimitedUntil int64 // packets are application-limited until this much is delivered
}

func (s *sampler) idle() bool { return len(s.outstanding) == 0 }

// forgetLostProbe empties the list if its only packet was sent before the given time. That is a path MTU probe
// that was too large. Nothing follows it on an idle connection, so it would hide the pause.
func (s *sampler) forgetLostProbe(before time.Duration) {
	if len(s.outstanding) == 1 && s.outstanding[0].sentAt < before {
		s.outstanding = s.outstanding[1:]
	}
}

func (s *sampler) sent(now time.Duration, number int64) {
	if s.idle() {
		s.ackedAt, s.sentAt = now, now
	}
	if len(s.outstanding) == maxOutstanding {
		s.outstanding = s.outstanding[1:]
	}
	if len(s.outstanding) == cap(s.outstanding) {
		s.makeSpace()
	}
	s.outstanding = append(s.outstanding, sentPacket{number, now, s.deliveryState, s.delivered < s.appLimitedUntil})
}

// makeSpace moves outstanding, which has reached the end of its buffer, to the front. It first replaces a
// buffer that is nearly full or far too large.
func (s *sampler) makeSpace() {
	n := len(s.outstanding)
	wanted := min(max(2*n, minBufferPackets), maxBufferPackets)
	if len(s.buffer) <= n+n/8 || len(s.buffer) > 4*wanted {
		s.buffer = make([]sentPacket, wanted)
	}
	copy(s.buffer, s.outstanding)
	s.outstanding = s.buffer[:n]
}

// markAppLimited marks new packets as application-limited until those now in flight have been
// delivered.
func (s *sampler) markAppLimited(packetSize int64) {
	s.appLimitedUntil = s.delivered + int64(len(s.outstanding))*packetSize + 1
}

func (s *sampler) acked(now time.Duration, number, size int64) {
	s.delivered, s.unsampledBytes, s.ackedAt = s.delivered+size, s.unsampledBytes+size, now
	for !s.idle() && s.outstanding[0].number <= number { // older packets are lost or late, and give no sample
		s.newestAcked, s.hasNewest, s.sentAt = s.outstanding[0], true, s.outstanding[0].sentAt
		s.outstanding = s.outstanding[1:]
	}
	if s.idle() {
		s.outstanding, s.buffer = nil, nil // an idle connection keeps no buffer
	}
}

// take returns the sample of the last ACK frame. It returns each sample only once.
func (s *sampler) take() (sample, bool) {
	if !s.hasNewest {
		return sample{}, false
	}
	d := s.newestAcked
	result := sample{
		now: s.ackedAt, acked: s.unsampledBytes, number: d.number, rtt: max(s.ackedAt-d.sentAt, time.Microsecond),
		delivered: s.delivered - d.stateWhenSent.delivered,
		// ACKs may arrive in a burst, but the data cannot have been delivered faster than it was sent.
		interval:   max(s.ackedAt-d.stateWhenSent.ackedAt, d.sentAt-d.stateWhenSent.sentAt, time.Microsecond),
		appLimited: d.appLimited,
		endsRound:  d.stateWhenSent.delivered >= s.roundStart,
	}
	if result.endsRound {
		s.roundStart = s.delivered
	}
	s.hasNewest, s.unsampledBytes = false, 0
	return result, true
}
