package grant

import (
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
)

const mib = 1 << 20

var siteA, siteB = Holder{Group: "a"}, Holder{Group: "b"}

type testLedger struct {
	Ledger
	refused atomic.Uint64
}

func newLedger(freeBytes int64) *testLedger {
	l := new(testLedger)
	l.CountIn(nil, &l.refused)
	l.Measure(machine.Headroom{Bytes: freeBytes})
	return l
}

// fill returns how many MiB h is admitted, one at a time.
func (l *Ledger) fill(h Holder, isLenient bool) (count int) {
	for {
		if _, verdict := l.Admit(h, Price{Bytes: mib, IsLenient: isLenient}); verdict != share.Allowed {
			return count
		}
		count++
	}
}

func want[T comparable](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Errorf("%s: got %v, want %v", what, got, wanted)
	}
}

func TestSharesNeedNoFurtherMeasurement(t *testing.T) {
	l := newLedger(901 * mib)
	want(t, "one client at one origin", l.fill(Holder{Client: 1, Group: "a"}, false), 720)
	want(t, "the origin's other clients", l.fill(siteA, false), 80)
	want(t, "its hits", l.fill(siteA, true), 48)
	want(t, "another origin", l.fill(siteB, false), 47)
	_, verdict := l.Admit(siteB, Price{Bytes: mib})
	want(t, "the verdict while some is free", verdict, share.OverShare)
	_, verdict = l.Admit(Holder{Group: "c"}, Price{Bytes: 6 * mib})
	want(t, "the verdict for all that is free", verdict, share.Full)
}

func TestFreeCountsEachPromiseOnce(t *testing.T) {
	l := newLedger(100 * mib)
	l.Add(siteA, 40*mib)
	for name, tt := range map[string]struct {
		measured machine.Headroom
		free     int64
	}{
		"nothing is used yet":        {machine.Headroom{Bytes: 100 * mib}, 60},
		"a part is used":             {machine.Headroom{Bytes: 70 * mib, Held: 30 * mib}, 60},
		"more is used than promised": {machine.Headroom{Bytes: 30 * mib, Held: 70 * mib}, 30},
		"the cache can give way":     {machine.Headroom{Bytes: 10 * mib, Reclaimable: 50 * mib}, 20},
		"another program":            {machine.Headroom{Bytes: 30 * mib}, -10},
	} {
		want(t, name, l.Measure(tt.measured), tt.free*mib)
		want(t, name+": low", l.IsLow(), tt.free < 0)
	}
	l.Measure(machine.Headroom{Bytes: 10 * mib, Held: 90 * mib})
	want(t, "new promises are not mistaken for measured ones", l.fill(siteB, false), 8)
}

func TestSocketsCostOnlyWhereTheyCount(t *testing.T) {
	var l Ledger
	price := Price{Bytes: 3, SocketBytes: 4}
	bytes, _ := l.Admit(siteA, price)
	want(t, "on a machine", bytes, 3)
	l.Measure(machine.Headroom{Bytes: mib, IncludesSockets: true})
	bytes, _ = l.Admit(siteA, price)
	want(t, "in a container", bytes, 7)
}

func TestPlentyEndsWithinABurst(t *testing.T) {
	l := newLedger(plentifulBytes + mib)
	l.Add(siteA, mib)
	want(t, "at the threshold", l.IsPlentiful(), true)
	l.Add(siteA, 1)
	want(t, "below it", l.IsPlentiful(), false)
}

func TestWindowGrowsOnlyIfItLimitsTheSpeed(t *testing.T) {
	for pause, wanted := range map[time.Duration]int{time.Millisecond: 3 * mib, 50 * time.Millisecond: 4 * SmallWindow, time.Second: SmallWindow} {
		synctest.Test(t, func(t *testing.T) {
			l := newLedger(100 * mib)
			w, size := NewWindow(&l.Ledger, siteA, SmallWindow, 3*mib), SmallWindow
			want(t, "a first grant without plenty", w.Start(mib), 0)
			for range 200 {
				size += w.Consume(16 << 10)
				time.Sleep(pause)
			}
			want(t, "the size after reads every "+pause.String(), size, wanted)
			want(t, "the promise", l.Promised("a"), (size-SmallWindow)/4*5)
			w.Close()
			want(t, "the promises after Close", l.promised(), 0)
		})
	}
}

