package gate

import (
	"io"
	"net"
	"net/http"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/cache"
	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

// fakeSocket is a connection whose buffers a test sets.
type fakeSocket struct {
	syscall.RawConn
	SocketBuffers
	bytes, measurements int
	isAborted           bool
}

func (s *fakeSocket) Control(func(uintptr)) error { return nil }

func (s *fakeSocket) Abort() { s.bytes, s.isAborted = 0, true }

// socketFixture is a node on which nothing but sockets takes the memory for requests.
type socketFixture struct {
	*memoryFixture
	all []*fakeSocket
}

const socketFixtureReserve = 4 << 20

func newSocketFixture(t *testing.T, severalOrigins bool) *socketFixture {
	f := &socketFixture{memoryFixture: newMemoryFixture(t, severalOrigins)}
	f.surveys.memoryOf = func(socket syscall.RawConn) int {
		s := socket.(*fakeSocket)
		s.measurements++
		return s.bytes
	}
	f.measure()
	return f
}

func (f *socketFixture) newSocket() *fakeSocket {
	s := new(fakeSocket)
	s.Init(f.Gate, s, s)
	f.t.Cleanup(s.Close)
	f.all = append(f.all, s)
	return s
}

// fill begins transfers of new clients, whose buffers take 1 MiB each.
func (f *socketFixture) fill(origin string, count int) (sockets []*fakeSocket) {
	for range count {
		s := f.newSocket()
		s.Begin(share.Holder[string]{Client: share.ClientHash(f.newVisitor().Addr()), Group: origin})
		s.bytes = 1 << 20
		sockets = append(sockets, s)
	}
	return sockets
}

func (f *socketFixture) headroom() machine.Headroom {
	var held int64
	for _, s := range f.all {
		held += int64(s.bytes)
	}
	return machine.Headroom{Bytes: memoryForRequests - held, Reserve: socketFixtureReserve, Held: held, IncludesSockets: true, Sockets: held}
}

// measure does what the guard does, once the next survey is allowed.
func (f *socketFixture) measure() {
	f.surveys.nextAt = time.Time{}
	f.CountSockets(f.headroom())
	f.SetMemoryHeadroom(f.headroom())
}

func countAborted(sockets []*fakeSocket) (aborted int) {
	for _, s := range sockets {
		if s.isAborted {
			aborted++
		}
	}
	return aborted
}

func TestBurstOfSocketsIsEndedDownToItsShare(t *testing.T) {
	for _, tt := range []struct {
		name           string
		severalOrigins bool
		isLate         bool // the buffers fill between the node's measurement and that of the sockets
		wantKept       int
	}{
		{"16/17 for an origin", true, false, 84},
		{"a late measurement", true, true, 84},
		{"7/4 of the reserve more for the only origin", false, false, 97},
	} {
		t.Run(tt.name, func(t *testing.T) {
			f := newSocketFixture(t, tt.severalOrigins)
			sockets := f.fill("a", 20)
			measured := f.headroom()
			sockets = append(sockets, f.fill("a", 180)...)
			if !tt.isLate {
				measured = f.headroom()
			}
			freed := f.CountSockets(measured)
			ended := countAborted(sockets)
			if len(sockets)-ended != tt.wantKept || f.stats.WindowsEnded.Load() != uint64(ended) || f.RequestBytes() != int64(tt.wantKept<<20) {
				t.Errorf("%d sockets were ended and %d counted, and the rest count as %d bytes; want %d kept",
					ended, f.stats.WindowsEnded.Load(), f.RequestBytes(), tt.wantKept)
			}
			if want := max(f.headroom().Bytes-measured.Bytes, 0); freed != want {
				t.Errorf("got %d freed bytes, want %d", freed, want)
			}
		})
	}
}

func TestFullSocketsRefuseOnlyTheirOwnOrigin(t *testing.T) {
	f := newSocketFixture(t, true)
	f.countWaiting("b.test", minAdmittedCount)
	f.fill("a", 80)
	f.measure()
	f.SetMemoryHeadroom(machine.Headroom{Bytes: 9 << 20, Held: 81 << 20, Sockets: 80 << 20}) // without a reserve
	if f.send(http.MethodGet, "a.test", "/", f.newVisitor()) != nil {
		t.Error("the origin got another request, want 503")
	}
	if f.send(http.MethodGet, "b.test", "/", f.newVisitor()) == nil {
		t.Error("a request to another origin was refused")
	}
}

func TestOnlyGrowingSocketsOfALargeHolderAreEnded(t *testing.T) {
	f := newSocketFixture(t, true)
	established := f.fill("a", 80)
	f.measure()
	established[0].bytes /= 2 // a send buffer empties and refills while its client reads
	f.measure()
	established[0].bytes = 1<<20 + socketStepBytes
	small := f.fill("b", 10)
	f.measure()
	if ended := countAborted(f.all); ended != 0 {
		t.Fatalf("%d sockets were ended for another origin's newcomers, want none", ended)
	}
	established[1].bytes += 2 * socketStepBytes
	small[0].bytes += 2 * socketStepBytes
	f.measure()
	if !established[1].isAborted || countAborted(f.all) != 1 {
		t.Errorf("%d sockets were ended, want only the growing socket of the large origin", countAborted(f.all))
	}
}

func TestBurstCostsASmallerOriginNothing(t *testing.T) {
	f := newSocketFixture(t, true)
	steady := f.fill("b", 20)
	f.fill("a", 200)
	f.measure()
	if countAborted(steady) != 0 || countAborted(f.all) == 0 {
		t.Errorf("%d sockets were ended, and %d of the smaller origin; want only the larger origin's", countAborted(f.all), countAborted(steady))
	}
}

func TestSocketsThatAreSparedBeyondTheirShare(t *testing.T) {
	for name, tt := range map[string]struct {
		change    func(*fakeSocket)
		lowMemory bool
		wantEnded bool
	}{
		"a large one":                      {func(*fakeSocket) {}, false, true},
		"one whose transfer has ended":     {func(s *fakeSocket) { s.End() }, true, false},
		"a small one":                      {func(s *fakeSocket) { s.bytes = smallSocketBytes - 1 }, false, false},
		"a small one, while memory is low": {func(s *fakeSocket) { s.bytes = smallSocketBytes - 1 }, true, true},
	} {
		f := newSocketFixture(t, true)
		f.fill("a", 80)
		f.measure()
		f.fill("b", map[bool]int{false: 7, true: 11}[tt.lowMemory])
		s := f.fill("a", 1)[0]
		tt.change(s)
		if f.measure(); s.isAborted != tt.wantEnded {
			t.Errorf("%s: ended: %t, want %t", name, s.isAborted, tt.wantEnded)
		}
	}
}

func TestLargeHitsAreRefusedAfterGrowthHasEnded(t *testing.T) {
	f := newSocketFixture(t, true)
	f.hooks.Lookup = func(*message.Request) (cache.Hit, bool) {
		return cache.Hit{Status: http.StatusOK, Length: smallHitBytes + 1}, true
	}
	isServed := func(host string) bool {
		x := f.beginOver(message.HTTP1, http.MethodGet, host, "/", f.newVisitor())
		x.SocketBuffers = &f.newSocket().SocketBuffers
		return x.Decide() == SendHit
	}
	f.fill("a", 100)
	if f.measure(); !isServed("a.test") {
		t.Error("a hit was refused because its site's other transfers have been ended, want it served")
	}
	f.fill("b", 4)
	if f.measure(); isServed("a.test") || !isServed("b.test") {
		t.Error("want a hit refused only for the site that holds over 32 times what is free")
	}
}

func TestSocketsAreMeasuredOnlyWhileTheyMatter(t *testing.T) {
	f := newSocketFixture(t, true)
	first := f.fill("a", 9)[0]
	if f.measure(); first.measurements != 0 {
		t.Errorf("got %d measurements of sockets that hold a ninth of the headroom, want none", first.measurements)
	}
	more := f.fill("a", 2)
	synctest.Test(t, func(*testing.T) {
		f.measure()
		time.Sleep(10 * pausePerSocket)
		f.CountSockets(f.headroom())
	})
	if first.measurements != 1 || f.RequestBytes() != 11<<20 {
		t.Errorf("got %d measurements and a count of %d bytes, want 1 and 11 MiB", first.measurements, f.RequestBytes())
	}
	more[0].bytes, more[1].bytes = 0, 0
	f.measure()
	if f.measure(); first.measurements != 2 || f.RequestBytes() != 0 {
		t.Errorf("got %d measurements and a count of %d bytes, want 2 and 0", first.measurements, f.RequestBytes())
	}
}

func TestExhaustedNodeDoesNotWaitForItsNextSurvey(t *testing.T) {
	f := newSocketFixture(t, true)
	f.surveys.nextAt = time.Now().Add(time.Hour)
	f.fill("a", 200)
	if freed := f.CountSockets(f.headroom()); freed == 0 {
		t.Error("no socket was ended, so the guard would close random connections")
	}
}

// The guard does not run, as in a burst on a node that lacks CPU.
func TestThoseWhoMoveDataEndABurst(t *testing.T) {
	for includesSockets, want := range map[bool]int{true: 84, false: 200} {
		f := newSocketFixture(t, true)
		f.CountSockets(machine.Headroom{Bytes: memoryForRequests, IncludesSockets: includesSockets})
		for range 200 {
			f.surveys.nextAt = time.Time{}
			f.fill("a", 1)[0].Move(1<<20 + 1)
		}
		if kept := len(f.all) - countAborted(f.all); kept != want {
			t.Errorf("socket buffers count: %t: %d sockets were kept, want %d", includesSockets, kept, want)
		}
	}
}

func TestSocketCountsUntilItIsEmptyOrReused(t *testing.T) {
	f := newSocketFixture(t, true)
	sockets := f.fill("a", 22)
	delivered, waiting, reused := sockets[0], sockets[1], sockets[2]
	for _, s := range sockets[:3] {
		s.End()
	}
	delivered.bytes = 0
	reused.Begin(share.Holder[string]{Client: 1, Group: "b"})
	f.measure()
	f.measure()
	if delivered.measurements != 1 || waiting.measurements != 2 {
		t.Errorf("got %d measurements of an idle socket and %d of a full one, want 1 and 2", delivered.measurements, waiting.measurements)
	}
	ledger := &f.memoryShares.requests
	if a, b := ledger.HeldByGroup(group{origin: "a"}), ledger.HeldByGroup(group{origin: "b"}); a != 20<<20 || b != 1<<20 {
		t.Errorf("the origins hold %d and %d bytes, want 20 MiB and 1 MiB", a, b)
	}
}

func TestRequestEndedForItsSocketIsNotBlamedOnTheClient(t *testing.T) {
	f := newSocketFixture(t, true)
	var reason string
	f.hooks.Observe = func(x *Exchange, _ time.Time, _ time.Duration) { reason = x.RefusalReason }
	s := f.newSocket()
	x := f.beginOver(message.HTTP1, http.MethodGet, "a.test", "/", f.newVisitor())
	f.open = nil
	x.SocketBuffers = &s.SocketBuffers
	x.Decide()
	s.bytes = memoryForRequests
	f.measure()
	x.End()
	if !s.isAborted || reason != share.ErrOverMemoryShare.Error() {
		t.Errorf("aborted: %t, for the reason %q; want an abort for the share", s.isAborted, reason)
	}
}

func socketPair(t *testing.T) (sender, receiver net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	if sender, err = net.Dial("tcp", listener.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sender.Close() })
	if receiver, err = listener.Accept(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { receiver.Close() })
	return sender, receiver
}

