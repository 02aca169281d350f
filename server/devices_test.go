package server

// devices_test.go checks that small devices get their files: they read slowly through a small buffer, need
// small TLS records, and take long for a handshake.

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os/exec"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/request/message"
	"edgecdn/request/relay"
	"edgecdn/server/gate"
	"edgecdn/server/wiretest"
)

// deviceSegmentBytes is the size of a device's TCP segments, and of its reads.
const deviceSegmentBytes = 1000

// deviceConn reads one segment in each interval, until hurry is closed.
type deviceConn struct {
	net.Conn
	interval time.Duration
	hurry    <-chan struct{}
}

func (c deviceConn) Read(p []byte) (int, error) {
	select {
	case <-c.hurry:
		return c.Conn.Read(p)
	case <-time.After(c.interval):
		return c.Conn.Read(p[:min(len(p), deviceSegmentBytes)])
	}
}

// dialDevice connects with a receive buffer of a few segments.
func dialDevice(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{Control: func(_, _ string, socket syscall.RawConn) error {
		var optionErr error
		err := socket.Control(func(fd uintptr) {
			optionErr = errors.Join(
				unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, 3*deviceSegmentBytes),
				unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, deviceSegmentBytes))
		})
		return errors.Join(err, optionErr)
	}}
	return dialer.DialContext(ctx, "tcp", address)
}

// downloadAsDevice reads 10 segments in each stall timeout, which is less than an HTTP/2 frame. After four
// timeouts it reads the rest at full speed.
func (c *client) downloadAsDevice(path, want string, stall time.Duration) error {
	slowPhase, cancel := context.WithTimeout(context.Background(), 4*stall)
	defer cancel()
	transport := c.Transport.(*http.Transport)
	defer transport.CloseIdleConnections()
	transport.DialContext = func(ctx context.Context, _, address string) (net.Conn, error) {
		nc, err := dialDevice(ctx, address)
		return deviceConn{Conn: nc, interval: stall / 10, hurry: slowPhase.Done()}, err
	}
	request, err := http.NewRequest("GET", c.baseURL+path, nil)
	if err != nil {
		return err
	}
	body, err := c.fetch(request)
	if err != nil {
		return fmt.Errorf("%s, want the whole file: %w", path, err)
	}
	if body != want {
		return fmt.Errorf("%s over %s: got %d bytes, want the file of %d", path, c.name, len(body), len(want))
	}
	return nil
}

func TestSteadySlowDownloadsAreNotCut(t *testing.T) {
	t.Parallel()
	file := strings.Repeat("firmware", 64<<10)
	wiretest.RetryIfPaused(t, time.Second, func(stall time.Duration) error {
		c := realCache(t, func(r *http.Request) (*http.Response, error) {
			if r.RequestURI == "/stored" {
				return originResponse(200, file, "Cache-Control", "max-age=3600"), nil
			}
			return originResponse(200, file, "Cache-Control", "private"), nil
		})
		e := start(t, setup{config: stallConfig(stall), handler: c.ServeHTTP, lookup: c.Lookup})
		e.h1().get(t, "/stored")
		e.h2().get(t, "/stored")
		results := make(chan error)
		downloads := 0
		for _, path := range []string{"/stored", "/passed"} {
			for _, device := range []*client{e.h1(), e.h1TLS(), e.h2()} {
				downloads++
				go func() { results <- device.downloadAsDevice(path, file, stall) }()
			}
		}
		var err error
		for range downloads {
			err = errors.Join(err, <-results)
		}
		return err
	})
}

// Without the kernel's timeout, a vanished client would keep its event stream for a quarter of an hour.
func TestOnlyLongLivedExchangesHaveTheKernelsTimeout(t *testing.T) {
	const stall = 42 * time.Second
	e := start(t, setup{config: stallConfig(stall), handler: func(w http.ResponseWriter, r *http.Request) {
		x := message.FromContext(r.Context()).Server.(*gate.Exchange)
		if r.URL.Path == "/events" {
			x.BeginLasting(relay.Events)
		}
		socket, _ := gate.UnderlyingTCP(x.NetConn).SyscallConn()
		_ = socket.Control(func(fd uintptr) {
			milliseconds, _ := unix.GetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT)
			fmt.Fprint(w, time.Duration(milliseconds)*time.Millisecond)
		})
	}})
	for _, c := range []*client{e.h1(), e.h1TLS(), e.h2()} {
		_, download := c.get(t, "/file")
		_, events := c.get(t, "/events")
		if download != "0s" || events != stall.String() {
			t.Errorf("%s: a download has %s and an event stream %s, want 0s and %v", c.name, download, events, stall)
		}
	}
}

