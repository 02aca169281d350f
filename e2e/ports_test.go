package e2e

import (
	"fmt"
	"io"
	"net"
	"strconv"
	"sync/atomic"
	"syscall"
	"testing"
)

// Nothing else may take a port before a test listens on it. So the ports are below those of outgoing
// connections, and each test process has its own range.
const (
	portsFrom     = 12000
	portsTo       = 32000
	portsPerRange = 2000
)

var (
	firstPort int // the start of this process's range
	nextPort  atomic.Int64
)

// claimPorts reserves a range by listening on its first port, until claim is closed.
func claimPorts() (first int, claim io.Closer, err error) {
	for first = portsFrom; first < portsTo; first += portsPerRange {
		claim, err = net.Listen("tcp", loopback(first))
		if err == nil {
			return first, claim, nil
		}
	}
	return 0, nil, fmt.Errorf("no range of ports is free; run fewer test processes at once: %w", err)
}

func loopback(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }

// freeAddress returns a loopback address with a port that is free for TCP and UDP.
func freeAddress(t *testing.T) string {
	t.Helper()
	// A process that another test forks meanwhile would hold the sockets open until its exec.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	for range portsPerRange {
		address := loopback(firstPort + int(nextPort.Add(1)%portsPerRange))
		tcp, err := net.Listen("tcp", address)
		if err != nil {
			continue
		}
		udp, err := net.ListenPacket("udp", address)
		tcp.Close()
		if err != nil {
			continue
		}
		udp.Close()
		return address
	}
	t.Fatal("no free port")
	return ""
}

func TestAnotherProcessGetsOtherPorts(t *testing.T) {
	other, claim, err := claimPorts()
	noError(t, err)
	defer claim.Close()
	if other == firstPort {
		t.Errorf("a second claim got this process's range from port %d, want another", other)
	}
}
