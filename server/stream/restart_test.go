package stream

import (
	"io"
	"net"
	"net/netip"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/origin/pool"
)

// restartableAddress returns an address that refuses TCP unless something listens on it. It stays bound, so that the
// system gives its port to nobody else.
func restartableAddress(t *testing.T) string {
	fd := must(unix.Socket(unix.AF_INET, unix.SOCK_STREAM, 0))
	t.Cleanup(func() { unix.Close(fd) })
	must(0, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1))
	must(0, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound := must(unix.Getsockname(fd)).(*unix.SockaddrInet4)
	return netip.AddrPortFrom(netip.AddrFrom4(bound.Addr), uint16(bound.Port)).String()
}

// greetAt sends name as a line to each client, until the listener is closed.
func greetAt(t *testing.T, address, name string) net.Listener {
	ln := must(net.Listen("tcp", address))
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			io.WriteString(c, name+"\n")
			c.Close()
		}
	}()
	return ln
}

func TestRollingRestartLosesNoSession(t *testing.T) {
	a, b := restartableAddress(t), restartableAddress(t)
	cfg := Config{Listen: anyPort, Endpoints: endpoints(a, b), Policy: pool.PolicyRoundRobin}
	cfg.Breaker.Open = time.Hour // stands for the pause that a long restart builds up
	f := start(t, cfg)
	stateOfA := func() pool.EndpointState { return f.States()[0].Pool.Endpoints[0] }

	second := greetAt(t, b, "b")
	for range 20 {
		f.dialTCP().expect("b")
	}
	if got := stateOfA().Breaker; got != "open" {
		t.Fatalf("the breaker of the stopped endpoint is %s, want open", got)
	}
	cfg.Breaker.Open = 10 * time.Millisecond
	f.reload(cfg)
	greetAt(t, a, "a")
	eventually(t, "breaker.open has passed", func() bool { return time.Since(stateOfA().FailedAt) > cfg.Breaker.Open })
	f.dialTCP().expect("b")

	second.Close()
	for range 20 {
		f.dialTCP().expect("a")
	}
}