// fillSocket writes until the kernel has twice taken nothing.
func fillSocket(c net.Conn) (written int) {
	data := make([]byte, 64<<10)
	for refusals := 0; refusals < 2; {
		_ = NewSendQueue(c).socket.Control(func(fd uintptr) {
			if n, _ := syscall.Write(int(fd), data); n > 0 {
				written, refusals = written+n, 0
			} else {
				refusals++
				_, _ = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, 20)
			}
		})
	}
	return written
}

func TestSendBuffersStaySmallWhileSocketsCount(t *testing.T) {
	f := newSocketFixture(t, true)
	sender, _ := socketPair(t)
	socket := NewSendQueue(sender).socket
	b := f.NewSocket(socket, nil)
	defer b.Close()
	for _, areCounted := range []bool{true, false} {
		f.surveys.areCounted.Store(areCounted)
		b.Begin(share.Holder[string]{Group: "a"})
		if free := NewSendQueue(sender).FreeBytes(); areCounted && free > unsentBytesMax {
			t.Errorf("a limited socket has room for %d bytes, want at most %d", free, unsentBytesMax)
		}
		fillSocket(sender)
		if got := NewSendQueue(nil).memoryOf(socket); (got < smallSocketBytes) != areCounted {
			t.Errorf("sockets count: %t: a full send buffer takes %d bytes, want it small only while they do", areCounted, got)
		}
	}
}

