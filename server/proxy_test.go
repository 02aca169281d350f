package server

import (
	"bytes"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/proxyproto"
	"edgecdn/server/gate"
)

// proxyV2Header builds a version 2 PROXY header from hexadecimal parts.
func proxyV2Header(parts ...string) string {
	b, err := hex.DecodeString(strings.Join(parts, ""))
	if err != nil {
		panic(err)
	}
	return proxyproto.SignatureV2 + string(b)
}

// proxyV2Client is a version 2 header for the client 192.0.2.7:8000, with a trailing TLV.
var proxyV2Client = proxyV2Header("2111", "0010", "c0000207", "7f000001", "1f40", "01bb", "04000161")

// requestWithProxyHeader sends a PROXY header and a request. It returns the response body, or "" if the
// connection was refused.
func requestWithProxyHeader(t *testing.T, e *edge, from, header string, secure bool) string {
	t.Helper()
	e.waitNoConnections() // earlier connections must release their slots
	address := e.httpAddr
	if secure {
		address = e.httpsAddr
	}
	c := dialFrom(t, from, address)
	defer c.Close()
	_, _ = io.WriteString(c, header)
	if secure {
		config := e.clientTLSConfig("http/1.1")
		config.ServerName = "127.0.0.1"
		c = tls.Client(c, config)
	}
	_, _ = io.WriteString(c, "GET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n")
	b, _ := io.ReadAll(c)
	_, body, _ := strings.Cut(string(b), "\r\n\r\n")
	return body
}

func TestProxyProtocol(t *testing.T) {
	e := start(t, setup{
		config: Config{ProxyProtocol: ProxyProtocol{Trust: []string{"127.9.0.0/16"}}, Limits: Limits{ConnectionsPerAddress: 2}},
		handler: func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, r.RemoteAddr, " to ", r.Context().Value(http.LocalAddrContextKey))
		},
	})
	const v1 = "PROXY TCP4 192.0.2.7 127.0.0.1 8000 443\r\n"
	stats := e.Stats().Gate
	for _, secure := range []bool{false, true} {
		for _, header := range []string{v1, proxyV2Client} {
			if got := requestWithProxyHeader(t, e, "127.9.0.1", header, secure); got != "192.0.2.7:8000 to 127.0.0.1:443" {
				t.Errorf("TLS %v, %q: the client is %q", secure, header, got)
			}
		}
		for _, header := range []string{"PROXY UNKNOWN\r\n", proxyV2Header("2000", "0000")} {
			if got := requestWithProxyHeader(t, e, "127.9.0.1", header, secure); !strings.HasPrefix(got, "127.9.0.1:") {
				t.Errorf("TLS %v, a connection of the proxy's own: the client is %q", secure, got)
			}
		}
		if got := requestWithProxyHeader(t, e, "127.0.0.1", "", secure); !strings.HasPrefix(got, "127.0.0.1:") {
			t.Errorf("TLS %v, not by a proxy: the client is %q", secure, got)
		}
		refused, untrusted := stats.ProxyRefused.Load(), stats.ProxyUntrusted.Load()
		for _, header := range []string{"", "PROXY TCP4 nonsense\r\n"} {
			if got := requestWithProxyHeader(t, e, "127.9.0.1", header, secure); got != "" {
				t.Errorf("TLS %v, trusted, with header %q: served %q", secure, header, got)
			}
		}
		for _, header := range []string{v1, proxyV2Client} {
			if got := requestWithProxyHeader(t, e, "127.0.0.1", header, secure); got != "" {
				t.Errorf("TLS %v, not trusted, with header %q: served %q", secure, header, got)
			}
		}
		if r, u := stats.ProxyRefused.Load()-refused, stats.ProxyUntrusted.Load()-untrusted; r != 2 || u != 2 {
			t.Errorf("TLS %v: %d refused, %d untrusted counted", secure, r, u)
		}
	}
	if log := e.log.String(); !strings.Contains(log, "connection refused") || !strings.Contains(log, "server.proxy_protocol.trust") {
		t.Errorf("the log does not say so: %s", log)
	}
	// Connection limits apply to the client's address, not the proxy's.
	e.waitNoConnections()
	for n := range 3 {
		c := dialFrom(t, "127.9.0.1", e.httpAddr)
		_, _ = io.WriteString(c, v1)
		if got := isServed(t, c); got != (n < 2) {
			t.Errorf("connection %d of one client is served: %v", n, got)
		}
	}
	if n := e.refusedCount(gate.TooManyFromAddress); n != 1 {
		t.Errorf("%d refused", n)
	}
	c := dialFrom(t, "127.9.0.1", e.httpAddr)
	_, _ = io.WriteString(c, strings.Replace(v1, "0.2.7", "0.2.8", 1))
	if !isServed(t, c) {
		t.Error("another client behind the same proxy is not served")
	}
}

