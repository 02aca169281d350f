package stream

import (
	"testing"

	"edgecdn/internal/machine"
)

func TestLowMemory(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	f.memory.Measure(machine.Headroom{Bytes: -1})
	for range lowMemorySessions {
		f.dialTCP().expect("a")
	}
	f.expectRefusedTCP("127.0.0.1", refusedResources)
	f.memory.Measure(machine.Headroom{Bytes: 1 << 20})
	f.dialTCP().expect("a")
}

func TestSessionIsPaidForByItsStream(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"))})
	open := f.dialTCP().expect("a")
	open.expectEcho()
	if got := f.memory.Promised("stream s"); got != tcpSessionBytes {
		t.Errorf("%d bytes are promised, want %d", got, tcpSessionBytes)
	}
	open.Close()
	eventually(t, "the promise ends", func() bool { return f.memory.Promised("stream s") == 0 })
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
