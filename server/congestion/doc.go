// Package congestion gives QUIC connections the BBR congestion controller. quic-go has only Reno, which
// treats every lost packet as congestion, and no setting for another controller; attach.go replaces it.
//
// BBR measures the path instead (sampler.go, model.go). The bandwidth is the highest recent delivery
// rate, and the bandwidth-delay product (BDP) is the bandwidth times the minimum round-trip time (RTT).
// Packets are paced (pacer.go) at a multiple of the bandwidth that depends on the phase (bbr.go), with
// at most about two BDPs in flight.
//
//	startup --> drain --> cruise --> probe
//	              ^                    |
//	              +--------------------+
//
//	phase    gain  ends
//	startup  2.77  after three rounds in which the bandwidth did not grow by a quarter, or on congestion
//	drain    0.75  when one BDP is in flight, or after one round trip (six after startup)
//	cruise   0.99  after four to eight round trips, or at once if the last probe found more bandwidth
//	probe    1.25  after one round trip, or on congestion
//
// A round ends when a packet that was sent after its start is acknowledged. In any phase, once the
// minimum RTT is ten seconds old, the window shrinks briefly so that the RTT can be measured again.
//
// Up to here this is BBRv1, which Linux has for TCP. BBRv1 ignores loss and crowds out other traffic,
// so this package adds a ceiling on the window (ceiling.go). The ceiling falls after an ECN mark, and
// after loss that is heavy or comes with a queue. Other loss is treated as random, and ignored. After a
// mark or an overflowing queue the path is contested: the ceiling grows slowly, like Reno's window,
// until a pause, a random loss or growth well past the old limit shows that the path is free.
//
// streams.go has edge's other uses of quic-go's private fields.
//
// Sizes are in bytes and rates in bytes per second. Points in time are positive durations since an
// arbitrary start.
package congestion
