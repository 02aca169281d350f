package stream

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"edgecdn/origin/pool"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const testTimeout = 30 * time.Second

var anyPort = []string{"127.0.0.1:0"}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func eventually(t *testing.T, what string, ok func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !ok(); <-time.After(2 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out: %s", what)
		}
	}
}

func waitForCount(t *testing.T, counter *atomic.Uint64, want uint64) {
	t.Helper()
	eventually(t, "the counter reaches its value", func() bool { return counter.Load() >= want })
	if got := counter.Load(); got != want {
		t.Fatalf("the counter is %d, want %d", got, want)
	}
}

// fixture is a proxy with one stream. It has no background sweep; tests call sweep themselves.
type fixture struct {
	*Proxy
	State
	t *testing.T
}

func start(t *testing.T, cfg Config) *fixture {
	t.Helper()
	f := &fixture{Proxy: New(nil, nil, slog.New(slog.DiscardHandler)), t: t}
	f.udpWorkers = 3
	f.reload(cfg)
	f.State = f.States()[0]
	s := f.streams["s"]
	t.Cleanup(func() {
		f.Close()
		left := [...]int{s.openSessions, len(s.sessionsByAddress), len(s.sessionsByNetwork), len(s.tcpSessions), len(s.quicRoutes.routes), s.pool.State().Active, f.pipes.inUse, f.memory.Promised(s.group)}
		if left != [len(left)]int{} {
			t.Errorf("left after Close: %v", left)
		}
	})
	return f
}

func (f *fixture) reload(cfg Config) {
	f.t.Helper()
	if err := f.Apply(map[string]Config{"s": cfg}, nil); err != nil {
		f.t.Fatal(err)
	}
}

// expire sweeps as if d had passed without traffic, until a session ends with the given reason.
func (f *fixture) expire(d time.Duration, reason endReason) {
	f.t.Helper()
	before := f.Stats.Ended[reason].Load()
	eventually(f.t, "a session ends: "+EndReasonNames[reason], func() bool {
		f.sweep(time.Now())
		f.sweep(time.Now().Add(d))
		return f.Stats.Ended[reason].Load() > before
	})
}

func endpoints(addresses ...string) (list []pool.Endpoint) {
	for _, address := range addresses {
		list = append(list, pool.Endpoint{Address: address})
	}
	return list
}

// primaryAndStandby returns two endpoints; the second has the lower priority.
func primaryAndStandby(first, second string) []pool.Endpoint {
	return []pool.Endpoint{{Address: first}, {Address: second, Priority: 1}}
}

func serveTCP(t *testing.T, handle func(*net.TCPConn)) string {
	ln := must(net.Listen("tcp", anyPort[0]))
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go func() {
				defer c.Close()
				handle(c.(*net.TCPConn))
			}()
		}
	}()
	return ln.Addr().String()
}

// startGreetingServer starts a TCP server that sends name as a line and then echoes. It returns the
// address.
func startGreetingServer(t *testing.T, name string) string {
	return serveTCP(t, func(c *net.TCPConn) {
		io.WriteString(c, name+"\n")
		echo(c)
	})
}

func echo(c *net.TCPConn) { io.Copy(struct{ io.Writer }{c}, struct{ io.Reader }{c}) }

// refusingAddress returns an address that refuses TCP or UDP. It stays bound, so no other socket can
// take it.
func refusingAddress(t *testing.T, kind int) string {
	fd := must(unix.Socket(unix.AF_INET, kind, 0))
	t.Cleanup(func() { unix.Close(fd) })
	must(0, unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}))
	bound := must(unix.Getsockname(fd)).(*unix.SockaddrInet4)
	if kind == unix.SOCK_DGRAM {
		must(0, unix.Connect(fd, bound))
	}
	return netip.AddrPortFrom(netip.AddrFrom4(bound.Addr), uint16(bound.Port)).String()
}

type tcpClient struct {
	*net.TCPConn
	t     *testing.T
	lines *bufio.Reader
}

func (f *fixture) tryTCP(from string) (*tcpClient, error) {
	c, err := (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}).Dial("tcp", f.TCP[0])
	if err != nil {
		return nil, err
	}
	f.t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(testTimeout))
	return &tcpClient{c.(*net.TCPConn), f.t, bufio.NewReader(c)}, nil
}

func (f *fixture) dialTCP() *tcpClient { return must(f.tryTCP("127.0.0.1")) }

// expectRefusedTCP expects a reset, which may arrive before the dial returns.
func (f *fixture) expectRefusedTCP(from string, reason refusal) {
	f.t.Helper()
	before := f.Stats.Refused[reason].Load()
	if c, err := f.tryTCP(from); err == nil {
		c.expectReset()
	}
	waitForCount(f.t, &f.Stats.Refused[reason], before+1)
}

func (c *tcpClient) line() string {
	c.t.Helper()
	line, _, err := c.lines.ReadLine()
	if err != nil {
		c.t.Fatal(err)
	}
	return string(line)
}

func (c *tcpClient) expect(want string) *tcpClient {
	c.t.Helper()
	if got := c.line(); got != want {
		c.t.Fatalf("got %q, want %q", got, want)
	}
	return c
}

func (c *tcpClient) expectEcho() {
	c.t.Helper()
	io.WriteString(c, "ping\n")
	c.expect("ping")
}

func (c *tcpClient) expectReset() {
	c.t.Helper()
	if _, err := io.ReadAll(c.lines); !errors.Is(err, syscall.ECONNRESET) {
		c.t.Fatalf("got %v, want a reset", err)
	}
}
