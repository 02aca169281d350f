package gate

// uplink_link_test.go simulates a gate behind a link that its visitors share fairly. It knows no packets.

import (
	"cmp"
	"net/http"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
)

const (
	linkRate = 50 * unit.Mbit
	linkStep = 50 * time.Millisecond
)

// download is what a visitor wants, and what its own link allows.
type download struct {
	bytes  float64
	access unit.Rate
}

var (
	largePage       = download{bytes: 1e6, access: unit.Gbit}
	slowPage        = download{bytes: 270e3, access: unit.Mbit}
	largeFile       = download{bytes: 20e6, access: unit.Gbit}
	endlessDownload = download{bytes: 1e15, access: unit.Gbit}
	idleConnection  = download{bytes: 1}
)

type linkVisitor struct {
	download
	began           time.Time
	received, reads atomic.Uint64
	admission       *Admission
	transfer        *Transfer
}

// simulatedLink runs in a synctest bubble.
type simulatedLink struct {
	*Gate
	rate     unit.Rate
	visitors []*linkVisitor
	last     netip.Addr // of the latest new visitor
	arrivals float64    // the fraction of the next visitor

	refused     int
	usefulBytes float64 // of the visits that ended within patience
}

func simulateLink(t *testing.T, stated unit.Rate, test func(*testing.T, *simulatedLink)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		l := &simulatedLink{Gate: testListener(t, http.NotFound).Gate, rate: linkRate}
		l.last = netip.MustParseAddr("198.18.0.0")
		go l.Connections.WatchUplink(t.Context())
		synctest.Wait()
		l.SetLimits(Limits{Bandwidth: stated})
		time.Sleep(linkStep / 2) // so that no step coincides with a sample
		test(t, l)
	})
}

func (l *simulatedLink) newAddress() netip.Addr {
	l.last = l.last.Next()
	return l.last
}

// connect returns nil if the visitor is refused.
func (l *simulatedLink) connect(client netip.Addr, d download) *linkVisitor {
	v := &linkVisitor{download: d, began: time.Now()}
	v.admission, _ = l.Connections.Admit()
	if !v.admission.AdmitClient(client) {
		v.admission.Release()
		l.refused++
		return nil
	}
	v.transfer = l.Connections.CountTransfer(client, netip.MustParseAddr("203.0.113.1"), func() uint64 {
		v.reads.Add(1)
		return v.received.Load()
	})
	l.visitors = append(l.visitors, v)
	return v
}

// admits tries a connection that fetches nothing.
func (l *simulatedLink) admits(client netip.Addr) bool {
	admission, _ := l.Connections.Admit()
	defer admission.Release()
	return admission.AdmitClient(client)
}

// run lets new visitors arrive evenly for some time, at load times the link's rate.
func (l *simulatedLink) run(d download, load float64, length time.Duration) {
	for range length / linkStep {
		l.arrivals += load * l.bytesIn(linkStep) / d.bytes
		for ; l.arrivals >= 1; l.arrivals-- {
			l.connect(l.newAddress(), d)
		}
		time.Sleep(linkStep)
		l.deliver()
	}
}

func (l *simulatedLink) wait(length time.Duration) { l.run(largePage, 0, length) }

// standStill lets time pass without a step of the link.
func (l *simulatedLink) standStill(length time.Duration) { time.Sleep(length) }

func (l *simulatedLink) bytesIn(d time.Duration) float64 {
	return float64(l.rate) / wireBits * d.Seconds()
}

// deliver shares the link for one step. The visitors of a page give up after patience.
func (l *simulatedLink) deliver() {
	wants := func(v *linkVisitor) float64 {
		return min(v.bytes-float64(v.received.Load()), float64(v.access)/wireBits*linkStep.Seconds())
	}
	slices.SortStableFunc(l.visitors, func(a, b *linkVisitor) int { return cmp.Compare(wants(a), wants(b)) })
	left := l.bytesIn(linkStep)
	for i, v := range l.visitors {
		share := min(wants(v), left/float64(len(l.visitors)-i))
		v.received.Add(uint64(share))
		left -= share
	}
	l.visitors = slices.DeleteFunc(l.visitors, func(v *linkVisitor) bool {
		complete, late := float64(v.received.Load()) >= v.bytes, time.Since(v.began) > patience
		if complete && !late {
			l.usefulBytes += v.bytes
		}
		ends := complete || (late && v.download == largePage)
		if ends {
			v.transfer.End()
			v.admission.Release()
		}
		return ends
	})
}

// usefulShare runs a crowd for a minute, and returns the share of the link that was useful in the second half.
func (l *simulatedLink) usefulShare(load float64) float64 {
	const half = 30 * time.Second
	l.run(largePage, load, half)
	l.usefulBytes = 0
	l.run(largePage, load, half)
	return l.usefulBytes / l.bytesIn(half)
}

// fill runs a crowd for some time, and leaves the link without a vacancy.
func (l *simulatedLink) fill(t *testing.T, length time.Duration) {
	t.Helper()
	l.run(largePage, 3, length)
	for range linkRate/leastRate + 1 {
		if !l.admits(l.newAddress()) {
			return
		}
	}
	t.Fatal("new visitors are admitted, want a full link")
}
