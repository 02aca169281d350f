package congestion

// bbr_test.go drives the controller without a connection.

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/quic-go/quic-go"
)

type fixedRTT quic.ConnectionStats

func (f *fixedRTT) ConnectionStats() quic.ConnectionStats { return quic.ConnectionStats(*f) }

// The client controls which packets are acknowledged, and when. No sequence may make a connection spin
// or stall.
func TestArbitraryAcknowledgements(t *testing.T) {
	for seed := range uint64(fullOrShort(300, 30)) {
		r := rand.New(rand.NewPCG(seed, 0))
		anyTime := func() time.Duration { return time.Duration(r.Int64N(1<<r.IntN(35)) * r.Int64N(2)) }
		rtts := &fixedRTT{SmoothedRTT: anyTime()}
		b, now, number := newBBR(rtts), time.Hour, r.Int64N(50)
		for range 2000 {
			now += anyTime()
			earlier := max(number-1-r.Int64N(20), 0)
			switch r.IntN(16) {
			case 0, 1, 2, 3: // quic-go reports when the frame arrived, which may be before the last packet left
				b.acked(now-anyTime(), earlier, 1+r.Int64N(1400), r.Int64N(1<<r.IntN(25)))
			case 4:
				b.lost(earlier)
			case 5:
				b.spuriousLoss()
			case 6:
				b.ecnMarked(earlier)
			case 7:
				b.setPacketSize(1200 + r.Int64N(253))
			case 8:
				*rtts = fixedRTT{MinRTT: anyTime(), LatestRTT: anyTime(), SmoothedRTT: anyTime()}
			default:
				b.sent(now, number, 1+r.Int64N(1400))
				number++
			}
			window := b.window()
			if window < b.packets(minWindowPackets) || window > b.packets(maxWindowPackets) || !(b.rate > 0) || math.IsInf(b.rate, 0) {
				t.Fatalf("seed %d: window %d, rate %v", seed, window, b.rate)
			}
			if b.canSend(r.Int64N(2*window)) && !b.pacingAllows(now) {
				if next := b.nextSendTime(); next <= now || next > now+time.Minute || !b.pacer.pacingAllows(next) {
					t.Fatalf("seed %d: the next packet is due in %v", seed, next-now)
				}
			}
		}
	}
}

func TestECNMarksBackOffOncePerWindow(t *testing.T) {
	b, now := newBBR(&fixedRTT{MinRTT: 50 * ms, LatestRTT: 50 * ms, SmoothedRTT: 50 * ms}), time.Hour
	const packet = InitialPacketSize
	for number := range int64(30) {
		b.sent(now, number, packet)
	}
	b.acked(now+50*ms, 0, packet, 30*packet)
	want := scale(b.window(), backOffFactor)
	for _, number := range []int64{1, 2, 29} {
		if b.ecnMarked(number); b.window() != want || b.phase == phaseStartup {
			t.Fatalf("after a mark on packet %d: window %d in phase %d, want %d after startup", number, b.window(), b.phase, want)
		}
	}
	b.sent(now+50*ms, 30, packet)
	if b.ecnMarked(30); b.window() != scale(want, backOffFactor) {
		t.Errorf("after a mark on a later packet: window %d, want %d", b.window(), scale(want, backOffFactor))
	}
}

// If the client acknowledges only the server's ACK-only packets, quic-go reports nothing but losses.
func TestOnlyLossesReported(t *testing.T) {
	b, now, number := newBBR(&fixedRTT{SmoothedRTT: 50 * ms}), time.Hour, int64(0)
	for number < 2*maxOutstanding {
		first := number
		for ; b.canSend(b.packets(number - first)); number++ {
			b.sent(now, number, b.packetSize)
		}
		for lost := first; lost < number; lost++ {
			b.lost(lost)
		}
		now += 50 * ms
	}
	if b.window() != b.packets(minWindowPackets) || len(b.sampler.outstanding) > maxOutstanding {
		t.Errorf("the window is %d bytes, and %d packets are recorded", b.window(), len(b.sampler.outstanding))
	}
}

func TestIdleConnectionKeepsNoBuffer(t *testing.T) {
	var s sampler
	for number := range int64(1000) {
		s.sent(time.Hour, number)
	}
	if s.acked(time.Hour+ms, 999, InitialPacketSize); s.outstanding != nil || s.buffer != nil {
		t.Error("the record of packets in flight is kept")
	}
}

func TestSamplerReusesItsBuffer(t *testing.T) {
	var s sampler
	var number int64
	for _, inFlight := range []int64{100, maxOutstanding - 1, 3} {
		transfer := func() {
			for range 2 * maxBufferPackets {
				s.sent(time.Hour, number)
				s.acked(time.Hour, number-inFlight, InitialPacketSize)
				number++
			}
		}
		allocations := testing.AllocsPerRun(10, transfer) // the mean hides a stray one of another goroutine
		if allocations != 0 {
			t.Errorf("%d in flight: %v allocations, want none", inFlight, allocations)
		}
		if limit := min(8*inFlight, maxBufferPackets); int64(len(s.buffer)) > limit {
			t.Errorf("%d in flight: space for %d, want at most %d", inFlight, len(s.buffer), limit)
		}
		for i, p := range s.outstanding {
			if want := number - inFlight + int64(i); p.number != want {
				t.Fatalf("%d in flight: entry %d is packet %d, want %d", inFlight, i, p.number, want)
			}
		}
	}
}
