package origin

// h1_detect.go finds out whether a TLS endpoint has only HTTP/2, before any request of a client is sent to it.
//
// The handshake usually says so. But Tomcat and many small servers select nothing if they are offered only HTTP/1.1,
// and so do Go, Node.js and HAProxy if they have only HTTP/2. A second handshake then offers both versions. Only an
// endpoint that selects HTTP/2 there gets a probe, because otherwise there is nothing to choose.

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"
)

// answerWaitMax limits the wait for an answer to the probe.
const answerWaitMax = 10 * time.Second

var (
	// errNoALPN means that a handshake has selected no version, so that detectH1 must run.
	errNoALPN = errors.New("the origin has selected no HTTP version")
	// errNoAnswer decides nothing. The requests that have waited for that probe use the version that the endpoint
	// has selected, and the next request probes again.
	errNoAnswer = errors.New("the origin has not answered over HTTP/1.1")
)

// dialH1TLS offers only HTTP/1.1, because a server that is offered both versions selects HTTP/2. If the request may
// use HTTP/2 instead, the error can be errNotH1 or errNoALPN.
func (e *endpoint) dialH1TLS(ctx context.Context, u *h1ConnRequest) (*tls.Conn, error) {
	c, err := e.dialer.dialPatiently(ctx, u, protocolH1)
	switch {
	case !u.mayUseH2:
		return c, err
	case isTLSAlert(err) && strings.HasSuffix(err.Error(), "no application protocol"):
		return nil, errNotH1
	case err != nil || c.ConnectionState().NegotiatedProtocol != "" || e.speaksH1.Load():
		return c, err
	}
	_ = c.Close() // it may hold the only worker, which the next handshake needs
	return nil, errNoALPN
}

// detectH1 returns nil if the endpoint has HTTP/1.1. Requests that wait together share one result. It takes m
// by value, because a pointer would move the caller's message to the heap in every request.
func (e *endpoint) detectH1(m message) error {
	cfg := &e.dialer.upstream.cfg
	limit := cfg.DialTimeout + cfg.HeaderTimeout
	if cfg.Timeout > 0 {
		limit = min(limit, cfg.Timeout)
	}
	began := time.Now()
	return e.detectProtocol(m.Context(), limit, &e.speaksH1, func(ctx context.Context) error {
		if !e.probedAt.Before(began) {
			return e.probeErr
		}
		err := e.findH1(ctx, &m)
		if ctx.Err() != nil { // the next request takes over
			return ctx.Err()
		}
		if err == nil {
			e.speaksH1.Store(true)
		}
		e.probedAt = time.Now()
		e.probeErr = err
		return err
	})
}

func (e *endpoint) findH1(ctx context.Context, m *message) error {
	up := e.dialer.upstream
	c, err := e.dialForDetection(ctx, m, protocolH2, protocolH1)
	if err != nil {
		return err
	}
	if c.ConnectionState().NegotiatedProtocol != protocolH2 {
		e.h1.pool.add(newH1Conn(c, m.serverName, up.stats))
		return nil
	}
	_ = c.Close() // it has carried no request
	deadline := time.Now().Add(min(e.answerWait, up.cfg.HeaderTimeout))
	for time.Now().Before(deadline) {
		if err := e.probeH1(ctx, m, deadline); err != errNoAnswer {
			return err
		}
	}
	up.log.Warn("origin: no answer over HTTP/1.1; if the endpoint has only HTTP/2, set protocol: h2",
		"endpoint", e.dialer.address)
	return errNoAnswer
}

func (e *endpoint) dialForDetection(ctx context.Context, m *message, protocols ...string) (*tls.Conn, error) {
	deadline := time.Now().Add(e.dialer.upstream.cfg.DialTimeout)
	u := &h1ConnRequest{client: &m.client, serverName: m.serverName, failover: m.failover, deadline: deadline}
	return e.dialer.dialPatiently(ctx, u, protocols...)
}

// probeH1 sends a request that any visitor could send. It returns nil if the answer is in HTTP/1.1.
func (e *endpoint) probeH1(ctx context.Context, m *message, deadline time.Time) error {
	const version = "HTTP/1.1 " // Node.js 20 refuses with HTTP/1.0
	c, err := e.dialForDetection(ctx, m, protocolH1)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }() // it carries no request of a client
	_ = c.SetDeadline(deadline)      // any failure shows up in the read
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })()
	sent := time.Now()
	_, _ = fmt.Fprintf(c, "OPTIONS %s/ HTTP/1.1\r\nHost: %s\r\nUser-Agent: edge\r\nConnection: close\r\n\r\n",
		e.h1.basePath, m.host)
	start, err := io.ReadAll(io.LimitReader(c, int64(len(version))))
	// A late close is no refusal: after a pause, Tomcat closes a connection as idle without reading from it.
	isLate := time.Since(sent) > e.answerWait/10
	switch {
	case string(start) == version:
		return nil
	case strings.HasPrefix(version, string(start)) && (isTimeout(err) || isLate):
		return errNoAnswer
	}
	return errNotH1
}
