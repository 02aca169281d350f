package origin

// endpoint.go chooses the HTTP version for one endpoint. Over TLS it is negotiated, unless it is
// configured. The first connection detects the version, and is then used for requests.

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"edgecdn/request/relay"
)

// Values of Config.Protocol.
const (
	protocolH1 = "http/1.1"
	protocolH2 = "h2"
)

// endpoint holds the connections to one address. It enforces the timeout of each phase of a request,
// and leaves retries to its caller.
type endpoint struct {
	dialer        *dialer
	h1            *h1Client
	h2            *h2Client
	grpcClient    *h2Client // uses separate connections, which are pinged less often
	tryH2C        bool      // try h2c for gRPC, although fixedProtocol is HTTP/1.1
	fixedProtocol string    // follows from the configuration; "" if negotiated by ALPN

	speaksH1, speaksH2    atomic.Bool
	probeLock             chan struct{} // capacity 1; held while a request probes the protocol
	h2cRefusedAt          time.Time     // guarded by probeLock
	probeWaiters          atomic.Int64
	supportsBothProtocols atomic.Bool    // the endpoint supports HTTP/1.1 as well as HTTP/2
	h1RefusedAt           time.Time      // guarded by probeLock
	spareH2Conn           chan spareConn // capacity 1; a probe's connection that negotiated h2 and is still unused

	h1Names      nameTable[time.Time] // when a handshake last selected HTTP/1.1
	provenFaulty atomic.Bool          // see call.isExcused
}

// spareConn is a connection on which no HTTP/2 preface has been sent. Servers close such connections
// within seconds, and no reader would notice, so it expires at until.
type spareConn struct {
	net.Conn
	serverName string
	expires    time.Time
}

const spareConnLifetime = 5 * time.Second

// newEndpoint returns the endpoint at address. It opens no connection.
func newEndpoint(up *upstream, address string) *endpoint {
	name := up.pool.Name(address)
	e := &endpoint{
		dialer: &dialer{upstream: up, address: address, name: name, dns: newDNSWatch(name)}, fixedProtocol: up.cfg.Protocol,
		probeLock: make(chan struct{}, 1), spareH2Conn: make(chan spareConn, 1),
	}
	if e.fixedProtocol == "" && (up.baseURL.Scheme == "http" || up.cfg.ProxyProtocol != "") {
		e.fixedProtocol, e.tryH2C = protocolH1, up.cfg.ProxyProtocol == ""
	}
	e.h1 = newH1Client(&up.cfg, up.baseURL, up.stats, e.dialH1)
	e.h1.address, e.h1.logins = address, &up.endpoints.logins
	e.h2 = newH2Client(up, e.dialer, e.dialH2, h2PingInterval)
	e.grpcClient = newH2Client(up, e.dialer, e.dialH2, grpcPingInterval)
	return e
}

// retire closes connections as they become idle. It is called once. Requests in flight finish normally,
// and others may still start afterwards.
func (e *endpoint) retire() {
	e.h1.retire()
	e.h2.retire()
	e.grpcClient.retire()
	select {
	case c := <-e.spareH2Conn:
		_ = c.Close() // never used
	default:
	}
}

// selectProtocol sends m over HTTP/1.1 or HTTP/2 and closes its Body, possibly after returning. The response
// headers are in Header or, if that is nil, in the list.
//
// Errors, including those of the response body, are *Error or context.Canceled. They are marked unsent
// if the endpoint has seen nothing of the request. Transport.Forward describes the body.
func (e *endpoint) selectProtocol(m message) (*http.Response, []Field, error) {
	r := m.Request
	if err := checkTarget(m.Target); err != nil {
		closeBody(r)
		return nil, nil, markUnsent(err)
	}
	if m.isGRPC && e.tryH2C && !m.hasHeader("upgrade") {
		return e.selectH2C(m)
	}
	// HTTP/2 has no Upgrade (RFC 9113 8.2.2). Its connections are also shared among clients, which
	// rules out connection-based logins.
	if e.fixedProtocol == protocolH1 || m.hasHeader("upgrade") || e.fixedProtocol == "" && (hasConnectionCredentials(m.Fields) || e.h1.logins.endpointFor(m.client) != "") {
		return e.h1.useConnection(m)
	}
	if e.fixedProtocol == "" && !e.speaksH1.Load() && !e.speaksH2.Load() {
		if err := e.detectProtocol(r.Context(), func(ctx context.Context) error { return e.probeALPN(ctx, m.serverName) }); err != nil {
			closeBody(r)
			return nil, nil, markUnsent(err)
		}
	}
	// It may have been another server name that lacked HTTP/2, so what depends on it goes by its own name.
	if e.speaksH1.Load() && (!m.needsH2() || e.lacksH2(m.serverName)) {
		return e.h1.useConnection(m)
	}
	if e.fixedProtocol == "" && isLargeUpload(&m) && e.offersH1(r.Context(), m.serverName) {
		return e.uploadH1(m)
	}
	h2 := e.h2
	if m.isGRPC {
		h2 = e.grpcClient
	}
	resp, err := h2.openStream(m)
	if !errors.Is(err, errNotH2) {
		return resp, nil, err
	}
	if closed, ok := r.Body.(*bodyReader); ok {
		r.Body = closed.body.reader() // nothing was read
	}
	return e.h1.useConnection(m)
}

