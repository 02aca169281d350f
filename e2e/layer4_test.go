package e2e

// This file has the helpers for the layer 4 tests, and the tests that need no third-party programs.

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quic-go/quic-go"

	"edgecdn/internal/proxyproto"
)

// balancer is a node with layer 4 streams. The streams section must come last in its configuration.
type balancer struct {
	*node
	file, configText string
}

func startBalancer(t *testing.T, format string, args ...any) *balancer {
	t.Helper()
	text := "admin: {listen: '{admin}'}\ndata: {data}\n" + fmt.Sprintf(format, args...)
	n, file := startConfigured(t, text)
	return &balancer{n, file, n.expandPlaceholders(text)}
}

func (m *machine) startBalancer(t *testing.T, format string, args ...any) *balancer {
	t.Helper()
	b := &balancer{node: newNode(t), file: filepath.Join(t.TempDir(), "edge.yaml")}
	b.configText = "admin: {listen: 'off'}\ndata: " + b.dataDir + "\n" + fmt.Sprintf(format, args...)
	writeFile(t, b.file, b.configText)
	b.process = m.start(t, b.program, "serve", "--config", b.file)
	b.awaitOutput(t, `"serving"`)
	return b
}

// reload replaces an extra stream with one that has new listeners, and waits until the node has
// reloaded.
func (b *balancer) reload(i int) error {
	count := func() int { return strings.Count(b.output.String(), "configuration reloaded") }
	before := count()
	text := fmt.Sprintf("%s\n  extra%d: {listen: ['127.0.0.1:0'], udp: ['127.0.0.1:0'], endpoints: [{address: '%s'}]}\n", b.configText, i, b.http)
	err := errors.Join(os.WriteFile(b.file+".new", []byte(text), 0o644), os.Rename(b.file+".new", b.file), b.cmd.Process.Signal(syscall.SIGHUP))
	for deadline := time.Now().Add(waitTimeout); err == nil && count() == before; <-time.After(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			return errors.New("the node does not reload")
		}
	}
	return err
}

// whileReloading repeats step while the node reloads, until it has reloaded 100 times.
func (b *balancer) whileReloading(t *testing.T, step func()) {
	t.Helper()
	var reloads atomic.Int64
	var reloading sync.WaitGroup
	defer reloading.Wait()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	reloading.Go(func() {
		for i := 0; i < 1000 && ctx.Err() == nil && !t.Failed(); i++ {
			if err := b.reload(i); err != nil {
				t.Error(err)
			}
			reloads.Add(1)
		}
	})
	for step(); reloads.Load() < 100 && !t.Failed(); {
		step()
	}
}

// must returns v, or panics if err is not nil. It is for setup steps that are not expected to fail.
func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// serveLines echoes each line, preceded by the prefix that begin returns for the connection.
func serveLines(t *testing.T, ln net.Listener, begin func(net.Conn) (net.Conn, string)) string {
	t.Cleanup(func() { ln.Close() })
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go func() {
				c, prefix := begin(c)
				defer c.Close()
				for lines := bufio.NewScanner(c); lines.Scan(); {
					fmt.Fprintln(c, prefix, lines.Text())
				}
			}()
		}
	}()
	return ln.Addr().String()
}

// pingLine sends a line and returns the prefix of the reply, or the text of the error.
func pingLine(c net.Conn, wait time.Duration) string {
	c.SetDeadline(time.Now().Add(wait))
	io.WriteString(c, "ping\n")
	line, err := bufio.NewReader(c).ReadString('\n')
	if err != nil {
		return err.Error()
	}
	return strings.TrimSuffix(line, " ping\n")
}

func wantReplyFrom(t *testing.T, c net.Conn, want string) {
	t.Helper()
	if got := pingLine(c, waitTimeout); got != want {
		t.Fatalf("got %q, want an answer from %q", got, want)
	}
}

// fragmentedHello splits the ClientHello into TLS records of size bytes. Size 0 leaves it whole.
type fragmentedHello struct {
	net.Conn
	size int
}

func (f *fragmentedHello) Write(p []byte) (int, error) {
	if f.size == 0 {
		return f.Conn.Write(p)
	}
	for body := p[5:]; len(body) > 0; {
		n := min(f.size, len(body))
		f.Conn.Write(append([]byte{p[0], p[1], p[2], byte(n >> 8), byte(n)}, body[:n]...))
		body = body[n:]
	}
	f.size = 0
	return len(p), nil
}

