package gate

import (
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// arrivals returns the times at which connections arrive at a rate per second.
func arrivals(from, to time.Duration, rate int) (times []time.Duration) {
	for at := from; at < to; at += time.Second / time.Duration(rate) {
		times = append(times, at)
	}
	return times
}

// bursts returns the arrival times for count bursts of the given size, one per period.
func bursts(from, period time.Duration, count, size int) (times []time.Duration) {
	for i := range time.Duration(count) {
		times = append(times, slices.Repeat([]time.Duration{from + i*period}, size)...)
	}
	return times
}

// The simulated node completes 1,000 handshakes a second, in order of arrival.
func TestOverload(t *testing.T) {
	const s, handshake, refusal, clientTimeout = time.Second, time.Millisecond, 30 * time.Microsecond, 2 * time.Second
	for _, c := range []struct {
		name     string
		arrivals []time.Duration
		pause    time.Duration // the machine pauses this long, starting at 1 s
		// No arrival at or after calm may be refused, and at least inTime must be served within
		// clientTimeout.
		calm   time.Duration
		inTime int
	}{
		{name: "below capacity", arrivals: arrivals(0, 10*s, 950), inTime: 9500},
		{name: "a burst of five seconds' work", arrivals: arrivals(0, s/10, 50000), inTime: 2000},
		{name: "a burst beside steady traffic", arrivals: append(arrivals(0, s/10, 30000), arrivals(0, 10*s, 300)...), inTime: 4000},
		{name: "repeated bursts", arrivals: bursts(0, 1200*time.Millisecond, 10, 800), inTime: 8000},
		{name: "a short pause", arrivals: arrivals(0, 10*s, 600), pause: 2 * s, inTime: 5900},
		{name: "a long pause", arrivals: arrivals(0, 60*s, 200), pause: 30 * s, inTime: 4500},
		{name: "twice the capacity", arrivals: arrivals(0, 20*s, 2000), calm: 20 * s, inTime: 18000},
		{name: "five times the capacity", arrivals: arrivals(0, 30*s, 5000), calm: 30 * s, inTime: 20000},
		{name: "a burst after overload", arrivals: append(arrivals(0, 10*s, 2000), arrivals(12*s, 12*s+s/10, 15000)...), calm: 12 * s, inTime: 10500},
		{name: "small bursts after overload", arrivals: append(arrivals(0, 10*s, 2000), bursts(10*s+s/2, 900*time.Millisecond, 10, 300)...), calm: 11 * s, inTime: 12000},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b backlog
			start := time.Now()
			slices.Sort(c.arrivals)
			now, inTime := time.Duration(0), 0
			for _, arrival := range c.arrivals {
				if now = max(now, arrival); now >= s && now < s+c.pause {
					now = s + c.pause
				}
				if b.shouldRefuse(start.Add(now), now-arrival) {
					if now += refusal; arrival >= c.calm {
						t.Fatalf("a connection that arrived at %v is refused at %v", arrival, now)
					}
				} else if now += handshake; now-arrival <= clientTimeout {
					inTime++
				}
			}
			if inTime < c.inTime {
				t.Errorf("%d of %d are served in time, want %d", inTime, len(c.arrivals), c.inTime)
			}
		})
	}
}

// firstRefusal schedules a handshake every millisecond for 20 seconds, and returns the time of the
// first refusal, or -1.
func firstRefusal(waitAt func(now time.Duration) time.Duration) time.Duration {
	var b backlog
	start := time.Now()
	for _, now := range arrivals(0, 20*time.Second, 1000) {
		if b.shouldRefuse(start.Add(now), waitAt(now)) {
			return now
		}
	}
	return -1
}

func TestOverloadWithIrregularWaits(t *testing.T) {
	const s = time.Second
	repeatedPauses := func(now time.Duration) time.Duration { // the backlog of each pause clears at once
		if now%(1200*time.Millisecond) < 20*time.Millisecond {
			return 800 * time.Millisecond
		}
		return 0
	}
	// After two seconds, every hundredth handshake has been waiting since the start.
	withStragglers := func(waitAt func(time.Duration) time.Duration) func(time.Duration) time.Duration {
		return func(now time.Duration) time.Duration {
			if wait := waitAt(now); wait <= 0 || now < 2*s || now%(s/10) != 0 {
				return wait
			}
			return now
		}
	}
	for _, c := range []struct {
		name     string
		waitAt   func(time.Duration) time.Duration
		overload bool
	}{
		{"repeated pauses", repeatedPauses, false},
		{"a burst with stragglers", withStragglers(func(now time.Duration) time.Duration { return min(now, 6*s-now) }), false},
		{"twice the capacity with stragglers", withStragglers(func(now time.Duration) time.Duration { return now / 2 }), true},
		{"a full queue after a long pause", func(now time.Duration) time.Duration { return max(30*s-10*now, 3*s) }, true},
	} {
		if at := firstRefusal(c.waitAt); (at >= 0) != c.overload || at > 5*s {
			t.Errorf("%s: the first refusal is at %v", c.name, at)
		}
	}
}

func TestOverloadIsCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := testListener(t, http.NotFound).Gate
		refused := uint64(0)
		for range 45 {
			if !g.Connections.AdmitHandshake(time.Second) {
				refused++
			}
			time.Sleep(100 * time.Millisecond)
		}
		if counted := g.stats.ConnectionsRefused[Overloaded].Load(); refused != 20 || counted != refused {
			t.Errorf("%d refused and %d counted, want 20", refused, counted)
		}
		if !g.Connections.AdmitHandshake(maxWaitDuringOverload) {
			t.Error("a short wait is refused")
		}
		for i, want := range []bool{false, false, true} { // QUIC refusals do not prolong the overload
			if got := g.Connections.AdmitQUICHandshake(); got != want {
				t.Errorf("QUIC attempt %d is admitted: %v", i, got)
			}
			time.Sleep(backlogMaxArrivalGap)
		}
	})
}
