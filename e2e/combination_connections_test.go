package e2e

// A round of the combination test in which one site takes its share of the connections.

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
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
		r.addGreetingStream()
		crowded := newApplicationSite(r, "crowded")
		crowded.probe(comboResource{path: "/page"})
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{crowded, neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		page := neighbour.findScenarios(r.probeScenarios())[0]
		for _, protocol := range []string{"h1", "h1s"} { // the floods must not reach the origin, which knows no such visitors
			page.await("no hit", func() bool { return page.send(guestC.withProtocol(protocol)).isHit() })
		}
		n := r.nodes[0].node

		for _, flood := range []connectionFlood{
			{"HTTP", func(t *testing.T) error { return idleOverHTTP(t, n, crowded.hostname()) }},
			{"TLS", func(t *testing.T) error { return idleOverTLS(t, n, crowded.hostname()) }},
			{"QUIC", func(t *testing.T) error { return idleOverQUIC(t, n, crowded.hostname()) }},
			{"stream", func(t *testing.T) error { return helloAndIdle(t, n, greetingStreamName) }},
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

// dialForTest returns a connection that lasts until the test ends.
func dialForTest(t *testing.T, address string) (net.Conn, error) {
	c, err := net.DialTimeout("tcp", address, waitTimeout)
	if err == nil {
		t.Cleanup(func() { c.Close() })
	}
	return c, err
}

func idleOverHTTP(t *testing.T, n *node, host string) error {
	c, err := dialForTest(t, n.http)
	if err != nil {
		return err
	}
	return requestPage(c, host)
}

// requestPage sends a connection's first request, and reads no more than the response's header.
func requestPage(c net.Conn, host string) error {
	fmt.Fprintf(c, "GET /page HTTP/1.1\r\nHost: %s\r\n\r\n", host)
	return errorUnlessOK(http.ReadResponse(bufio.NewReader(c), nil))
}

func errorUnlessOK(resp *http.Response, err error) error {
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
	return requestPage(tls.Client(c, floodTLSConfig(serverName, "http/1.1")), serverName)
}

func idleOverQUIC(t *testing.T, n *node, serverName string) error {
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	c, err := quic.DialAddr(ctx, n.https, floodTLSConfig(serverName, "h3"), &quic.Config{HandshakeIdleTimeout: waitTimeout})
	if err != nil {
		return err
	}
	t.Cleanup(func() { c.CloseWithError(0x100, "") })
	req := must(http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+serverName+"/page", nil))
	return errorUnlessOK(new(http3.Transport).NewClientConn(c).RoundTrip(req))
}

// helloAndIdle opens a session of a stream that is routed by name, and reads only the start of what its endpoint sends.
func helloAndIdle(t *testing.T, n *node, serverName string) error {
	err := idleOverTLS(t, n, serverName)
	if _, isFromEndpoint := err.(tls.RecordHeaderError); isFromEndpoint {
		return nil
	}
	return err
}

const greetingStreamName = "greeting.example"

// addGreetingStream gives the node a layer 4 stream. Its endpoint sends a greeting, and keeps the session open.
func (r *comboRound) addGreetingStream() {
	endpoint := must(net.Listen("tcp", freeAddress(r.t)))
	r.t.Cleanup(func() { endpoint.Close() })
	go func() {
		for c, err := endpoint.Accept(); err == nil; c, err = endpoint.Accept() {
			go greet(c)
		}
	}()
	r.nodeSettings[0].add(`streams: {greeting: {listen: [%q], names: [%s], limits: {session_rate_per_prefix: 100000}, endpoints: [{address: %q}]}}`,
		freeAddress(r.t), greetingStreamName, endpoint.Addr())
}

func greet(c net.Conn) {
	defer c.Close()
	io.WriteString(c, "a greeting\n")
	io.Copy(io.Discard, c)
}