// Sites and streams share the HTTPS port behind a PROXY protocol sender. Sessions survive reloads and a
// drain.
func TestLayer4Names(t *testing.T) {
	t.Parallel()
	own := &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(writeSelfSigned(t, t.TempDir())))}, NextProtos: []string{"acme-tls/1"}}
	startBackend := func(secure bool) string {
		return serveLines(t, must(net.Listen("tcp", "127.0.0.1:0")), func(c net.Conn) (net.Conn, string) {
			h, _ := proxyproto.Read(c)
			if secure {
				c = tls.Server(c, own)
			}
			return c, h.Client.String()
		})
	}
	b := startBalancer(t, `server: {https: ['{https}'], proxy_protocol: {trust: [127.0.0.1]}, limits: {drain_timeout: 5m}}
origins: {files: {directory: %s}}
hosts: [{names: [www.example.test, '*'], origin: files}]
streams:
  passed: {names: ['*.example.test'], endpoints: [{address: '%s'}], proxy_protocol: v1}
  decrypted: {names: [mqtt.example.test], tls: true, alpn: [mqtt], endpoints: [{address: '%s'}], proxy_protocol: v2, log: true}`,
		t.TempDir(), startBackend(true), startBackend(false))
	dial := func(name, protocol string, records int) *tls.Conn {
		raw := must(net.Dial("tcp", b.https))
		raw.SetDeadline(time.Now().Add(waitTimeout))
		io.WriteString(raw, "PROXY TCP4 192.0.2.7 192.0.2.1 8000 443\r\n")
		config := clientTLSConfig(t, b.node)
		config.ServerName, config.NextProtos, config.InsecureSkipVerify = name, []string{protocol}, name == "DB.example.test"
		c := tls.Client(&fragmentedHello{raw, records}, config)
		t.Cleanup(func() { c.Close() })
		if err := c.Handshake(); err != nil || c.ConnectionState().NegotiatedProtocol != protocol {
			t.Fatalf("%s in records of %d: %q, %v", name, records, c.ConnectionState().NegotiatedProtocol, err)
		}
		return c
	}
	var sessions []*tls.Conn
	for _, records := range []int{0, 700, 1} {
		dial("www.example.test", "h2", records).Close()
		sessions = append(sessions, dial("DB.example.test", "acme-tls/1", records), dial("mqtt.example.test", "mqtt", records))
	}
	reused := dial("www.example.test", "http/1.1", 0)
	io.WriteString(reused, "GET / HTTP/1.1\r\nHost: db.example.test\r\nConnection: close\r\n\r\n")
	if got, _ := io.ReadAll(reused); !strings.HasPrefix(string(got), "HTTP/1.1 421") {
		t.Errorf("a stream's name on a site's connection: %s", got)
	}
	reused.Close()
	pingAll := func() {
		for _, c := range sessions {
			wantReplyFrom(t, c, "192.0.2.7:8000")
		}
	}
	b.whileReloading(t, pingAll)
	if shown := edge(t, "streams", "--data", b.dataDir); !strings.Contains(shown, "passed: least-connections, 3 of 10000 sessions open") {
		t.Errorf("edge streams:\n%s", shown)
	}
	b.signal(t, syscall.SIGTERM)
	b.awaitOutput(t, "drain begins")
	pingAll()
	for _, c := range sessions {
		io.WriteString(c, "last") // echoed only after the half-close
		c.CloseWrite()
		if got, err := io.ReadAll(c); err != nil || string(got) != "192.0.2.7:8000 last\n" {
			t.Errorf("after a half close: %q, %v", got, err)
		}
		c.Close()
	}
	if code := b.wait(t); code != 0 {
		t.Errorf("exit code %d", code)
	}
	b.awaitOutput(t, `"client":"192.0.2.7:8000"`)
}

