package e2e

// netns_test.go simulates machines with their own addresses, as network namespaces on one switch.
// Programs that are started on a machine, and sockets that are opened in inNamespace, use that
// machine's network.
//
//	lan := newLAN(t)
//	a, b := lan.machine(t, "10.1.0.1/8", "2001:db8:1::1/32"), lan.machine(t, "10.2.0.1/8")
//	a.start(t, program, args...)       starts a program on a
//	a.inNamespace(t, func() { ... })   runs a function on a
//	a.dial(ctx, "tcp", "10.2.0.1:80")  can be used as http.Transport.DialContext
//	b.unplug(t); b.plug(t)             disconnects and reconnects b
//
// This requires root. Without it, the test is skipped with a message.

import (
	"context"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// nextNamespace numbers the namespaces and veth devices that this process creates.
var nextNamespace atomic.Int64

// localNet is a virtual switch: a Linux bridge in its own namespace.
type localNet struct{ name string }

// machine is a network namespace that is connected to a localNet.
type machine struct {
	lan        *localNet
	name, veth string
}

// newLAN creates a switch with no machines.
func newLAN(t *testing.T) *localNet {
	t.Helper()
	requireProgram(t, "ip")
	n := &localNet{newNamespace(t)}
	ip(t, "-n", n.name, "link", "add", "switch", "type", "bridge", "stp_state", "0", "forward_delay", "0")
	ip(t, "-n", n.name, "link", "set", "switch", "up")
	return n
}

// newNamespace creates a network namespace that is deleted when the test ends. It skips the test if
// that is not possible.
func newNamespace(t *testing.T) string {
	t.Helper()
	name := fmt.Sprintf("edge-%d-%d", os.Getpid(), nextNamespace.Add(1))
	if out, err := exec.Command("ip", "netns", "add", name).CombinedOutput(); err != nil {
		t.Skipf("SKIPPED: no network namespaces here (root makes them): %s", strings.TrimSpace(string(out)))
	}
	t.Cleanup(func() { ip(t, "netns", "del", name) })
	ip(t, "-n", name, "link", "set", "lo", "up")
	return name
}

func ip(t *testing.T, args ...string) {
	t.Helper()
	if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
		t.Fatalf("ip %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// addMachine adds a machine with the given addresses in CIDR notation, such as 10.1.0.1/8.
func (n *localNet) addMachine(t *testing.T, addresses ...string) *machine {
	t.Helper()
	m := &machine{lan: n, name: newNamespace(t), veth: fmt.Sprintf("m%d", nextNamespace.Add(1))}
	ip(t, "-n", n.name, "link", "add", m.veth, "type", "veth", "peer", "name", "eth0", "netns", m.name)
	ip(t, "-n", n.name, "link", "set", m.veth, "master", "switch", "up")
	ip(t, "-n", m.name, "link", "set", "eth0", "up")
	for _, address := range addresses {
		m.addAddress(t, address)
	}
	return m
}

// addAddress adds an address to the machine.
func (m *machine) addAddress(t *testing.T, address string) {
	t.Helper()
	args := []string{"-n", m.name, "address", "add", address, "dev", "eth0"}
	if strings.Contains(address, ":") {
		args = append(args, "nodad") // skip duplicate address detection, so it is usable at once
	}
	ip(t, args...)
}

// unplug silently disconnects the machine: its addresses and connections remain, but all frames are
// dropped.
func (m *machine) unplug(t *testing.T) {
	t.Helper()
	ip(t, "-n", m.lan.name, "link", "set", m.veth, "nomaster")
}

// plug undoes unplug.
func (m *machine) plug(t *testing.T) {
	t.Helper()
	ip(t, "-n", m.lan.name, "link", "set", m.veth, "master", "switch")
}

// start starts a program in the machine's network namespace.
func (m *machine) start(t *testing.T, program string, args ...string) *process {
	t.Helper()
	return start(t, "ip", append([]string{"netns", "exec", m.name, program}, args...)...)
}

// inNamespace runs f in the machine's network namespace. Sockets that f opens stay in that namespace.
// Goroutines that f starts do not run in it.
func (m *machine) inNamespace(t *testing.T, f func()) {
	t.Helper()
	if err := m.enter(f); err != nil {
		t.Fatal(err)
	}
}

func (m *machine) enter(f func()) error {
	there, err := os.Open(filepath.Join("/run/netns", m.name))
	if err != nil {
		return err
	}
	defer there.Close()
	runtime.LockOSThread()
	here, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer here.Close()
	if err := unix.Setns(int(there.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	f()
	// The thread must return to its original namespace and stay alive. If it exited, the programs that
	// it started would be killed, because they have Pdeathsig set.
	if err := unix.Setns(int(here.Fd()), unix.CLONE_NEWNET); err != nil {
		return err // the thread stays locked, so no other goroutine runs on it
	}
	runtime.UnlockOSThread()
	return nil
}

// dial connects from the machine.
func (m *machine) dial(ctx context.Context, network, address string) (c net.Conn, err error) {
	if failed := m.enter(func() { c, err = new(net.Dialer).DialContext(ctx, network, address) }); failed != nil {
		return nil, failed
	}
	return c, err
}

// Machines reach each other only while they are plugged in.
func TestLAN(t *testing.T) {
	lan := newLAN(t)
	a, b := lan.addMachine(t, "10.1.0.1/8", "2001:db8:1::1/32"), lan.addMachine(t, "10.2.0.1/8", "2001:db8:2::1/32")
	for _, address := range []string{"10.1.0.1:7", "[2001:db8:1::1]:7"} {
		var ln net.Listener
		a.inNamespace(t, func() {
			var err error
			if ln, err = net.Listen("tcp", address); err != nil {
				t.Error(err)
			}
		})
		if t.Failed() {
			return
		}
		defer ln.Close()
		reached := func(d time.Duration) bool {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			c, err := b.dial(ctx, "tcp", address)
			if err == nil {
				_ = c.Close()
			}
			return err == nil
		}
		if !reached(waitTimeout) {
			t.Errorf("%s is not reached", address)
		}
		b.unplug(t)
		if reached(200 * time.Millisecond) {
			t.Errorf("%s is reached without a cable", address)
		}
		b.plug(t)
		if !reached(waitTimeout) {
			t.Errorf("%s is not reached again", address)
		}
	}
}
