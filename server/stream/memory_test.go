package stream

import (
	"maps"
	"net/netip"
	"testing"

	"edgecdn/internal/share"
)

func TestLowMemory(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	f.SetLowMemory(true)
	for range lowMemorySessions {
		f.dialTCP().expect("a")
	}
	f.expectRefusedTCP("127.0.0.1", refusedResources)
	f.SetLowMemory(false)
	f.dialTCP().expect("a")
}

func TestSessionCountsTowardItsClientAndStream(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	open := f.dialTCP().expect("a")
	holder := share.Holder[string]{Client: share.ClientHash(netip.MustParseAddr("127.0.0.1")), Group: "stream s"}
	if got, want := f.counts.Held(), map[share.Holder[string]]int{holder: tcpSessionBytes}; !maps.Equal(got, want) {
		t.Errorf("got the counts %v, want %v", got, want)
	}
	sockets := f.counts.Sockets()
	if len(sockets) != 2 || *sockets[0].Holder.Load() != holder || *sockets[1].Holder.Load() != holder {
		t.Fatalf("got %d sockets, want both connections counted toward %v", len(sockets), holder)
	}

	f.counts.IsFull.Store(true)
	f.expectRefusedTCP("127.0.0.1", refusedResources)
	open.expectEcho()
	eventually(t, "both directions are reported", func() bool { return sockets[0].Moved.Load() == int64(len("a\nping\nping\n")) })
	open.Close()
	eventually(t, "the counts end", func() bool { return sockets[0].IsClosed.Load() && sockets[1].IsClosed.Load() })
}

func TestSessionThatOutgrowsAShareIsReset(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	other := f.dialTCP().expect("a")
	for side := range 2 {
		c := f.dialTCP().expect("a")
		sockets := f.counts.Sockets()
		sockets[len(sockets)-1-side].Abort()
		c.expectReset()
		waitForCount(t, &f.Stats.Ended[endMemory], uint64(side+1))
	}
	other.expectEcho()
}

func TestStreamLeavesFilesForOthers(t *testing.T) {
	s := &stream{proxy: new(Proxy), openSessions: 800}
	if !s.fitsFiles(1) || s.fitsFiles(0) {
		t.Error("want a node's only stream refused only in the reserve")
	}
	s.proxy.hasNeighbours.Store(true)
	if !s.fitsFiles(101) || s.fitsFiles(100) {
		t.Error("want 800 sessions refused from 100 free file descriptors down")
	}
	if s.openSessions = 0; !s.fitsFiles(1) || s.fitsFiles(0) {
		t.Error("want a stream without sessions refused only in the reserve")
	}
}
