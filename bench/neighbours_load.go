package main

// neighbours_load.go has the clients of the neighbours topic: those of the measured site, and those that hold
// requests open.

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	siteRequestInterval = 10 * time.Millisecond
	siteRequestKinds    = 3
	neighbourTimeout    = 2 * time.Second
	neighbourRetryDelay = time.Second
)

// loadSite sends requests at a fixed rate for d, whether or not earlier ones have ended.
func loadSite(ctx context.Context, address string, d time.Duration) (sent, succeeded int) {
	var requests sync.WaitGroup
	var good atomic.Int64
	tick := time.NewTicker(siteRequestInterval)
	defer tick.Stop()
	sent = int(d / siteRequestInterval)
	for i := range sent {
		requests.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, neighbourTimeout)
			defer cancel()
			if requestSite(ctx, address, i) == nil {
				good.Add(1)
			}
		})
		<-tick.C
	}
	requests.Wait()
	return sent, int(good.Load())
}

// requestSite sends a hit, a miss or an upload, depending on n, on a new connection.
func requestSite(ctx context.Context, address string, n int) error {
	method, path, upload := http.MethodGet, "/popular", ""
	switch n % siteRequestKinds {
	case 1:
		path = "/new/" + rand.Text()
	case 2:
		method, path, upload = http.MethodPost, "/comments", "text=hello"
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+address+path, strings.NewReader(upload))
	if err != nil {
		return err
	}
	req.Host = siteName
	resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || string(body) != path) {
		return fmt.Errorf("%s %s: got %s with %.80q", method, path, resp.Status, body)
	}
	return err
}

// neighbourCase describes the requests that stay open beside those of the measured site.
type neighbourCase struct {
	name, host  string
	connections int
	streams     int // requests on each connection; more than one means HTTP/2
	addresses   int // at most 254
	onePage     bool
	posts       bool // each request announces a body, and never sends it
}

// neighbours are the running clients of a neighbourCase.
type neighbours struct {
	neighbourCase
	url     string
	waiting atomic.Int64 // requests that are sent, and have no response
	running sync.WaitGroup
}

// start returns when each request has been sent or has failed once. The clients run until ctx ends.
func (c neighbourCase) start(ctx context.Context, srv *server) *neighbours {
	n := &neighbours{neighbourCase: c, url: "http://" + srv.plainAddr}
	if c.streams > 1 {
		n.url = "https://" + srv.tlsAddr
	}
	var tried sync.WaitGroup
	for i := range c.connections {
		transport := singleConnection(net.IPv4(127, 0, 1, byte(1+i%c.addresses)))
		for range c.streams {
			tried.Add(1)
			n.running.Go(func() { n.keepOpen(ctx, transport, sync.OnceFunc(tried.Done)) })
		}
	}
	tried.Wait()
	return n
}

// watchedConn ends its request when it is closed. Over HTTP/1.1, net/http would wait for the silent body instead.
type watchedConn struct {
	net.Conn
	cancelRequest atomic.Pointer[context.CancelFunc]
}

func (c *watchedConn) Close() error {
	if cancel := c.cancelRequest.Load(); cancel != nil {
		(*cancel)()
	}
	return c.Conn.Close()
}

func singleConnection(from net.IP) *http.Transport {
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: from}, Timeout: neighbourTimeout}
	dial := func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dialer.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{Conn: conn}, nil
	}
	return &http.Transport{
		DialContext: dial, MaxConnsPerHost: 1, ForceAttemptHTTP2: true,
		TLSClientConfig: newClientTLS(), TLSHandshakeTimeout: neighbourTimeout,
	}
}

// keepOpen repeats a request whenever it ends.
func (n *neighbours) keepOpen(ctx context.Context, transport *http.Transport, tried func()) {
	defer transport.CloseIdleConnections()
	for {
		n.send(ctx, transport, tried)
		tried()
		select {
		case <-time.After(neighbourRetryDelay):
		case <-ctx.Done():
			return
		}
	}
}

// send sends one request, calls onSent after its header, and returns when it has ended in any way.
func (n *neighbours) send(ctx context.Context, transport *http.Transport, onSent func()) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	trace := &httptrace.ClientTrace{
		GotConn: func(got httptrace.GotConnInfo) {
			if conn, ok := got.Conn.(*watchedConn); ok {
				conn.cancelRequest.Store(&cancel)
			}
		},
		WroteHeaders: sync.OnceFunc(func() {
			n.waiting.Add(1)
			context.AfterFunc(ctx, func() { n.waiting.Add(-1) })
			onSent()
		}),
	}
	path := "/page"
	if !n.onePage {
		path += "/" + rand.Text()
	}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(ctx, trace), http.MethodGet, n.url+path, nil)
	if err != nil {
		panic(err) // the URL is our own
	}
	req.Host = n.host
	if n.posts {
		silent, _ := io.Pipe()
		context.AfterFunc(ctx, func() { silent.Close() })
		req.Method, req.Body, req.ContentLength = http.MethodPost, silent, 10
	}
	resp, err := transport.RoundTrip(req)
	if err == nil {
		cancel()
		resp.Body.Close()
	}
}
