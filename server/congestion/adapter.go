package congestion

// adapter.go adapts controller to quic-go's private congestion control interface.

import (
	"time"

	"github.com/quic-go/quic-go/qlog"
	"github.com/quic-go/quic-go/testutils/simnet"
)

// controller decides when a connection may send. Only the connection's goroutine calls it.
//
// For each ACK frame quic-go calls ecnMarked, lost, spuriousLoss and acked, in that order and as often
// as they apply, and then window. Packet numbers only increase, even across encryption levels. A
// controller that is attached after an address change also gets reports of packets that were sent
// before it existed.
type controller interface {
	sent(now time.Duration, number, size int64)            // called only for ack-eliciting packets
	acked(now time.Duration, number, size, inFlight int64) // inFlight is the value before the ACK frame
	lost(number int64)
	spuriousLoss()          // a packet that was reported lost has arrived
	ecnMarked(number int64) // a packet up to this number got an ECN congestion mark
	setPacketSize(size int64)

	window() int64
	canSend(inFlight int64) bool         // whether the congestion window allows a packet
	pacingAllows(now time.Duration) bool // whether the pacer allows a packet; called only if canSend is true
	nextSendTime() time.Duration         // called when pacingAllows is false; must be in the future, or the connection spins
}

// adapt wraps a controller for quic-go. quic-go's types for times and byte counts cannot be named
// outside its module, so they are inferred from two public values of those types.
func adapt(c controller) any {
	return newAdapter(c, zeroResult((*simnet.SimConn).ReadPacket).RcvTime, qlog.RecoveryParametersSet{}.InitialCongestionWindow)
}

func zeroResult[Receiver, Result any](func(Receiver) (Result, error)) (zero Result) { return zero }

func newAdapter[Time, Bytes ~int64](c controller, _ Time, _ Bytes) any {
	return &adapter[Time, Bytes]{c}
}

// adapter implements SendAlgorithm of quic-go's internal/congestion.
type adapter[Time, Bytes ~int64] struct{ c controller }

func (a *adapter[Time, Bytes]) OnPacketSent(now Time, number qlog.PacketNumber, size Bytes, ackEliciting bool) {
	if ackEliciting {
		a.c.sent(time.Duration(now), int64(number), int64(size))
	}
}

func (a *adapter[Time, Bytes]) OnPacketAcked(number qlog.PacketNumber, size, inFlight Bytes, now Time) {
	a.c.acked(time.Duration(now), int64(number), int64(size), int64(inFlight))
}

func (a *adapter[Time, Bytes]) OnECNCongestionEvent(number qlog.PacketNumber, _ int64, _ Time) {
	a.c.ecnMarked(int64(number))
}

func (a *adapter[Time, Bytes]) OnCongestionEvent(number qlog.PacketNumber) { a.c.lost(int64(number)) }
func (a *adapter[Time, Bytes]) OnSpuriousLoss(qlog.PacketNumber)           { a.c.spuriousLoss() }
func (a *adapter[Time, Bytes]) SetMaxDatagramSize(size Bytes)              { a.c.setPacketSize(int64(size)) }
func (a *adapter[Time, Bytes]) MaybeExitSlowStart()                        {}
func (a *adapter[Time, Bytes]) GetCongestionWindow() Bytes                 { return Bytes(a.c.window()) }
func (a *adapter[Time, Bytes]) CanSend(inFlight Bytes) bool                { return a.c.canSend(int64(inFlight)) }
func (a *adapter[Time, Bytes]) HasPacingBudget(now Time) bool {
	return a.c.pacingAllows(time.Duration(now))
}
func (a *adapter[Time, Bytes]) TimeUntilSend() Time { return Time(a.c.nextSendTime()) }
