package gate

import (
	"errors"
	"io"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
)

// closingFixture is a connection with a full send buffer, on a node whose sockets count.
type closingFixture struct {
	*memoryFixture
	sender, receiver net.Conn
	buffers          share.Socket
	written          int
}

func newClosingFixture(t *testing.T, includesSockets bool) *closingFixture {
	f := &closingFixture{memoryFixture: newMemoryFixture(t, true)}
	f.CountSockets(machine.Headroom{Bytes: memoryForRequests, IncludesSockets: includesSockets})
	f.sender, f.receiver = socketPair(t)
	f.buffers = f.NewSocket(NewSendQueue(f.sender).socket, nil)
	f.buffers.Begin(share.Holder[string]{Group: "a"})
	f.written = fillSocket(f.sender)
	return f
}

// close returns how many closed sockets count afterwards.
func (f *closingFixture) close(conn io.Closer) int64 {
	if err := f.buffers.CloseConn(conn); err != nil {
		f.t.Fatal(err)
	}
	return f.stats.SocketsClosing.Load()
}

func (f *closingFixture) wantAllData() {
	f.t.Helper()
	if n, err := io.Copy(io.Discard, f.receiver); n != int64(f.written) || err != nil {
		f.t.Errorf("got %d bytes and %v, want %d and the end", n, err, f.written)
	}
}

func (f *closingFixture) wantReset() {
	f.t.Helper()
	if _, err := io.Copy(io.Discard, f.receiver); !errors.Is(err, syscall.ECONNRESET) {
		f.t.Errorf("got %v, want a reset", err)
	}
}

func (f *closingFixture) awaitRelease() {
	for end := time.Now().Add(time.Minute); f.stats.SocketsClosing.Load() != 0; <-time.After(time.Millisecond) {
		if time.Now().After(end) {
			f.t.Fatal("the closed socket still counts")
		}
	}
	if listed := len(f.sockets.list()); listed != 0 || f.RequestBytes() != 0 {
		f.t.Errorf("%d sockets and %d bytes remain, want none", listed, f.RequestBytes())
	}
}

func TestClosedSocketCountsUntilItsDataHasArrived(t *testing.T) {
	f := newClosingFixture(t, true)
	f.surveys.areCounted.Store(true)
	if closing := f.close(f.sender); closing != 1 || f.RequestBytes() <= closingBytesMin {
		t.Errorf("%d closed sockets count with %d bytes, want 1 with its buffer", closing, f.RequestBytes())
	}
	if listed := f.sockets.list(); len(listed) != 1 || listed[0].currentHolder().Group.origin != "a" {
		t.Errorf("%d sockets are listed for surveys, want 1 of the origin", len(listed))
	}
	f.wantAllData()
	f.awaitRelease()
}

func TestClosedSocketIsReleasedWhenItsClientLeavesOrSends(t *testing.T) {
	f := newClosingFixture(t, true)
	f.close(f.sender)
	f.receiver.Close()
	f.awaitRelease()

	f = newClosingFixture(t, true)
	f.close(f.sender)
	f.receiver.Write([]byte("late"))
	f.awaitRelease()
	f.wantReset() // as without the duplicate
}

func TestStalledClosedSocketIsLeftToTheKernel(t *testing.T) {
	f := newClosingFixture(t, true)
	synctest.Test(t, func(t *testing.T) {
		f.close(f.sender)
		if time.Sleep(closingPatience - time.Second); f.stats.SocketsClosing.Load() != 1 {
			t.Error("the socket was released early")
		}
		if time.Sleep(time.Hour); f.stats.SocketsClosing.Load() != 0 {
			t.Error("the socket is still kept")
		}
	})
	f.wantAllData()
}

type closerFunc func() error

func (f closerFunc) Close() error { return f() }

func TestResetOfAClosedSocketStaysAReset(t *testing.T) {
	f := newClosingFixture(t, true)
	abortedMeanwhile := closerFunc(func() error { return errors.Join(f.sender.(*net.TCPConn).SetLinger(0), f.sender.Close()) })
	if f.close(abortedMeanwhile) != 0 {
		t.Error("an aborted socket was kept")
	}
	f.wantReset()

	f = newClosingFixture(t, true)
	f.receiver.Write([]byte("unread"))
	NewSendQueue(f.sender).socket.Control(func(fd uintptr) { unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1) })
	if f.close(f.sender) != 0 {
		t.Error("a socket with unread input was kept")
	}
	f.wantReset()
}

func TestClosedSocketIsNotKeptUnlessItsBuffersMatter(t *testing.T) {
	f := newClosingFixture(t, false)
	if f.close(f.sender) != 0 {
		t.Error("a socket was kept although its buffers count against no limit")
	}
	f.wantAllData()

	f = newClosingFixture(t, false)
	f.tcpShares.isScarce.Store(true)
	if f.close(f.sender) != 1 {
		t.Error("no socket was kept although TCP memory is scarce")
	}
	f.wantAllData()
	f.awaitRelease()
}

func TestClosedSocketsLeaveFilesForConnections(t *testing.T) {
	f := newClosingFixture(t, true)
	socket, most := NewSendQueue(f.sender).socket, machine.FilesAt(0).Free/closingFilesDivisor
	last := duplicateSocket(socket, most-1)
	defer last.Close()
	if last == nil || duplicateSocket(socket, most) != nil {
		t.Errorf("want %d duplicates, and no more", most)
	}
}

func TestClosedSocketIsNotListedAgain(t *testing.T) {
	f := newClosingFixture(t, false)
	f.close(f.sender)
	if f.buffers.Begin(share.Holder[string]{Group: "a"}); len(f.sockets.list()) != 0 {
		t.Error("a closed socket is listed, and nothing would remove it")
	}
}