func TestTransferKeepsItsLimitWhenSocketsStopCounting(t *testing.T) {
	f := newSocketFixture(t, true)
	sockets := f.fill("a", 20)
	f.measure()
	for _, s := range sockets {
		s.bytes = unsentBytesMax
	}
	if f.measure(); f.surveys.areCounted.Load() || !sockets[0].limitsUnsent {
		t.Errorf("sockets count: %t; limited: %t; want a limit without a count", f.surveys.areCounted.Load(), sockets[0].limitsUnsent)
	}
}

func TestKernelShowsASocketsUnreadAndUnsentData(t *testing.T) {
	sender, receiver := socketPair(t)
	memoryOf := func(c net.Conn) int { return NewSendQueue(nil).memoryOf(NewSendQueue(c).socket) }

	written := fillSocket(sender)
	unsent, unread := memoryOf(sender), memoryOf(receiver)
	if unread == 0 || unsent+unread < written || unsent+unread > 2*written {
		t.Errorf("%d waiting bytes take %d and %d bytes, want a little more in all", written, unsent, unread)
	}
	if _, err := io.CopyN(io.Discard, receiver, int64(written)); err != nil {
		t.Fatal(err)
	}
	sender.Close()
	if closed, empty := memoryOf(sender), memoryOf(receiver); closed != 0 || empty > socketStepBytes {
		t.Errorf("a closed socket takes %d bytes and an empty one %d, want next to nothing", closed, empty)
	}
}
