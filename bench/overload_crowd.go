package main

// overload_crowd.go sends new visitors to a page, whatever happens to earlier ones. Each has a connection of its own.

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"
	"golang.org/x/sync/errgroup"

	"edgecdn/bench/link"
)

const (
	crowdPage, crowdPart           = "/30kB", "/110kB"
	crowdPageBytes, crowdPartBytes = 30e3, 110e3
	crowdParts                     = 20
	parseTime                      = 50 * time.Millisecond // between the page and its parts
	patience                       = 10 * time.Second
	reloadsMax                     = 2
	// tcpDelay is how long a browser waits for QUIC before it also tries TCP.
	tcpDelay = 300 * time.Millisecond
)

// A dialer connects from an address of host to the far host. The connection lasts until ctx ends.
type dialer func(ctx context.Context, host *link.Host, from net.IP) (http.RoundTripper, error)

type crowd struct {
	host  *link.Host
	dial  dialer
	parts int // of a page; 0 means crowdParts

	mu       sync.Mutex
	began    time.Time
	attempts []attempt
}

type attempt struct {
	at, took time.Duration // at is relative to the crowd's beginning
	err      error
}

type phase struct {
	perSecond float64
	length    time.Duration
}

// capacity returns the visits per second while some visitors repeat theirs for d.
func (c *crowd) capacity(ctx context.Context, visitors int, d time.Duration) (float64, error) {
	c.began = time.Now()
	var all sync.WaitGroup
	for n := range visitors {
		all.Go(func() {
			for time.Since(c.began) < d && ctx.Err() == nil {
				c.attempt(ctx, n)
			}
		})
	}
	all.Wait()
	served := countServed(c.attempts, 0, d, patience)
	if served == 0 {
		return 0, fmt.Errorf("no visit succeeds: %v", c.attempts[:min(len(c.attempts), 1)])
	}
	return float64(served) / time.Since(c.began).Seconds(), nil
}

// arrive lets visitors arrive at random times. It returns their attempts, and the longest delay of a start.
func (c *crowd) arrive(ctx context.Context, phases ...phase) (attempts []attempt, lag time.Duration) {
	c.began = time.Now()
	random := rand.New(rand.NewPCG(1, 1))
	var all sync.WaitGroup
	var start time.Duration
	n := 0
	for _, p := range phases {
		gap := func() time.Duration { return time.Duration(random.ExpFloat64() / p.perSecond * float64(time.Second)) }
		for at := start + gap(); at < start+p.length && ctx.Err() == nil; at += gap() {
			<-time.After(at - time.Since(c.began))
			lag = max(lag, time.Since(c.began)-at)
			n++
			number := n
			all.Go(func() { c.visitAndReload(ctx, number) })
		}
		start += p.length
	}
	all.Wait()
	return c.attempts, lag
}

// visitAndReload repeats half of the failed attempts of visitor n, after 1 to 2 s.
func (c *crowd) visitAndReload(ctx context.Context, n int) {
	random := rand.New(rand.NewPCG(2, uint64(n)))
	for reloads := 0; c.attempt(ctx, n) != nil && reloads < reloadsMax && random.IntN(2) == 0; reloads++ {
		<-time.After(time.Second + time.Duration(random.Int64N(int64(time.Second))))
	}
}

// attempt records a visit of visitor n.
func (c *crowd) attempt(ctx context.Context, n int) error {
	began := time.Now()
	err := c.visit(ctx, link.VisitorAddress(n))
	c.mu.Lock()
	defer c.mu.Unlock()
	c.attempts = append(c.attempts, attempt{began.Sub(c.began), time.Since(began), err})
	return err
}

// countServed counts the attempts that began between from and until, and succeeded within the given time.
func countServed(attempts []attempt, from, until, within time.Duration) (n int) {
	for _, a := range attempts {
		if a.at >= from && a.at < until && a.err == nil && a.took <= within {
			n++
		}
	}
	return n
}

// visit fetches the page and then all its parts, over a new connection.
func (c *crowd) visit(ctx context.Context, from net.IP) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	conn, err := c.dial(ctx, c.host, from)
	if err != nil {
		return err
	}
	v := &visitor{ctx: ctx, transport: conn}
	get := func(path string) error {
		resp, err := v.open(http.MethodGet, path, nil, nil)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, err = io.Copy(io.Discard, resp.Body)
		return err
	}
	if err := get(crowdPage); err != nil {
		return err
	}
	<-time.After(parseTime)
	var parts errgroup.Group
	for i := range cmp.Or(c.parts, crowdParts) {
		parts.Go(func() error { return get(fmt.Sprint(crowdPart, "?", i)) })
	}
	return parts.Wait()
}

// crowdTLS offers only X25519, so that all servers do the same work.
func crowdTLS(protocol string) *tls.Config {
	return &tls.Config{InsecureSkipVerify: true, ServerName: siteName, NextProtos: []string{protocol}, CurvePreferences: []tls.CurveID{tls.X25519}}
}

func dialHTTP2(ctx context.Context, host *link.Host, from net.IP) (http.RoundTripper, error) {
	transport := newVisitor(ctx, host, from, link.FarAddress+":443", 2).transport.(*http.Transport)
	transport.TLSClientConfig = crowdTLS("h2")
	return transport.NewClientConn(ctx, "https", siteName+":443")
}

func dialHTTP3(ctx context.Context, host *link.Host, from net.IP) (http.RoundTripper, error) {
	var socket *net.UDPConn
	err := host.Do(func() (err error) {
		socket, err = net.ListenUDP("udp4", &net.UDPAddr{IP: from})
		return err
	})
	if err != nil {
		return nil, err
	}
	server := &net.UDPAddr{IP: net.ParseIP(link.FarAddress), Port: 443}
	config := &quic.Config{HandshakeIdleTimeout: patience, InitialStreamReceiveWindow: streamWindow, InitialConnectionReceiveWindow: connectionWindow}
	conn, err := quic.Dial(ctx, socket, server, crowdTLS(http3.NextProtoH3), config)
	if err != nil {
		return nil, errors.Join(err, socket.Close())
	}
	context.AfterFunc(ctx, func() {
		conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
		socket.Close()
	})
	return (&http3.Transport{DisableCompression: true}).NewClientConn(conn), nil
}

// dialWithFallback also tries HTTP/2 once HTTP/3 has failed or taken tcpDelay, and returns the first connection.
func dialWithFallback(ctx context.Context, host *link.Host, from net.IP) (http.RoundTripper, error) {
	type dialResult struct {
		conn http.RoundTripper
		err  error
	}
	results := make(chan dialResult, 2)
	try := func(dial dialer) {
		conn, err := dial(ctx, host, from)
		results <- dialResult{conn, err}
	}
	go try(dialHTTP3)
	pending := 2
	select {
	case got := <-results:
		if got.err == nil {
			return got.conn, nil
		}
		pending--
	case <-time.After(tcpDelay):
	}
	go try(dialHTTP2)
	got := <-results
	if got.err != nil && pending == 2 {
		got = <-results
	}
	return got.conn, got.err
}
