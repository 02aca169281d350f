package server

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"testing"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/internal/unit"
)

// uplinkServer has an uplink that no test exceeds, and sends a megabyte for each request.
func uplinkServer(t *testing.T, config Config) *edge {
	config.Limits.Bandwidth = 1000 * unit.Gbit
	return start(t, setup{config: config, handler: func(w http.ResponseWriter, _ *http.Request) {
		_, _ = w.Write(make([]byte, 1e6))
	}})
}

// awaitDelivery waits until the average shows more than handshakes. A megabyte within 4 s is enough.
func (e *edge) awaitDelivery() {
	e.t.Helper()
	eventually(e.t, "the response counts toward the uplink", func() bool { return e.Uplink().Delivered > unit.Mbit/4 })
}

func TestUplinkCountsTheClientOfAProxyHeader(t *testing.T) {
	for _, secure := range []bool{false, true} {
		e := uplinkServer(t, Config{ProxyProtocol: ProxyProtocol{Trust: []string{"127.9.0.0/16"}}})
		c := dialFrom(t, "127.9.0.1", map[bool]string{false: e.httpAddr, true: e.httpsAddr}[secure])
		_, _ = io.WriteString(c, proxyV2Client)
		if secure {
			config := e.clientTLSConfig("http/1.1")
			config.ServerName = "127.0.0.1"
			c = tls.Client(c, config)
		}
		_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\n\r\n")
		if _, err := io.CopyN(io.Discard, c, 1e6); err != nil {
			t.Fatal(err)
		}
		c.Close() // usually before the next sample
		e.awaitDelivery()
	}
}

// QUIC has no PROXY header, so the client needs a namespace in which it can have a public address.
func TestUplinkCountsQUIC(t *testing.T) {
	const inside, public = "EDGE_TEST_IN_NAMESPACE", "192.0.2.7"
	if os.Getenv(inside) == "" {
		const prepare = "ip link set lo up && ip address add " + public + " dev lo"
		if out, err := exec.Command("unshare", "-rn", "sh", "-c", prepare).CombinedOutput(); err != nil {
			t.Skipf("SKIPPED: it needs a network namespace: %v %s", err, out)
		}
		test := exec.Command("unshare", "-rn", "sh", "-c", prepare+` && exec "$0" -test.run "^$1$"`, os.Args[0], t.Name())
		test.Env = append(os.Environ(), inside+"=1")
		if out, err := test.CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	e := uplinkServer(t, Config{})
	socket, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.ParseIP(public)})
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	c := e.h3()
	c.Transport.(*http3.Transport).Dial = func(ctx context.Context, to string, tc *tls.Config, qc *quic.Config) (*quic.Conn, error) {
		return quic.Dial(ctx, socket, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(to)), tc, qc)
	}
	c.get(t, "/")
	e.awaitDelivery()
	c.CloseIdleConnections()
}
