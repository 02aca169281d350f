package e2e

// A round of the combination test in which one site takes its share of the connections, and then of net.ipv4.tcp_mem.

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/quic-go/quic-go"
)

// connectionFlood is a kind of connection that stays open until the test ends.
type connectionFlood struct {
	name    string
	connect func(*testing.T) error
}

// runConnectionShares floods a node with the idle connections of each protocol in turn.
func runConnectionShares(t *testing.T, program string) {
	const seed, connections = 1, 510 // one node; 30 connections are kept for others
	t.Run("shares of connections", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {connections: %d, handshake_rate_per_prefix: 100000, handshake_rate: 100000, stall_timeout: 1h}}`, connections)
		r.addEndlessStream()
		crowded := newApplicationSite(r, "crowded")
		crowded.probe(comboResource{path: "/page"})
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{crowded, neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		page := neighbour.findScenarios(r.probeScenarios())[0]
		page.await("no hit", func() bool { return page.send(guestC.withProtocol("h1")).isHit() })
		n := r.nodes[0].node

		for _, flood := range []connectionFlood{
			{"HTTP", func(t *testing.T) error { return requestAndIdle(t, n.http, crowded.hostname(), "/page", "") }},
			{"TLS", func(t *testing.T) error { return idleOverTLS(t, n, crowded.hostname()) }},
			{"QUIC", func(t *testing.T) error { return idleOverQUIC(t, n, crowded.hostname()) }},
			{"stream", func(t *testing.T) error { return helloAndIdle(t, n, endlessStreamName) }},
		} {
			t.Run(flood.name, func(t *testing.T) {
				r.floodUntilRefused(t, "connections", connections, flood.connect)
				r.oracle.visitors = newComboVisitors(t, r.nodes) // with new connections
				neighbour.visit(flood.name)
				neighbour.page.purgeBy("URL purge")
				noError(t, r.reloadNodes())
				neighbour.visit(flood.name)
			})
			eventually(t, "the flood has ended", func() bool {
				return metricSum(t, n, "edge_connections")+metricSum(t, n, "edge_stream_sessions") < connections/10
			})
		}
		wantAll(t, edge(t, "status", "--data", n.dataDir), "origin crowded.* holds its whole share of the connections")
		r.checkNodes()
	})
}

// floodUntilRefused calls connect until the node refuses it for a share of the resource.
func (r *comboRound) floodUntilRefused(t *testing.T, resource string, countMax int, connect func(*testing.T) error) {
	before := r.shareRefusals(resource)
	for opened := 0; opened <= countMax; opened++ {
		if err := connect(t); err != nil {
			if r.shareRefusals(resource) == before {
				t.Fatalf("connection %d failed, but not for a share of %s: %v", opened, resource, err)
			}
			return
		}
	}
	t.Fatalf("none of %d connections was refused for a share of %s", countMax, resource)
}

// dialForTest returns a connection that lasts until the test ends. Its small buffer leaves unread data on the node.
func dialForTest(t *testing.T, address string) (net.Conn, error) {
	dialer := net.Dialer{Timeout: waitTimeout, Control: func(_, _ string, socket syscall.RawConn) error {
		return socket.Control(func(fd uintptr) { syscall.SetsockoptInt(int(fd), syscall.SOL_SOCKET, syscall.SO_RCVBUF, 8<<10) })
	}}
	c, err := dialer.Dial("tcp", address)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

// requestAndIdle sends a request with further header lines, and reads no more than the response's header.
func requestAndIdle(t *testing.T, address, host, target, lines string) error {
	c, err := dialForTest(t, address)
	if err != nil {
		return err
	}
	fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: %s\r\n%s\r\n", target, host, lines)
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err == nil && resp.StatusCode != http.StatusOK {
		return fmt.Errorf("got %s", resp.Status)
	}
	return err
}

func floodTLSConfig(serverName, protocol string) *tls.Config {
	return &tls.Config{ServerName: serverName, InsecureSkipVerify: true, NextProtos: []string{protocol}, CurvePreferences: []tls.CurveID{tls.X25519}}
}

func idleOverTLS(t *testing.T, n *node, serverName string) error {
	c, err := dialForTest(t, n.https)
	if err != nil {
		return err
	}
	return tls.Client(c, floodTLSConfig(serverName, "http/1.1")).Handshake()
}

func idleOverQUIC(t *testing.T, n *node, serverName string) error {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, err := quic.DialAddr(ctx, n.https, floodTLSConfig(serverName, "h3"), &quic.Config{HandshakeIdleTimeout: waitTimeout})
	if err == nil {
		t.Cleanup(func() { c.CloseWithError(0x100, "") })
	}
	return err
}

// helloAndIdle opens a session of a stream that is routed by name, and reads only the start of what its endpoint sends.
func helloAndIdle(t *testing.T, n *node, serverName string) error {
	err := idleOverTLS(t, n, serverName)
	if _, isFromEndpoint := err.(tls.RecordHeaderError); isFromEndpoint {
		return nil
	}
	return err
}

const endlessStreamName = "endless.example"

// addEndlessStream gives the node a layer 4 stream. Its endpoint sends a greeting, and endless data if it receives
// endlessRequest. It returns the address of the stream's own listener.
func (r *comboRound) addEndlessStream() (address string) {
	endpoint := must(net.Listen("tcp", freeAddress(r.t)))
	r.t.Cleanup(func() { endpoint.Close() })
	go func() {
		for c, err := endpoint.Accept(); err == nil; c, err = endpoint.Accept() {
			go sendEndlessly(c.(*net.TCPConn))
		}
	}()
	address = freeAddress(r.t)
	r.nodeSettings[0].add(`streams: {endless: {listen: [%q], names: [%s], limits: {session_rate_per_prefix: 100000}, endpoints: [{address: %q}]}}`,
		address, endlessStreamName, endpoint.Addr())
	return address
}

const endlessRequest = "send\n"

func sendEndlessly(c *net.TCPConn) {
	defer c.Close()
	c.SetWriteBuffer(32 << 10) // spares the test machine's socket memory
	_, err := io.WriteString(c, "a greeting\n")
	request := make([]byte, len(endlessRequest))
	if io.ReadFull(c, request); string(request) != endlessRequest {
		io.Copy(io.Discard, c)
		return
	}
	for data := make([]byte, 64<<10); err == nil; {
		_, err = c.Write(data)
	}
}

// stallSession opens a session of the endless stream, and stops reading once data arrives.
func stallSession(t *testing.T, address string) error {
	c, err := dialForTest(t, address)
	if err != nil {
		return err
	}
	io.WriteString(c, endlessRequest)
	_, err = io.ReadFull(c, make([]byte, 100))
	return err
}

// runTCPMemoryShares shows a node a small net.ipv4.tcp_mem, which a site's unread downloads and then a stream fill.
func runTCPMemoryShares(t *testing.T, program string) {
	const seed, limit, transfersMax = 1, 32 << 20, 900
	t.Run("shares of TCP memory", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		n := r.nodes[0].node
		n.showTCPMemory(t, limit)
		r.nodeSettings[0].add(`server: {limits: {stall_timeout: 1h}}`)
		stream := r.addEndlessStream()
		crowded := newApplicationSite(r, "crowded")
		crowded.probe(comboResource{path: "/file", size: growingBodyBytes, header: []string{"Content-Type", "video/mp4"}})
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{crowded, neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		file := neighbour.findScenarios(r.probeScenarios())[0]
		file.await("no hit", func() bool { return file.send(guestC.withProtocol("h1")).isHit() })

		for _, flood := range []connectionFlood{
			{"downloads", func(t *testing.T) error { return requestAndIdle(t, n.http, crowded.hostname(), file.url, "") }},
			{"sessions", func(t *testing.T) error { return stallSession(t, stream) }},
		} {
			t.Run(flood.name, func(t *testing.T) {
				r.floodUntilRefused(t, "tcp_memory", transfersMax, flood.connect)
				neighbour.upload()
				neighbour.visit(flood.name)
			})
			awaitEmptyLedgers(t, n)
		}
		if ended := r.endedTransfers(); ended > 0 {
			t.Errorf("%d transfers were ended, want none", ended)
		}
		r.checkNodes()
	})
}

// showTCPMemory gives the node a mount namespace in which net.ipv4.tcp_mem has this limit. The kernel keeps its own.
func (n *node) showTCPMemory(t *testing.T, limit int) {
	const path = "/proc/sys/net/ipv4/tcp_mem"
	file, pages := filepath.Join(t.TempDir(), "tcp_mem"), limit/os.Getpagesize()
	writeFile(t, file, fmt.Sprintln(pages/2, pages*2/3, pages))
	if exec.Command("unshare", "-m", "mount", "--bind", file, path).Run() != nil {
		t.Skip("SKIPPED: cannot replace tcp_mem in a mount namespace")
	}
	n.mountBeforeStart(t, file, `mount --bind "$0" `+path)
}
