package e2e

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"
)

func TestCancelledWatchesKeepTheirConnection(t *testing.T) {
	t.Parallel()
	o := startLastingOrigin(t, true)
	n := lastingConfig{origin: "protocol: h2"}.start(t, o.URL)
	for i, protocol := range []string{"h2", "h3"} {
		c := newClient(t, n, protocol)
		watch := func() *http.Response {
			req := sure(http.NewRequestWithContext(t.Context(), "GET", c.base+"/events", nil))
			req.Header.Set("Accept", "text/event-stream")
			resp, err := c.Transport.RoundTrip(req)
			noError(t, err)
			return resp
		}
		kept := watch()
		for range 800 {
			watch().Body.Close()
		}
		o.publish(t, i)
		(&duplex{Reader: bufio.NewReader(kept.Body), resp: kept}).wantEvents(t, i)
		kept.Body.Close()
	}
}

// readRawHeader returns an HTTP/1.1 header as it was sent.
func readRawHeader(r *bufio.Reader) (header string) {
	for {
		line, err := r.ReadString('\n')
		if header += line; err != nil || line == "\r\n" {
			return header
		}
	}
}

// startSwitchingOrigin accepts the first protocol of any Upgrade, or that in X-Switch. It then
// sends the request's header back, and echoes.
func startSwitchingOrigin(t *testing.T) (url string) {
	ln := sure(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { ln.Close() })
	serve := func(c net.Conn) {
		defer c.Close()
		r := bufio.NewReader(c)
		header := readRawHeader(r)
		_, protocol, offered := strings.Cut(header, "\r\nUpgrade: ")
		if !offered {
			io.WriteString(c, "HTTP/1.1 200 OK\r\nConnection: close\r\nCache-Control: max-age=600\r\nContent-Length: 0\r\n\r\n")
			return
		}
		if _, forced, ok := strings.Cut(header, "\r\nX-Switch: "); ok {
			protocol = forced
		}
		protocol = protocol[:strings.IndexAny(protocol, ",\r")]
		io.WriteString(c, "HTTP/1.1 101 \r\nConnection: Upgrade\r\nUpgrade: "+protocol+"\r\nSec-WebSocket-Accept: x\r\n\r\n"+header)
		io.Copy(c, r)
	}
	go func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			go serve(c)
		}
	}()
	return "http://" + ln.Addr().String()
}

// offerUpgrade sends a request such as "GET /" with the given header lines.
func offerUpgrade(t *testing.T, n *node, request string, lines ...string) (*net.TCPConn, *bufio.Reader) {
	c := sure(net.Dial("tcp", n.http)).(*net.TCPConn)
	t.Cleanup(func() { c.Close() })
	c.SetDeadline(time.Now().Add(patience))
	io.WriteString(c, request+" HTTP/1.1\r\nHost: a.test\r\nConnection: Upgrade\r\n"+strings.Join(lines, "\r\n")+"\r\n\r\n")
	return c, bufio.NewReader(c)
}

func TestWebSocketHeaderSpelling(t *testing.T) {
	t.Parallel()
	n := lastingConfig{}.start(t, startSwitchingOrigin(t))
	_, r := offerUpgrade(t, n, "GET /", "Upgrade: websocket", "Sec-WebSocket-Key: x", "sec-websocket-protocol: x")
	both := readRawHeader(r) + readRawHeader(r)
	for _, name := range []string{"Accept", "Key", "Protocol"} {
		if !strings.Contains(both, "Sec-WebSocket-"+name) {
			t.Errorf("Sec-WebSocket-%s is missing:\n%s", name, both)
		}
	}
}
