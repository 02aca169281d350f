package gate

import (
	"math"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
)

func (l *simulatedLink) wantLoad(t *testing.T, want float64) {
	t.Helper()
	if got := l.Connections.Uplink().Load; math.Abs(got-want) > 0.02 {
		t.Errorf("the uplink's load is %.2f, want %.2f", got, want)
	}
}

func TestUplinkLoadIsWhatClientsNeed(t *testing.T) {
	for name, c := range map[string]struct {
		clients []string
		access  unit.Rate
		want    float64
	}{
		"one download":          {[]string{"192.0.2.1"}, unit.Gbit, 0.2},
		"two downloads":         {[]string{"192.0.2.1", "192.0.2.2"}, unit.Gbit, 0.4},
		"two slow clients":      {[]string{"192.0.2.1", "192.0.2.2"}, 2 * unit.Mbit, 0.08},
		"one client, twice":     {[]string{"192.0.2.1", "192.0.2.1"}, unit.Gbit, 0.2},
		"one IPv6 network":      {[]string{"2001:db8::1", "2001:db8::2"}, unit.Gbit, 0.2},
		"two IPv6 networks":     {[]string{"2001:db8::1", "2001:db8:0:1::1"}, unit.Gbit, 0.4},
		"private addresses":     {[]string{"10.0.0.1", "::ffff:10.0.0.2", "100.64.0.1", "fd00::1"}, unit.Gbit, 0},
		"the machine's own use": {[]string{"127.0.0.1", "::1", "203.0.113.1"}, unit.Gbit, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
				for _, client := range c.clients {
					l.connect(netip.MustParseAddr(client), download{endlessDownload.bytes, c.access})
				}
				l.wait(20 * time.Second)
				l.wantLoad(t, c.want)
			})
		})
	}
}

func TestConnectionsBetweenTwoSamplesCount(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		l.run(download{bytes: 10e3, access: unit.Gbit}, 0.5, 20*time.Second)
		l.wantLoad(t, 0.5)
		l.wait(time.Second)
		synctest.Wait()
		if left := len(l.Connections.uplink.Load().transfers.all); left > 0 {
			t.Errorf("%d closed connections are kept, want none", left)
		}
	})
}

func TestPagesFinishOnAFullUplink(t *testing.T) {
	for _, load := range []float64{2, 5} {
		simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
			if useful := l.usefulShare(load); useful < 0.9 {
				t.Errorf("at load %v, %.2f of the link is useful, want at least 0.9", load, useful)
			}
			if counted := l.stats.ConnectionsRefused[UplinkFull].Load(); counted == 0 || counted != uint64(l.refused) {
				t.Errorf("%d refusals are counted, want all %d", counted, l.refused)
			}
			l.run(largePage, 0.5, 10*time.Second)
			l.refused = 0
			l.run(largePage, 0.8, time.Minute)
			if s := l.Connections.Uplink(); l.refused > 0 || !s.FullSince.IsZero() {
				t.Errorf("after the rush, %d are refused in the state %+v, want none and room", l.refused, s)
			}
		})
	}
}

func TestUnknownOrOverstatedUplinkRefusesNobody(t *testing.T) {
	for _, stated := range []unit.Rate{0, 2 * linkRate} {
		simulateLink(t, stated, func(t *testing.T, l *simulatedLink) {
			if useful := l.usefulShare(2); l.refused > 0 || useful > 0.3 {
				t.Errorf("with %v, %d are refused and %.2f is useful, want none and a collapse", stated, l.refused, useful)
			}
		})
	}
}

func TestUplinkWithRoomRefusesNobody(t *testing.T) {
	for name, c := range map[string]struct {
		download
		load    float64
		endless int
	}{
		"pages":                           {largePage, 0.8, 0},
		"long downloads":                  {largeFile, 1.6, 0},
		"slow visitors beside a download": {slowPage, 0.6, 1},
		"pages beside thirty downloads":   {largePage, 0.1, 30},
	} {
		t.Run(name, func(t *testing.T) {
			simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
				for range c.endless {
					l.connect(l.newAddress(), endlessDownload)
					l.wait(time.Second)
				}
				l.run(c.download, c.load, 2*time.Minute)
				if l.refused > 0 {
					t.Errorf("%d visitors are refused, want none", l.refused)
				}
			})
		})
	}
}

func TestFullUplinkRefusesOnlyNewVisitors(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		proxy, purger, connected, monitor := l.newAddress(), l.newAddress(), l.newAddress(), l.newAddress()
		rareMonitor := l.newAddress()
		l.SetForwarded(Forwarded{Trust: []string{proxy.String()}})
		l.hooks.MayPurge = func(client netip.Addr) bool { return client == purger }
		l.connect(connected, idleConnection)
		l.admits(monitor)
		l.admits(rareMonitor)
		for i := range 4 {
			l.fill(t, knownFor-time.Second)
			if !l.admits(monitor) {
				t.Errorf("check %d is refused, want an address that was admitted within a minute to pass", i)
			}
		}
		for _, client := range []netip.Addr{proxy, purger, connected, netip.MustParseAddr("10.0.0.1")} {
			if !l.admits(client) {
				t.Errorf("%v is refused, want it admitted", client)
			}
		}
		for attempt := range 2 {
			if l.admits(rareMonitor) {
				t.Errorf("attempt %d of an address is admitted after four minutes, want it refused like a new one", attempt)
			}
		}
	})
}

