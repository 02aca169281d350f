package server

import (
	"errors"
	"log/slog"
	"net"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/listen"
)

func setCores(t *testing.T, cores int) {
	previous := runtime.GOMAXPROCS(cores)
	t.Cleanup(func() { runtime.GOMAXPROCS(previous) })
}

func listenOnUDP(t *testing.T, address string) *net.UDPConn {
	t.Helper()
	c, err := net.ListenPacket("udp", address)
	if err != nil && strings.HasPrefix(address, "[") {
		t.Skipf("no IPv6: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	_ = c.SetReadDeadline(time.Now().Add(testTimeout))
	return c.(*net.UDPConn)
}

func TestPacketsReachTheSocketOfTheirConnectionID(t *testing.T) {
	for _, tt := range []struct {
		server, client string
		cores, sockets int
	}{{"127.0.0.1:0", "127.0.0.1:0", 3, 1}, {"127.0.0.1:0", "127.0.0.1:0", 6, 3}, {":0", "127.0.0.1:0", 64, 16}, {"[::1]:0", "[::1]:0", 16, 8}} {
		t.Run(tt.server, func(t *testing.T) {
			setCores(t, tt.cores)
			first, client := listenOnUDP(t, tt.server), listenOnUDP(t, tt.client)
			group := (&Server{log: slog.Default()}).openQUICGroup(listen.Key{}, first)
			if len(group) != tt.sockets {
				t.Fatalf("%d sockets for %d cores, want %d", len(group), tt.cores, tt.sockets)
			}
			if second, err := net.ListenPacket("udp", first.LocalAddr().String()); err == nil {
				second.Close()
				t.Error("the port was bound again, want an error")
			}
			from := client.LocalAddr().(*net.UDPAddr)
			to := &net.UDPAddr{IP: from.IP, Port: first.LocalAddr().(*net.UDPAddr).Port}
			buffer := make([]byte, 100)
			for i, udp := range group {
				socket, err := newQUICSocket(groupMember{UDPConn: udp, index: i}, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer socket.Close()
				_ = socket.SetReadDeadline(time.Now().Add(testTimeout))
				id, _ := socket.GenerateConnectionID()
				for _, packet := range [][]byte{
					append([]byte{0x40}, id.Bytes()...),
					append([]byte{0xe0, 0, 0, 0, 1, connectionIDBytes}, id.Bytes()...),
					{0xc0, 0, 0, 0, 1, 8, 0, 0, 0, byte(i + len(group)), 5, 6, 7, 8},
				} {
					_, _ = client.WriteTo(packet, to)
					if n, err := udp.Read(buffer); err != nil || string(buffer[:n]) != string(packet) {
						t.Fatalf("socket %d read %x with error %v, want %x", i, buffer[:n], err, packet)
					}
				}
				sent := socket.trySend([]byte("reply"), nil, from)
				if n, err := client.Read(buffer); !sent || string(buffer[:n]) != "reply" {
					t.Fatalf("the client read %q with error %v, want a reply that was sent without the lock", buffer[:n], err)
				}
			}
		})
	}
}

// The kernel would let a second server join the group, and take a share of its clients.
func TestPortOfAnotherGroupIsRefused(t *testing.T) {
	setCores(t, 16)
	taken := occupyUDPPort(t).(*net.UDPConn)
	for _, udp := range (&Server{log: slog.Default()}).openQUICGroup(listen.Key{}, taken) {
		defer udp.Close()
	}
	if !sharesPort(taken) {
		t.Fatal("the first socket does not share its port, want a group")
	}
	s, err := newServer(t, setup{config: Config{HTTPS: []string{taken.LocalAddr().String()}}})
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Listen(); !errors.Is(err, unix.EADDRINUSE) {
		t.Errorf("Listen returned %v, want %v", err, unix.EADDRINUSE)
	}
}

func TestOneSocketServesIfTheGroupFails(t *testing.T) {
	setCores(t, 16)
	first := listenOnUDP(t, "127.0.0.1:0")
	// This makes the kernel refuse the steering program.
	if err := controlUDP(first, func(fd int) error { return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_LOCK_FILTER, 1) }); err != nil {
		t.Fatal(err)
	}
	for _, when := range []string{"start", "restart"} {
		var log strings.Builder
		group := (&Server{log: slog.New(slog.NewTextHandler(&log, nil))}).openQUICGroup(listen.Key{}, first)
		if len(group) != 1 || !strings.Contains(log.String(), "uses one socket") || strings.Contains(log.String(), "stop and start") {
			t.Fatalf("%s: %d sockets and the log %q, want one and the kernel's error", when, len(group), &log)
		}
	}
	for range 20 {
		_, _ = listenOnUDP(t, "127.0.0.1:0").WriteTo([]byte("packet"), first.LocalAddr())
		if _, err := first.Read(make([]byte, 10)); err != nil {
			t.Fatalf("%v, want every client's packet", err)
		}
	}
}

func TestSmallInheritedGroupIsReported(t *testing.T) {
	for cores, wantWarning := range map[int]bool{2: false, 16: true} {
		t.Run(strconv.Itoa(cores), func(t *testing.T) {
			setCores(t, cores)
			first := listenOnUDP(t, "127.0.0.1:0")
			if err := controlUDP(first, sharePort); err != nil {
				t.Fatal(err)
			}
			var log strings.Builder
			group := (&Server{log: slog.New(slog.NewJSONHandler(&log, nil))}).openQUICGroup(listen.Key{}, first)
			if len(group) != 1 || strings.Contains(log.String(), "stop and start") != wantWarning {
				t.Errorf("%d sockets and the log %q, want one socket and warning=%t", len(group), &log, wantWarning)
			}
			if want := `"address":"` + first.LocalAddr().String() + `"`; wantWarning && !strings.Contains(log.String(), want) {
				t.Errorf("the log is %s, want %s in it", &log, want)
			}
		})
	}
}

func TestSocketsOfAGroupShareTokensButNotResetKeys(t *testing.T) {
	setCores(t, 16)
	e := start(t, setup{})
	tokenKeys, resetKeys := map[[32]byte]bool{}, map[[32]byte]bool{}
	for _, engine := range e.engines {
		if q, ok := engine.(*quicEngine); ok {
			tokenKeys[*q.transport.TokenGeneratorKey], resetKeys[*q.transport.StatelessResetKey] = true, true
			e.h3().get(t, "/")
		}
	}
	if len(tokenKeys) != 1 || tokenKeys[[32]byte{}] || len(resetKeys) != 8 {
		t.Errorf("%d token keys and %d reset keys, want one random key and 8", len(tokenKeys), len(resetKeys))
	}
}
