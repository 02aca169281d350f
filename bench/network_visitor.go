package main

// network_visitor.go has the HTTP client of the network and visits topics.

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/bench/link"
)

// siteName is the host that visitors request.
const siteName = "www.bench.test"

// Chromium's flow-control windows.
const streamWindow, connectionWindow = 6 << 20, 15 << 20

// visitor requests URLs from one server. Once err is set, send does nothing.
type visitor struct {
	ctx       context.Context
	transport http.RoundTripper
	err       error

	cacheStatus string // Cache-Status of the last response that send received
}

// newVisitor returns a visitor that connects from host to target. Its connections close when ctx ends.
// protocol is the major HTTP version.
func newVisitor(ctx context.Context, host *link.Host, from net.IP, target string, protocol int) *visitor {
	config := newClientTLS()
	if protocol == 3 {
		return &visitor{ctx: ctx, transport: &http3.Transport{
			TLSClientConfig: config, DisableCompression: true,
			QUICConfig: &quic.Config{InitialStreamReceiveWindow: streamWindow, InitialConnectionReceiveWindow: connectionWindow},
			Dial: func(_ context.Context, _ string, c *tls.Config, q *quic.Config) (*quic.Conn, error) {
				server, err := net.ResolveUDPAddr("udp4", target)
				if err != nil {
					return nil, err
				}
				var socket *net.UDPConn
				if err := host.Do(func() error { socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: from}); return err }); err != nil {
					return nil, err
				}
				context.AfterFunc(ctx, func() { socket.Close() })
				return quic.DialEarly(ctx, socket, server, c, q)
			},
		}}
	}
	t := &http.Transport{
		TLSClientConfig: config, DisableCompression: true, ForceAttemptHTTP2: protocol == 2,
		HTTP2: &http.HTTP2Config{MaxReceiveBufferPerStream: streamWindow, MaxReceiveBufferPerConnection: connectionWindow, MaxReadFrameSize: 16 << 10},
		DialContext: func(context.Context, string, string) (c net.Conn, err error) {
			dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: from}}
			if err := host.Do(func() error { c, err = dialer.DialContext(ctx, "tcp4", target); return err }); err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, func() { c.Close() })
			return c, nil
		},
	}
	return &visitor{ctx: ctx, transport: t}
}

// close closes the visitor's idle connections, and tells the server.
func (v *visitor) close() { (&http.Client{Transport: v.transport}).CloseIdleConnections() }

func (v *visitor) open(method, path string, upload []byte, headers []string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(v.ctx, method, "https://"+siteName+path, bytes.NewReader(upload))
	if err != nil {
		return nil, err
	}
	for _, header := range headers {
		name, value, _ := strings.Cut(header, ": ")
		req.Header.Set(name, value)
	}
	resp, err := v.transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode/100 != 2 {
		resp.Body.Close()
		return nil, fmt.Errorf("%s: %s", path, resp.Status)
	}
	return resp, nil
}

// send sends a request and returns the time to the last byte of the response.
func (v *visitor) send(method, path string, upload []byte, headers ...string) time.Duration {
	if v.err != nil {
		return 0
	}
	start := time.Now()
	var resp *http.Response
	if resp, v.err = v.open(method, path, upload, headers); v.err == nil {
		_, v.err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		v.cacheStatus = strings.Join(resp.Header.Values("Cache-Status"), ", ")
	}
	return time.Since(start)
}

func (v *visitor) get(path string, headers ...string) time.Duration {
	return v.send(http.MethodGet, path, nil, headers...)
}

// startDownload starts a background download that pauses after every 100 kB. It returns when the
// response header arrives.
func (v *visitor) startDownload(path string, pause time.Duration, headers ...string) error {
	resp, err := v.open(http.MethodGet, path, nil, headers)
	if err != nil {
		return err
	}
	go func() {
		defer resp.Body.Close()
		for {
			if _, err := io.CopyN(io.Discard, resp.Body, 100_000); err != nil {
				return
			}
			<-time.After(pause)
		}
	}()
	return nil
}