func TestRefusalsOutlastADip(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		burst := func() (admitted int) {
			for range 100 {
				if l.admits(l.newAddress()) {
					admitted++
				}
			}
			return admitted
		}
		l.fill(t, 20*time.Second)
		l.rate = 0
		l.wait(1500 * time.Millisecond)
		if got, want := burst(), int(linkRate/leastRate); got != want {
			t.Errorf("in a dip, %d of a burst are admitted, want %d", got, want)
		}
		l.wait(time.Second)
		if got := burst(); got != 100 {
			t.Errorf("%d of 100 are admitted, want all: refusals on a link with room prolong nothing", got)
		}
	})
}

func TestKnownClientsAreLimited(t *testing.T) {
	var k knownClients
	now, forgotten := time.Now(), 0
	for client := range uint64(2*knownMax + 1) {
		forgotten += k.add(client, now)
	}
	if forgotten != knownMax || k.has(knownMax-1, now) || !k.has(knownMax, now) {
		t.Errorf("%d clients are forgotten, want the oldest %d", forgotten, knownMax)
	}
}

func TestUplinkIsAnInputOfTheLoad(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		var load, capacity int64
		for range time.Minute / heartbeat {
			l.run(largePage, 3, heartbeat)
			load, capacity = l.SampleLoad()
		}
		if percent := 100 * load / capacity; l.refused == 0 || percent < 95 || percent > 105 {
			t.Errorf("with %d refusals, the load is %d %%, want some refusals and about 100 %%", l.refused, percent)
		}
		if full := time.Since(l.Connections.Uplink().FullSince); full < 50*time.Second || full > time.Minute {
			t.Errorf("the link has been full for %v, want nearly a minute", full)
		}
	})
}

func TestExceededRateIsIgnoredForAnHour(t *testing.T) {
	simulateLink(t, 20*unit.Mbit, func(t *testing.T, l *simulatedLink) {
		l.run(largePage, 0.7, time.Minute)
		l.run(largePage, 2, 20*time.Second)
		l.wait(20 * time.Second)
		l.SetLimits(Limits{Bandwidth: 20 * unit.Mbit, Streams: 50})
		l.standStill(disprovedFor - time.Minute)
		l.run(slowPage, 0.2, 10*time.Second)
		if s := l.Connections.Uplink(); l.refused > 0 || !s.Disproved || s.Load != 0 {
			t.Errorf("%d are refused in the state %+v, want none, and the rate ignored", l.refused, s)
		}
		l.run(slowPage, 0.2, time.Minute)
		l.wantLoad(t, 0.5)
	})
}

func TestReloadsChangeTheUplink(t *testing.T) {
	simulateLink(t, 20*unit.Mbit, func(t *testing.T, l *simulatedLink) {
		v := l.connect(l.newAddress(), endlessDownload)
		l.wait(20 * time.Second)
		l.wantLoad(t, 0) // disproved
		for range 100 {
			l.SetLimits(Limits{Bandwidth: linkRate})
			l.wait(linkStep)
		}
		l.wantLoad(t, 0.2)

		l.fill(t, 20*time.Second)
		l.SetLimits(Limits{})
		if s := l.Connections.Uplink(); s != (UplinkState{}) || !l.admits(l.newAddress()) {
			t.Errorf("without the key, the state is %+v, want none, and a new visitor admitted", s)
		}
		l.wait(uplinkInterval)
		reads := v.reads.Load()
		l.wait(20 * time.Second)
		if v.reads.Load() != reads || l.connect(l.newAddress(), idleConnection).transfer != nil {
			t.Error("without the key, a connection is measured, want none")
		}

		l.SetLimits(Limits{Bandwidth: linkRate})
		l.fill(t, 20*time.Second)
	})
}

func TestIdleConnectionsAreSeldomRead(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		v := l.connect(l.newAddress(), download{bytes: endlessDownload.bytes})
		l.wait(idleTime + time.Second)
		before := v.reads.Load()
		l.wait(40 * time.Second)
		if reads := v.reads.Load() - before; reads != 10 {
			t.Errorf("an idle connection is read %d times in 40 s, want 10", reads)
		}
		v.access = unit.Gbit
		for range 80 {
			l.wait(uplinkInterval)
			if s := l.Connections.Uplink(); s.Disproved || s.Delivered > linkRate {
				t.Fatalf("after the connection woke up, the state is %+v, want at most the link's rate", s)
			}
		}
		l.wantLoad(t, 0.2)
	})
}

// The kernel goes on sending while the process stands still.
func TestPauseDoesNotDisproveTheRate(t *testing.T) {
	simulateLink(t, linkRate, func(t *testing.T, l *simulatedLink) {
		began := time.Now()
		l.Connections.CountTransfer(l.newAddress(), netip.Addr{}, func() uint64 {
			if time.Since(began).Truncate(time.Second) == 10*time.Second {
				l.standStill(5 * time.Second)
			}
			return uint64(l.bytesIn(time.Since(began)))
		})
		l.wait(30 * time.Second)
		l.wantLoad(t, 0.2)
	})
}