// recordRelay forwards one TLS connection to address. longest is the longest record from the server so far.
func recordRelay(t *testing.T, address string) (relayAddress string, longest *atomic.Int64) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	server := dialFrom(t, "127.0.0.1", address)
	longest = new(atomic.Int64)
	go func() {
		client, err := ln.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		go func() { _, _ = io.Copy(server, client) }()
		records := io.TeeReader(server, client)
		var header [5]byte
		for {
			if _, err := io.ReadFull(records, header[:]); err != nil {
				return
			}
			length := int64(binary.BigEndian.Uint16(header[3:]))
			longest.Store(max(longest.Load(), length))
			_, _ = io.CopyN(io.Discard, records, length) // after an error, the next read fails too
		}
	}()
	return ln.Addr().String(), longest
}

// crypto/tls cannot send max_fragment_length, so the client is OpenSSL.
func TestDevicesGetSmallRecords(t *testing.T) {
	if _, err := exec.LookPath("openssl"); err != nil {
		t.Skip("SKIPPED: it needs openssl")
	}
	const (
		size           = 60_000 // within the initial window of HTTP/2
		handshakeBytes = 2000   // more than any record of the handshake
		getHTTP1       = "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n"
		settings       = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
		headers        = "\x00\x00\x0b\x01\x05\x00\x00\x00\x01\x82\x87\x84\x01\x06a.test"
		getHTTP2       = h2Preface + settings + headers
	)
	config := Config{Limits: Limits{ConnectionRequests: 1}} // so that an HTTP/2 connection ends too
	e := start(t, setup{config: config, handler: func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, strings.Repeat("~", size))
	}})
	for _, test := range []struct {
		options, request string
		small            bool
	}{
		{"-tls1_2 -maxfraglen 512", getHTTP1, true},
		{"-tls1_3 -maxfraglen 4096", getHTTP1, true},
		{"-tls1_3 -maxfraglen 512 -alpn h2", getHTTP2, true},
		{"-tls1_3", getHTTP1, false},
	} {
		t.Run(test.options, func(t *testing.T) {
			t.Parallel()
			address, longest := recordRelay(t, e.httpsAddr)
			ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
			defer cancel()
			arguments := strings.Fields("s_client -quiet -connect " + address + " " + test.options)
			openssl := exec.CommandContext(ctx, "openssl", arguments...)
			openssl.Stdin = strings.NewReader(test.request)
			response, err := openssl.Output()
			if got := bytes.Count(response, []byte("~")); got < size {
				t.Fatalf("got %d bytes of the body, want %d: %v", got, size, err)
			}
			if small := longest.Load() < handshakeBytes; small != test.small {
				t.Errorf("the longest record has %d bytes, want small records: %v", longest.Load(), test.small)
			}
		})
	}
}

func TestSmallRecordsFitTheSmallestLimitAndShareAWrite(t *testing.T) {
	certificate, _ := wiretest.Certificate(t)
	dialed, accepted := acceptOne(t)
	counter := &writeCounter{Conn: accepted}
	below := &conn{Conn: counter, smallRecords: true}
	server := tls.Server(below, &tls.Config{Certificates: []tls.Certificate{certificate}})
	device := tls.Client(dialed, &tls.Config{InsecureSkipVerify: true})
	go func() { _ = device.Handshake() }() // the server reports a failure
	if err := server.Handshake(); err != nil {
		t.Fatal(err)
	}
	counter.writes = 0
	body := make([]byte, 3000)
	if n, err := below.limitRecords(server).Write(body); n != len(body) || err != nil || counter.writes != 1 {
		t.Fatalf("wrote %d bytes in %d calls, want %d in one: %v", n, counter.writes, len(body), err)
	}
	for left := len(body); left > 0; {
		n, err := device.Read(body) // returns one record
		if err != nil || n > 512 {
			t.Fatalf("a record of %d bytes, want at most 512: %v", n, err)
		}
		left -= n
	}
}

func TestHeaderTimeoutLimitsTheHandshake(t *testing.T) {
	certificate, _ := wiretest.Certificate(t)
	for _, test := range []struct {
		headerTimeout, pause time.Duration
		completes            bool
	}{
		{0, 9 * time.Second, true},
		{0, 11 * time.Second, false},
		{time.Minute, 59 * time.Second, true},
		{time.Minute, 61 * time.Second, false},
	} {
		e := start(t, setup{config: Config{Limits: Limits{HeaderTimeout: test.headerTimeout}}})
		serverConfig := &tls.Config{Certificates: []tls.Certificate{certificate}}
		engine := e.newTCPEngine(&gate.Listener{Gate: e.gate}, "https[0]", nil, serverConfig)
		synctest.Test(t, func(t *testing.T) {
			device, accepted := wiretest.Pair()
			done := make(chan error)
			go func() {
				checkSlowly := func(tls.ConnectionState) error {
					time.Sleep(test.pause)
					return nil
				}
				config := &tls.Config{InsecureSkipVerify: true, VerifyConnection: checkSlowly}
				done <- tls.Client(device, config).Handshake()
			}()
			secure, _ := engine.handshake(&conn{Conn: accepted}, nil)
			if completed := secure != nil; completed != test.completes {
				t.Errorf("%+v: the handshake completed: %v", test, completed)
			}
			_ = accepted.Close()
			<-done
		})
	}
}
