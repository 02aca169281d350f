package stream

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/proxyproto"
	"edgecdn/origin/pool"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// echoAfterFIN reads until the client's FIN, and then sends everything back.
func echoAfterFIN(c *net.TCPConn) {
	all, _ := io.ReadAll(c)
	c.Write(all)
}

func (c *tcpClient) closeAndExpect(want []byte) {
	c.t.Helper()
	c.CloseWrite()
	if got, err := io.ReadAll(c); err != nil || !bytes.Equal(got, want) {
		c.t.Fatalf("got %d bytes, %v; want the %d that were sent", len(got), err, len(want))
	}
}

func TestBulkAndHalfClose(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(serveTCP(t, echoAfterFIN))})
	c, data := f.dialTCP(), randomBytes(8<<20)
	c.Write(data)
	waitForCount(t, &f.Stats.Bytes[ToEndpoint], 8<<20)
	eventually(t, "an idle session holds no pipe", func() bool {
		f.pipes.mu.Lock()
		defer f.pipes.mu.Unlock()
		return f.pipes.inUse == 0
	})
	c.closeAndExpect(data)
	waitForCount(t, &f.Stats.Ended[endDone], 1)
	if f.Stats.Spliced.Load() == 0 {
		t.Error("nothing was spliced")
	}
}

func TestCopiesWithoutPipes(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(serveTCP(t, echoAfterFIN))})
	for p := f.pipes.get(); p != nil; p = f.pipes.get() {
		defer f.pipes.put(p, true)
	}
	c, data := f.dialTCP(), randomBytes(1<<20)
	c.Write(data)
	c.closeAndExpect(data)
	if f.Stats.NoPipe.Load() == 0 {
		t.Error("the limit was not counted")
	}
}

func TestUrgentDataDoesNotStall(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(serveTCP(t, echoAfterFIN))})
	c, data := f.dialTCP(), randomBytes(40<<10)
	c.Write(data[:20<<10])
	waitForCount(t, &f.Stats.Bytes[ToEndpoint], 20<<10)
	rawConn(c.TCPConn).Control(func(fd uintptr) { unix.Send(int(fd), []byte{0}, unix.MSG_OOB) })
	c.Write(data[20<<10:])
	c.closeAndExpect(data)
}

// An abandoned download leaves no bytes in a pipe for the next session.
func TestAbandonedDownloads(t *testing.T) {
	data := randomBytes(16 << 20)
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(serveTCP(t, func(c *net.TCPConn) { c.Write(data); echo(c) }))})
	for i := range uint64(10) {
		c, got := f.dialTCP(), make([]byte, 1<<20)
		if _, err := io.ReadFull(c, got); err != nil || !bytes.HasPrefix(data, got) {
			t.Fatalf("download %d differs: %v", i, err)
		}
		reset(c.TCPConn)
		waitForCount(t, &f.Stats.Ended[endError], i+1)
	}
}

func TestResetIsPassedOn(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(serveTCP(t, func(c *net.TCPConn) {
		c.Read(make([]byte, 1))
		io.WriteString(c, "error\n")
		reset(c)
	}))})
	c := f.dialTCP()
	io.WriteString(c, "x")
	c.expect("error").expectReset()
}

func TestDialRetriesAndBreaker(t *testing.T) {
	dead := refusingAddress(t, unix.SOCK_STREAM)
	f := start(t, Config{Listen: anyPort, Endpoints: primaryAndStandby(dead, serveTCP(t, echo)), Breaker: pool.Breaker{Open: time.Hour}})
	for range 10 {
		f.dialTCP().expectEcho()
	}
	waitForCount(t, &f.Stats.EndpointFailures, 5)
	f.reload(Config{Listen: anyPort, Endpoints: endpoints(dead)})
	f.expectRefusedTCP("127.0.0.1", refusedNoEndpoint)
}

