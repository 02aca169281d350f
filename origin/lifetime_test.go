package origin

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/cmd/origin/script"
	"edgecdn/origin/pool"
)

func TestConnectionExpiresBeforeTheOriginClosesIt(t *testing.T) {
	const ms = time.Millisecond
	for _, test := range []struct {
		header        string
		reading, idle time.Duration // before and after the end of the body
		reused        bool
	}{
		{"timeout=5, max=100", 0, 3999 * ms, true},
		{"timeout=5, max=100", 0, 4000 * ms, false},
		{`max=9, Timeout = "5"`, 0, 4000 * ms, false},
		{"max=9\r\nKeep-Alive: timeout=5", 0, 4000 * ms, false},
		{"timeout=5", 3000 * ms, 1000 * ms, false},
		{"timeout=1", 0, 499 * ms, true},
		{"timeout=1", 0, 500 * ms, false},
		{"timeout=0", 0, 0, false},
		{"timeout=-1", 0, 7999 * ms, true},
		{"timeout=99999999999999999999", 0, 7999 * ms, true},
		{"timeout=60", 0, 8001 * ms, false}, // idle_timeout applies between two sweeps too
	} {
		synctest.Test(t, func(t *testing.T) {
			cfg, stats, dials := Config{IdleTimeout: 8 * time.Second}.WithDefaults(), new(Stats), 0
			response := "HTTP/1.1 200 OK\r\nContent-Length: 2\r\nKeep-Alive: " + test.header + "\r\n\r\nok"
			c := newH1Client(&cfg, &url.URL{}, stats, func(context.Context, *h1ConnRequest) (*h1Conn, error) {
				dials++
				ours, theirs := net.Pipe()
				go func() {
					for request := make([]byte, 1024); ; io.WriteString(theirs, response) {
						if _, err := theirs.Read(request); err != nil {
							return
						}
					}
				}()
				return newH1Conn(ours, "", stats), nil
			})
			defer c.retire()
			for range 2 {
				resp, _, err := c.useConnection(message{OriginRequest: originRequest(&http.Request{Method: "POST"}, "/", nil), host: "a.test"})
				if err != nil {
					t.Fatal(err)
				}
				sleep(test.reading)
				io.Copy(io.Discard, resp.Body)
				resp.Body.Close()
				sleep(test.idle)
			}
			want(t, fmt.Sprintf("reused in %+v", test), dials == 1, test.reused)
		})
	}
}

func TestConnectionIsNotReusedAfterItsAddressLeftDNS(t *testing.T) {
	forEachProtocol(t, func(t *testing.T, _ *script.Script, cfg Config) {
		address := "localhost" + cfg.URL[strings.LastIndexByte(cfg.URL, ':'):]
		cfg.Pool.Endpoints, cfg.Connections = []pool.Endpoint{{Address: address}}, 2
		if cfg.CA != "" {
			cfg.Connections = 1 // a download on the old HTTP/2 connection must not prevent a new one
		}
		f := newFixture(t, cfg)
		first := f.echo("/_origin/echo").Remote
		want(t, "lookups by the pool", (*f.upstreams.Load())["o"].pool.Stats().Resolutions.Load(), 1)
		watch := (*f.upstreams.Load())["o"].endpoints.get(address).dialer.dns
		resolveTo := func(answers ...string) {
			for _, answer := range answers {
				watch.mu.Lock()
				watch.timer.Stop()
				watch.lookup = func(context.Context, bool) ([]netip.Addr, error) {
					a, err := netip.ParseAddr(answer)
					return []netip.Addr{a}, err
				}
				watch.mu.Unlock()
				watch.check()
			}
		}
		const moved = "127.0.0.3"
		resolveTo(moved, moved, "::ffff:127.0.0.1", moved, "failure", "failure", "failure")
		want(t, "connection after rotating answers and failures", f.echo("/_origin/echo").Remote, first)

		download, err := f.do("GET", "/_origin/respond?size=8000000", nil)
		if err != nil {
			t.Fatal(err)
		}
		resolveTo(moved, moved)
		second := f.echo("/_origin/echo").Remote
		want(t, "old connection is used after the move", second == first, false)
		n, err := io.Copy(io.Discard, download.Body)
		want(t, "download in flight", fmt.Sprint(n, err), "8000000 <nil>")
		download.Body.Close()
		eventually(t, "the old connection is closed", func() bool {
			want(t, "connection after the download", f.echo("/_origin/echo").Remote, second)
			return f.stats().ConnectionsOpen.Load() == 1
		})
	})
}

func TestIdleHTTP2ConnectionClosesAfterItsAddressLeftDNS(t *testing.T) {
	_, cfg := scriptedOrigin(t, "h2")
	address := "localhost" + cfg.URL[strings.LastIndexByte(cfg.URL, ':'):]
	cfg.Pool.Endpoints = []pool.Endpoint{{Address: address}}
	f := newFixture(t, cfg)
	first := f.echo("/_origin/echo").Remote
	watch := f.upstreamOf("o").endpoints.get(address).dialer.dns
	watch.mu.Lock()
	for c := range watch.conns {
		c.dnsMisses.Store(dnsMissesMax)
	}
	watch.mu.Unlock()
	eventually(t, "the old connection is closed", func() bool {
		want(t, "old connection is used after the move", f.echo("/_origin/echo").Remote == first, false)
		return f.stats().ConnectionsOpen.Load() == 1
	})
}

type loopbackConn struct{ net.Conn }

func (loopbackConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)} }

func TestNameIsResolvedOnlyWhileItHasConnections(t *testing.T) {
	p := new(pool.Pool)
	want(t, "watch of an IP address", newDNSWatch(p.Name("[::1]:80")), nil)
	synctest.Test(t, func(t *testing.T) {
		w, lookups := newDNSWatch(p.Name("app.test:80")), make(chan bool, 1000)
		w.lookup = func(_ context.Context, strict bool) ([]netip.Addr, error) {
			lookups <- strict
			return []netip.Addr{netip.MustParseAddr("127.0.0.3")}, nil
		}
		for round := range 2 {
			c := &countingConn{Conn: loopbackConn{}}
			w.add(c)
			sleep(31 * time.Second)
			want(t, "outdated after 31 s", hasLeftDNS(c), true)
			w.remove(c)
			sleep(time.Hour)
			want(t, "lookups", len(lookups), 3*(round+1))
		}
		want(t, "the lookup is strict", <-lookups, true)
	})
}

func (loopbackConn) Read(b []byte) (int, error) { return len(b), nil }

func TestBusyConnectionKeepsItsAddressKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, worked := newDNSWatch(new(pool.Pool).Name("app.test:80")), make(chan netip.Addr, 1000)
		w.lookup = func(context.Context, bool) ([]netip.Addr, error) { return nil, io.EOF }
		w.worked = func(a netip.Addr) { worked <- a }
		c := &countingConn{Conn: loopbackConn{}, stats: new(Stats)}
		w.add(c)
		defer w.remove(c)
		c.Read(make([]byte, 1))
		sleep(time.Hour)
		if len(worked) != 1 {
			t.Fatalf("%d reports, want 1: an idle connection proves nothing", len(worked))
		}
		want(t, "address", <-worked, netip.MustParseAddr("127.0.0.2"))
	})
}
