package h1

import (
	"net"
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

// A reader that finds nothing and stays busy has not waited, so it must still go through the scheduler.
func TestRawReaderWithoutWaiting(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	tcp, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer tcp.Close()
	pipe, _ := net.Pipe()
	const reads = 3
	for c, want := range map[net.Conn]uint8{tcp: reads, pipe: 0} {
		r := RawReader{NoWait: true}
		for range reads {
			if n, err := r.Read(c, make([]byte, 1)); n != 0 || err != ErrWouldWait {
				t.Errorf("%T: got %d bytes and %v, want ErrWouldWait", c, n, err)
			}
		}
		if r.reader.readsSinceWait != want {
			t.Errorf("%T: counted %d reads, want %d", c, r.reader.readsSinceWait, want)
		}
	}
}
