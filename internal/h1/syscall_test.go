package h1

import (
	"testing"

	"golang.org/x/sys/unix"
)

// A pipe shows which call was used: recvfrom(2) fails on it, and the ordinary read(2) works.
func TestFairReaderUsesTheSchedulerOnlyWhileDataKeepsArriving(t *testing.T) {
	var pipe [2]int
	if err := unix.Pipe2(pipe[:], unix.O_NONBLOCK); err != nil {
		t.Fatal(err)
	}
	sockets, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range append(pipe[:], sockets[:]...) {
		defer unix.Close(fd)
	}
	const reads = 600 // more than the counter holds
	unix.Write(pipe[1], make([]byte, reads))
	for waitEvery, want := range map[int]int{reads: reads / ordinaryReadInterval, 3: 0} {
		var r FairReader
		ordinary := 0
		for i := range reads {
			if i%waitEvery == 0 {
				if _, err := r.Read(sockets[0], make([]byte, 1)); err != unix.EAGAIN {
					t.Fatalf("an empty socket: %v", err)
				}
			}
			if n, _ := r.Read(pipe[0], make([]byte, 1)); n == 1 {
				ordinary++
			}
		}
		if ordinary != want {
			t.Errorf("with a wait every %d reads: %d ordinary reads, want %d", waitEvery, ordinary, want)
		}
	}
}