func TestPolicies(t *testing.T) {
	cfg := Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a"), startGreetingServer(t, "b"))}
	f := start(t, cfg)
	for range 10 {
		if first := f.dialTCP().line(); f.dialTCP().line() == first {
			t.Fatalf("least-connections gave %s two more sessions than the other", first)
		}
	}
	cfg.Policy = pool.PolicyMaglev
	one, two, seen := start(t, cfg), start(t, cfg), map[string]bool{}
	for i := range 40 {
		from := fmt.Sprint("127.0.1.", i+1)
		name := must(one.tryTCP(from)).line()
		must(two.tryTCP(from)).expect(name)
		seen[name] = true
	}
	if len(seen) != 2 {
		t.Errorf("maglev used only %v", seen)
	}
}

func TestProxyProtocol(t *testing.T) {
	behind := serveTCP(t, func(c *net.TCPConn) {
		h, _ := proxyproto.Read(c)
		fmt.Fprintln(c, h.Client, h.Local)
		echo(c)
	})
	const header = "PROXY TCP4 192.0.2.7 192.0.2.1 8000 25"
	for _, version := range []string{"v1", "v2"} {
		f := start(t, Config{
			Listen: anyPort, Endpoints: endpoints(behind), ProxyProtocol: version,
			ProxyTrust: []string{"127.0.0.2"}, Access: Access{Deny: []string{"192.0.2.66"}},
		})
		send := func(from, text string) *tcpClient {
			c := must(f.tryTCP(from))
			io.WriteString(c, text+"\r\n")
			return c
		}
		send("127.0.0.2", header+"\r\nhello").expect("192.0.2.7:8000 192.0.2.1:25").expect("hello")
		untrusted := send("127.0.0.1", header)
		untrusted.expect(untrusted.LocalAddr().String() + " " + f.TCP[0]).expect(header)
		send("127.0.0.2", "EHLO mail.example.com").expectReset()
		waitForCount(t, &f.Stats.Refused[refusedProxyHeader], 1)
		send("127.0.0.2", strings.Replace(header, ".7", ".66", 1)).expectReset()
		waitForCount(t, &f.Stats.Refused[refusedAccess], 1)
	}
}

func TestLimits(t *testing.T) {
	f := start(t, Config{
		Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a")), Access: Access{Allow: []string{"127.0.0.0/16"}},
		Limits: Limits{Sessions: 3, SessionsPerAddress: 1, SessionsPerPrefix: 2},
	})
	settle := func(open int) {
		s := f.streams["s"]
		eventually(t, "sessions are released", func() bool {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.openSessions == open
		})
	}
	first := f.dialTCP().expect("a")
	f.expectRefusedTCP("127.1.0.1", refusedAccess)
	f.expectRefusedTCP("127.0.0.1", refusedAddress)
	settle(1)
	must(f.tryTCP("127.0.0.2")).expect("a")
	f.expectRefusedTCP("127.0.0.3", refusedPrefix)
	settle(2)
	must(f.tryTCP("127.0.1.1")).expect("a")
	f.expectRefusedTCP("127.0.2.1", refusedSessions)
	first.Close()
	settle(2)
	f.dialTCP().expect("a")
}

func TestIdleAndLifetime(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a")), Lifetime: time.Hour})
	c := f.dialTCP().expect("a")
	f.expire(idleTCP, endIdle)
	c.expectReset()
	c = f.dialTCP().expect("a")
	for minutes := range time.Duration(55) {
		c.expectEcho()
		f.sweep(time.Now().Add(minutes * time.Minute))
	}
	f.expire(time.Hour, endLifetime)
	c.expectReset()
}

func TestOnDown(t *testing.T) {
	var unhealthy atomic.Bool
	cfg := Config{
		Listen: anyPort, Health: pool.Health{Type: "tcp", Send: "ping", Expect: "hex:70 69", Interval: 100 * time.Millisecond, Timeout: testTimeout, Fall: 1},
		Endpoints: primaryAndStandby(serveTCP(t, func(c *net.TCPConn) {
			if !unhealthy.Load() {
				echo(c)
			}
		}), startGreetingServer(t, "standby")),
	}
	f := start(t, cfg)
	c := f.dialTCP()
	c.expectEcho()
	unhealthy.Store(true)
	waitForCount(t, &f.PoolStats.WentDown, 1)
	f.sweep(time.Now())
	c.expectEcho()
	other := f.dialTCP().expect("standby")
	cfg.OnDown = "close"
	f.reload(cfg)
	c.expectReset()
	other.expectEcho()
}