// startNAT relays one client's datagrams. If rebind returns true for a datagram, the NAT first moves to
// a new outside port and closes the old one.
func startNAT(t *testing.T, to string, rebind func(datagram int) bool) string {
	inside := must(net.ListenPacket("udp", "127.0.0.1:0"))
	t.Cleanup(func() { inside.Close() })
	go func() {
		var outside net.Conn
		for i, b := 0, make([]byte, 65536); ; i++ {
			n, client, err := inside.ReadFrom(b)
			if err != nil {
				return
			}
			if i == 0 || rebind(i) {
				next := must(net.Dial("udp", to))
				context.AfterFunc(t.Context(), func() { next.Close() })
				if outside != nil {
					outside.Close()
				}
				outside = next
				go func() {
					b := make([]byte, 65536)
					for n, err := next.Read(b); err == nil; n, err = next.Read(b) {
						inside.WriteTo(b[:n], client)
					}
				}()
			}
			outside.Write(b[:n])
		}
	}()
	return inside.LocalAddr().String()
}

func TestLayer4QUICRebinding(t *testing.T) {
	t.Parallel()
	config := &tls.Config{Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(writeSelfSigned(t, t.TempDir())))}, NextProtos: []string{"echo"}, InsecureSkipVerify: true}
	slow := &quic.Config{HandshakeIdleTimeout: waitTimeout}
	server := func() net.Addr {
		ln := must(quic.ListenAddr("127.0.0.1:0", config, slow))
		t.Cleanup(func() { ln.Close() })
		go func() {
			if c, err := ln.Accept(t.Context()); err == nil {
				if s, err := c.AcceptStream(t.Context()); err == nil {
					io.Copy(s, s)
				}
			}
		}()
		return ln.Addr()
	}
	front := freeAddress(t)
	b := startBalancer(t, "streams:\n  quic: {udp: ['%s'], quic: true, policy: round-robin, endpoints: [{address: '%s'}, {address: '%s'}]}", front, server(), server())
	c := must(quic.DialAddr(t.Context(), startNAT(t, front, func(i int) bool { return i == 100 }), config, slow))
	defer c.CloseWithError(0, "")
	s := must(c.OpenStream())
	b.whileReloading(t, func() {
		for range 200 {
			s.Write([]byte{1})
			if _, err := io.ReadFull(s, make([]byte, 1)); err != nil {
				t.Fatal(err)
			}
		}
	})
	if got := metric(t, b.node, `edge_stream_quic_rebindings_total{stream="quic"}`); got != 1 {
		t.Errorf("%v rebindings, want 1", got)
	}
}

// An endpoint is unplugged from the network, so edge can detect the failure only by timeouts.
func TestLayer4EndpointUnplugged(t *testing.T) {
	full(t)
	t.Parallel()
	lan := newLAN(t)
	front, primary, standby := lan.addMachine(t, "10.0.0.1/8"), lan.addMachine(t, "10.0.0.2/8"), lan.addMachine(t, "10.0.0.3/8")
	for name, m := range map[string]*machine{"primary": primary, "standby": standby} {
		m.inNamespace(t, func() {
			serveLines(t, must(net.Listen("tcp", ":7")), func(c net.Conn) (net.Conn, string) { return c, name })
			c := must(net.ListenPacket("udp", ":7"))
			t.Cleanup(func() { c.Close() })
			go func() {
				b := make([]byte, 100)
				for n, from, err := c.ReadFrom(b); err == nil; n, from, err = c.ReadFrom(b) {
					c.WriteTo(fmt.Appendf(nil, "%s %s", name, b[:n]), from)
				}
			}()
		})
	}
	front.startBalancer(t, `streams:
  probed: {listen: [':7'], udp: [':7'], %[1]s, on_down: close, health: {type: udp, send: ping, expect: ping, interval: 100ms, fall: 2}}
  plain: {listen: [':8'], %[1]s, dial_timeout: 5s}`, "endpoints: [{address: '10.0.0.2:7'}, {address: '10.0.0.3:7', priority: 1}]")
	dial := func(network, port, want string) net.Conn {
		c := must(standby.dial(t.Context(), network, "10.0.0.1:"+port))
		t.Cleanup(func() { c.Close() })
		wantReplyFrom(t, c, want)
		return c
	}
	closed, moved, kept := dial("tcp", "7", "primary"), dial("udp", "7", "primary"), dial("tcp", "8", "primary")
	primary.unplug(t)
	dial("tcp", "8", "standby")
	if _, err := closed.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("with on_down: close: %v, want a reset", err)
	}
	eventually(t, "the UDP session moves", func() bool { return pingLine(moved, time.Second) == "standby" })
	primary.plug(t)
	wantReplyFrom(t, kept, "primary")
}