func TestGrantsLeaveMostMemoryToAdmissions(t *testing.T) {
	const free = 7200 * mib
	l := newLedger(free)
	for isGranted := true; isGranted; {
		w := NewWindow(&l.Ledger, siteA, SmallWindow, 4*mib)
		isGranted = w.Start(4*mib) > 0
	}
	want(t, "first grants in hundreds of MiB, which are 8/9 of an eighth", (l.Promised("a")+5*mib)/(100*mib), 8)
	want(t, "refusals that count", l.refused.Load(), 0)
	var c Connection
	for c.Open(&l.Ledger, siteA, 0, true); c.Grow(mib); {
	}
	want(t, "all grants, which are 8/9 of a quarter", (l.Promised("a")+5*mib)/(100*mib), 16)
	want(t, "refusals that count", l.refused.Load(), 1)
	w := NewWindow(&l.Ledger, siteB, SmallWindow, 4*mib)
	want(t, "another origin's growth", w.request(4*SmallWindow), 3*SmallWindow)
}

func TestClaimsStopAtTheSharedWindow(t *testing.T) {
	l := newLedger(1 << 30)
	var c Connection
	claim, price := c.ClaimFor(-1)
	want(t, "the claim on small windows", claim+price, 0)
	c.Announce(mib+SmallWindow, 2*mib)
	c.Open(&l.Ledger, Holder{Client: 1, Group: "a"}, 100, true)
	claim, _ = c.ClaimFor(SmallWindow + 10)
	want(t, "the claim of a short stream", claim, 10)
	for _, wanted := range []int{mib * 3 / 2, mib * 3 / 2, 0} {
		claim, price = c.ClaimFor(-1)
		want(t, "the price", price, wanted)
		c.Claim(claim)
	}
	c.Claim(-claim)
	want(t, "the promise for two remaining streams", l.Promised("a"), 100+3*mib)
	c.Grow(mib)
	c.Close()
	c.Claim(-claim) // a stream can outlive its connection
	want(t, "whether a closed connection grows", c.Grow(mib), false)
	want(t, "the promises after Close", l.promised(), 0)
}

// openSocket returns a Socket for a new connection, and a function that reads its options.
func openSocket(t *testing.T, l *testLedger) (s *Socket, option func(level, name int) int) {
	if !CanLockBuffers() {
		t.Skip("SKIPPED: the kernel lacks SO_BUF_LOCK")
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	conn, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	raw, _ := conn.(syscall.Conn).SyscallConn()
	s = new(Socket)
	s.Open(&l.Ledger, siteA, raw)
	return s, func(level, name int) (value int) {
		_ = raw.Control(func(fd uintptr) { value, _ = unix.GetsockoptInt(int(fd), level, name) })
		return value
	}
}

func TestLastingTransfersLeaveFirstGrantsToOthers(t *testing.T) {
	l := newLedger(8000 * mib)
	for range 1000 {
		call := NewWindow(&l.Ledger, siteA, SmallWindow, 4*mib)
		call.StartLasting(4 * mib)
	}
	if got := l.Promised("a"); got < 400*mib || got > 500*mib {
		t.Errorf("%d MiB are promised, want nearly a sixteenth of 8000", got/mib)
	}
	fetch := NewWindow(&l.Ledger, siteA, SmallWindow, 4*mib)
	want(t, "the first grant of another transfer", fetch.Start(4*mib), 4*mib-SmallWindow)
}

func TestSocketStartsLargeOnlyWhileMemoryIsPlentiful(t *testing.T) {
	for free, isPlentiful := range map[int64]bool{100 * mib: false, 8000 * mib: true} {
		l := newLedger(free)
		s, option := openSocket(t, l)
		before := option(unix.SOL_SOCKET, unix.SO_RCVBUF)
		s.Received(1000)
		s.WillSend(1000)
		want(t, "the promise for short messages", l.Promised("a"), 0)
		s.Received(200 << 10)
		s.WillSend(10 * mib)
		want(t, "whether the receive buffer has grown", option(unix.SOL_SOCKET, unix.SO_RCVBUF) > before, isPlentiful)
		want(t, "whether more may be unsent", option(unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT) > SmallWindow, isPlentiful)
		want(t, "the lock", option(unix.SOL_SOCKET, unix.SO_BUF_LOCK), unix.SOCK_RCVBUF_LOCK)
		want(t, "the bytes that wake a reader", option(unix.SOL_SOCKET, unix.SO_RCVLOWAT), 1)
		growth := option(unix.SOL_SOCKET, unix.SO_RCVBUF) - before + option(unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT) - SmallWindow
		want(t, "whether the promise covers the growth", l.Promised("a") >= growth, true)
		s.Close()
		s.WillSend(10 * mib)
		want(t, "the promises after Close", l.promised(), 0)
	}
}

func TestSocketWithoutALockStillWorks(t *testing.T) {
	l := newLedger(8000 * mib)
	s := new(Socket)
	s.Open(&l.Ledger, siteA, refusingSocket{})
	s.Received(10 * mib)
	s.WillSend(10 * mib)
	want(t, "the promise", l.Promised("a"), 0)
}

// refusingSocket has no options.
type refusingSocket struct{ syscall.RawConn }

func (refusingSocket) Control(f func(uintptr)) error {
	f(^uintptr(0))
	return nil
}