// A connection that stalls in the PROXY header or the HTTP/2 preface is closed.
func TestIncompletePreambleTimesOut(t *testing.T) {
	e := start(t, setup{config: Config{H2C: true, ProxyProtocol: ProxyProtocol{Trust: []string{"127.9.0.0/16"}}, Limits: Limits{HeaderTimeout: 100 * time.Millisecond}}})
	for from, begin := range map[string]string{"127.9.0.1": "PROXY TCP4", "127.9.0.2": proxyproto.SignatureV2, "127.0.0.1": "PRI * HTTP"} {
		c := dialFrom(t, from, e.httpAddr)
		_, _ = io.WriteString(c, begin)
		if _, err := c.Read(make([]byte, 1)); err == nil || strings.Contains(err.Error(), "timeout") {
			t.Errorf("%q: %v, want it closed", begin, err)
		}
	}
	e.waitNoConnections()
}

func TestHTTP2WithPriorKnowledge(t *testing.T) {
	handler := func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		_, _ = io.WriteString(w, r.Proto+" "+r.URL.Scheme+string(b))
	}
	tr := &http.Transport{Protocols: new(http.Protocols)}
	tr.Protocols.SetUnencryptedHTTP2(true)
	defer tr.CloseIdleConnections()
	for _, on := range []bool{true, false} {
		e := start(t, setup{handler: handler, config: Config{HTTP: []string{"127.0.0.1:0"}, H2C: on}})
		c := &client{baseURL: "http://" + e.httpAddr, Client: plainClient(tr)}
		resp, err := c.Get(c.baseURL)
		if on != (err == nil && resp.ProtoMajor == 2 && resp.StatusCode == 200) {
			t.Errorf("h2c %v: %v, %v", on, resp, err)
		}
		if err == nil {
			_ = resp.Body.Close()
		}
		h1 := e.h1()
		for _, method := range []string{"GET", "POST", "PRINT", "PUT"} { // some share a prefix with the HTTP/2 preface
			resp, body := h1.do(t, h1.request(t, method, "/", strings.NewReader("-content")))
			if resp.ProtoMajor != 1 || body != "HTTP/1.1 -content" {
				t.Errorf("h2c %v, %s: %s, %q", on, method, resp.Status, body)
			}
		}
		// One byte at a time, and pipelined.
		raw := dialFrom(t, "127.0.0.1", e.httpAddr)
		for _, b := range []byte("POST / HTTP/1.1\r\nHost: a.test\r\nContent-Length: 1\r\n\r\nxGET / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n") {
			_, _ = raw.Write([]byte{b})
		}
		if b, err := io.ReadAll(raw); err != nil || bytes.Count(b, []byte("HTTP/1.1 200 OK")) != 2 {
			t.Errorf("h2c %v: %q, %v", on, b, err)
		}
	}
}

func TestProxyProtocolIsValidated(t *testing.T) {
	c := Config{ProxyProtocol: ProxyProtocol{Trust: []string{"unix", "10.0.0.0/8", "10.0.0.1/8", "a.test"}}}
	var got []string
	c.Validate(func(path, _ string) { got = append(got, path) })
	if strings.Join(got, " ") != "proxy_protocol.trust[2] proxy_protocol.trust[3]" {
		t.Error(got)
	}
	var l liveConfig
	if l.trusts(&net.TCPConn{}) {
		t.Error("trusts somebody by default")
	}
}

func TestTCPHealthCheckIsNoFailedHandshake(t *testing.T) {
	for _, test := range []struct {
		trust []string
		send  string
		want  uint64
	}{
		{nil, "", 0},
		{nil, "\x16", 1},
		{[]string{"127.0.0.1"}, "", 0},
		{[]string{"127.0.0.1"}, proxyV2Client, 0},
		{[]string{"127.0.0.1"}, proxyV2Client + "\x16", 1},
		{[]string{"127.9.0.1"}, "", 0},
		{[]string{"127.9.0.1"}, "\x16", 1},
	} {
		e := start(t, setup{config: Config{ProxyProtocol: ProxyProtocol{Trust: test.trust}}})
		c := dialFrom(t, "127.0.0.1", e.httpsAddr)
		_, _ = io.WriteString(c, test.send)
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.ReadAll(c)
		c.Close()
		stats := e.Stats().Gate
		if got := stats.HandshakesFailed.Load() + stats.ProxyRefused.Load(); got != test.want {
			t.Errorf("trust %v, sent %q: counted %d failures, want %d", test.trust, test.send, got, test.want)
		}
	}
}