// needsH2 reports whether m may be a bidirectional stream, which many servers refuse over HTTP/1.1.
func (m *message) needsH2() bool {
	return m.isGRPC || relay.IsStreamType(firstValue(m.Fields, "content-type"))
}

// lacksH2 reports whether a recent handshake for this server name selected HTTP/1.1.
func (e *endpoint) lacksH2(serverName string) bool {
	at, ok := e.h1Names.get(serverName)
	return ok && time.Since(at) < reprobeInterval
}

// detectProtocol runs probe unless the endpoint's protocol is already known. Only one request probes at
// a time; the others wait.
func (e *endpoint) detectProtocol(caller context.Context, probe func(context.Context) error) error {
	up := e.dialer.upstream
	cfg := &up.cfg
	defer e.probeWaiters.Add(-1)
	if limit := int64(cfg.Connections) * waitersPerConnectionMax; e.probeWaiters.Add(1) > limit {
		return errorf(KindConnectionLimit, "%d requests are already waiting for a connection", limit)
	}
	up.stats.Waiting.Add(1)
	defer up.stats.Waiting.Add(-1)
	ctx, stop := context.WithTimeout(caller, cfg.DialTimeout)
	defer stop()
	select {
	case e.probeLock <- struct{}{}:
		defer func() { <-e.probeLock }()
	case <-ctx.Done():
		return dialError(caller, ctx.Err(), cfg.DialTimeout)
	}
	if e.speaksH1.Load() || e.speaksH2.Load() {
		return nil
	}
	if err := probe(ctx); err != nil {
		return dialError(caller, err, cfg.DialTimeout)
	}
	return nil
}

// probeALPN detects the protocol with a TLS handshake.
func (e *endpoint) probeALPN(ctx context.Context, serverName string) error {
	c, err := e.dialer.dialTLS(ctx, clientConn{}, serverName, protocolH2, protocolH1)
	if err != nil {
		return err
	}
	e.adoptConn(c, serverName, c.ConnectionState().NegotiatedProtocol)
	return nil
}

// adoptConn records the negotiated protocol and keeps c for later requests: in the HTTP/1.1 pool, or as
// the spare HTTP/2 connection.
func (e *endpoint) adoptConn(c net.Conn, serverName, protocol string) {
	if protocol != protocolH2 {
		e.h1Names.put(serverName, time.Now())
		e.speaksH1.Store(true)
		e.h1.pool.add(newH1Conn(c, serverName, e.dialer.upstream.stats))
		return
	}
	e.speaksH2.Store(true)
	select {
	case e.spareH2Conn <- spareConn{c, serverName, time.Now().Add(spareConnLifetime)}:
	default:
		_ = c.Close() // never used
	}
}

// dialH1 opens a connection for the HTTP/1.1 client.
func (e *endpoint) dialH1(ctx context.Context, u *h1ConnRequest) (*h1Conn, error) {
	var nc net.Conn
	var err error
	if e.dialer.upstream.baseURL.Scheme == "https" {
		nc, err = e.dialer.dialTLS(ctx, *u.client, u.serverName, protocolH1)
	} else {
		nc, err = e.dialer.dialPlain(ctx, *u.client)
	}
	if err != nil {
		return nil, err
	}
	c := newH1Conn(nc, u.serverName, e.dialer.upstream.stats)
	if e.dialer.upstream.cfg.ProxyProtocol != "" {
		c.owner = *u.client
	}
	return c, nil
}

// errNotH2 means that a handshake for the HTTP/2 client selected HTTP/1.1.
var errNotH2 = errors.New("the origin supports only HTTP/1.1")

// takeSpare returns the spare connection if there is a usable one, else nil.
func (e *endpoint) takeSpare(serverName string) net.Conn {
	select {
	case c := <-e.spareH2Conn:
		if c.serverName == serverName && time.Now().Before(c.expires) {
			return c.Conn
		}
		_ = c.Close() // never used
	default:
	}
	return nil
}

// dialH2 opens a connection for net/http.
func (e *endpoint) dialH2(ctx context.Context, serverName string) (net.Conn, error) {
	if e.dialer.upstream.baseURL.Scheme == "http" {
		return e.dialer.dialPlain(ctx, clientConn{})
	}
	if c := e.takeSpare(serverName); c != nil {
		return c, nil
	}
	if e.lacksH2(serverName) { // found out while this request waited
		return nil, errNotH2
	}
	protocols := []string{protocolH2, protocolH1}
	if e.fixedProtocol != "" {
		protocols = protocols[:1]
	}
	c, err := e.dialer.dialTLS(ctx, clientConn{}, serverName, protocols...)
	if err != nil {
		return nil, err
	}
	if protocol := c.ConnectionState().NegotiatedProtocol; protocol != protocolH2 {
		if e.fixedProtocol != "" {
			_ = c.Close() // the error below matters more
			return nil, errorf(KindTLS, "the origin does not support HTTP/2, which protocol: h2 requires")
		}
		e.adoptConn(c, serverName, protocol)
		return nil, errNotH2
	}
	return c, nil
}

// dialError classifies a failure to connect.
func dialError(caller context.Context, err error, limit time.Duration) error {
	switch {
	case caller.Err() != nil:
		return contextError(caller)
	case errors.Is(err, context.DeadlineExceeded):
		return errorf(KindConnectTimeout, "no connection within %v: %w", limit, err)
	}
	return &Error{Kind: connectKind(err), Err: err}
}