func TestDrain(t *testing.T) {
	a, b := startGreetingServer(t, "a"), startGreetingServer(t, "b")
	cfg := Config{Listen: anyPort, Endpoints: endpoints(a), Idle: 100 * time.Hour}
	for name, change := range map[string]map[string]Config{
		"endpoint": {"s": {Listen: anyPort, Endpoints: endpoints(b), Idle: cfg.Idle}},
		"weight":   {"s": {Listen: anyPort, Endpoints: []pool.Endpoint{{Address: a, Weight: new(0)}}, Idle: cfg.Idle}},
		"listener": {"s": {Names: []string{"a.test"}, Endpoints: endpoints(a), Idle: cfg.Idle}},
		"stream":   nil,
	} {
		t.Run(name, func(t *testing.T) {
			f := start(t, cfg)
			c := f.dialTCP().expect("a")
			must(0, f.Apply(change, nil))
			f.sweep(time.Now().Add(50 * time.Minute))
			c.expectEcho()
			f.reload(cfg) // cancels the drain
			f.sweep(time.Now().Add(2 * time.Hour))
			c.expectEcho()
			must(0, f.Apply(change, nil))
			f.expire(time.Hour, endDrain)
			c.expectReset()
		})
	}
}

func TestRefusedReloadChangesNothing(t *testing.T) {
	a, b := startGreetingServer(t, "a"), startGreetingServer(t, "b")
	cfg := Config{Listen: anyPort, UDP: anyPort, Endpoints: endpoints(a)}
	f, other := start(t, cfg), start(t, cfg)
	for _, taken := range []Config{{Listen: other.TCP}, {Listen: anyPort, UDP: other.UDP}} {
		taken.Endpoints = endpoints(b)
		err := f.Apply(map[string]Config{"s": {Listen: anyPort, Endpoints: endpoints(b)}, "t": taken}, nil)
		if err == nil || !strings.Contains(err.Error(), "another program is using it") || len(f.listeners) != 2 {
			t.Fatalf("got %v and %d listeners", err, len(f.listeners))
		}
		f.dialTCP().expect("a")
	}
}

func TestShutdown(t *testing.T) {
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints(startGreetingServer(t, "a")), ProxyTrust: []string{"127.0.0.2"}, Drain: new(time.Duration)})
	silent, c := must(f.tryTCP("127.0.0.2")), f.dialTCP().expect("a")
	ctx, timeUp := context.WithCancel(t.Context())
	go f.Shutdown(ctx)
	eventually(t, "the stream drains", func() bool { return f.States()[0].Draining })
	f.sweep(time.Now())
	c.expectEcho()
	timeUp()
	c.expectReset()
	silent.expectReset()
}

func TestMostSpecificNameWins(t *testing.T) {
	table := newNameTable(
		map[string]Config{"s": {Names: []string{"*.example.com", "DB.sites.example.com.", "both.test", "*"}}},
		map[string]*stream{"s": {}}, []string{"www.example.com", "*.sites.example.com", "both.test"})
	for name, want := range map[string]bool{
		"a.b.example.com": true, "www.example.com": false, "x.sites.example.com": false,
		"db.sites.example.com": true, "both.test": true, "other.test": true, "": true,
	} {
		if s, pattern := table.match(name); (s != nil) != want {
			t.Errorf("%q matched %q; goes to the stream: %v", name, pattern, !want)
		}
	}
}

func TestTCPEndpointIsResolvedByThePool(t *testing.T) {
	address := serveTCP(t, echo)
	f := start(t, Config{Listen: anyPort, Endpoints: endpoints("localhost" + address[len("127.0.0.1"):])})
	f.dialTCP().expectEcho()
	waitForCount(t, &f.streams["s"].pool.Stats().Resolutions, 1)
}
