package server

// tcp.go accepts TCP connections, shakes hands where TLS is wanted, and gives
// each connection to the engine of the protocol that was agreed on.

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/proxyproto"
	"edgecdn/internal/stack"
	"edgecdn/server/gate"
	"edgecdn/server/h1"
	"edgecdn/server/h2"
)

// handshakeMax bounds a TLS handshake, whatever limits.header_timeout allows.
const handshakeTimeoutMax = 10 * time.Second

// acceptPauseMax bounds how long accepting rests when the system has no file
// descriptors or memory left for a connection.
const acceptBackoffMax = time.Second

type tcpEngine struct {
	listener       *gate.Listener
	key            string // of the configuration, for errors
	socket         net.Listener
	live           *atomic.Pointer[liveConfig]
	lastRefusalLog atomic.Int64 // when a refusal was last in the log, in Unix seconds
	noBBR          atomic.Bool  // the kernel lacks BBR
	tls            *tls.Config  // nil: in the clear
	tlsStats       *TLSStats
	streams        Streams // may be nil
	h1             *h1.Engine
	h2             *h2.Engine

	closing chan struct{}
	served  chan struct{}  // closed when serve has returned
	serving sync.WaitGroup // connections
}

func (s *Server) newTCPEngine(d *gate.Listener, key string, ln net.Listener, tlsConfig *tls.Config) *tcpEngine {
	return &tcpEngine{listener: d, live: &s.live, key: key, socket: ln, tls: tlsConfig, tlsStats: s.stats.TLS, streams: s.streams,
		h1: h1.New(d, s.stats.H1), h2: h2.New(d, s.stats.H2),
		closing: make(chan struct{}), served: make(chan struct{})}
}

func (e *tcpEngine) serve() error {
	defer close(e.served)
	pause := time.Duration(0)
	for {
		nc, err := e.socket.Accept()
		switch {
		case err == nil:
			pause = 0
			e.admit(nc)
			continue
		case errors.Is(err, net.ErrClosed):
			return nil
		case !errors.Is(err, unix.EMFILE) && !errors.Is(err, unix.ENFILE) && !errors.Is(err, unix.ENOBUFS) &&
			!errors.Is(err, unix.ENOMEM) && !errors.Is(err, unix.ECONNABORTED):
			return fmt.Errorf("server: %s %s: %w", e.key, e.listener.Address, err)
		}
		e.listener.Stats().AcceptFailures.Add(1)
		if pause = min(max(2*pause, 5*time.Millisecond), acceptBackoffMax); pause == acceptBackoffMax {
			e.listener.Log().Warn("cannot accept connections: raise the open file limit", "listener", e.listener.Address, "error", err)
		}
		select {
		case <-time.After(pause):
		case <-e.closing:
			return nil
		}
	}
}

// admit has a connection served where the limits allow it. Else it is reset: nobody
// waits for an answer, and nothing is left of it here. What a trusted proxy brings is
// somebody else's, who is known later.
func (e *tcpEngine) admit(nc net.Conn) {
	c := &conn{Conn: nc, connections: e.listener.Connections}
	if !c.connections.AdmitSocket(nc) {
		c.reset()
		return
	}
	admission, ok := c.connections.Admit()
	if !ok {
		c.reset()
		return
	}
	c.proxied = e.live.Load().trusts(nc)
	if !c.proxied && !e.identify(admission, addrOf(nc)) {
		admission.Leave()
		c.reset()
		return
	}
	accepted := time.Now()
	e.serving.Go(func() {
		if e.tls != nil {
			if !c.connections.AdmitHandshake(waitedSince(nc, accepted)) {
				admission.Leave()
				c.reset()
				return
			}
			stack.Grow16K()
		}
		serve := e.negotiate(c, admission)
		if serve == nil {
			admission.Leave()
			return
		}
		// On a stack of its own: a handshake has grown this one, and an idle
		// connection would keep it so.
		e.serving.Go(func() {
			defer admission.Leave()
			stack.Grow8K()
			serve()
		})
	})
}

// identify counts a connection as its client's.
func (e *tcpEngine) identify(admission *gate.Admission, client netip.Addr) bool {
	return admission.Identify(client) && (e.tls == nil || admission.BeginHandshake(true))
}

// addrOf returns the address of a connection's client.
func addrOf(c net.Conn) netip.Addr {
	if a, ok := c.RemoteAddr().(*net.TCPAddr); ok {
		return a.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// negotiate finds out what a connection speaks; the result serves it to its end, nil
// where there is nothing to serve.
func (e *tcpEngine) negotiate(c *conn, admission *gate.Admission) func() {
	setStallTimeout(c.Conn, max(e.listener.Limits().StallTimeout, time.Millisecond))
	e.useBBR(c.Conn)
	if _, ok := c.connections.Add(0, c); !ok {
		_ = c.Close() // the node stops
		return nil
	}
	secure, h2c := e.handshake(c, admission)
	c.connections.Remove(c)
	admission.EndHandshake()
	switch {
	case c.claimed() && !c.broken:
		return c.serveStream
	case secure == nil && e.tls != nil, c.broken:
		_ = c.Close() // nothing was agreed on
		return nil
	case h2c:
		return func() { e.h2.ServeConn(c, nil) }
	case e.tls == nil:
		return func() { e.h1.ServeConn(c, nil) }
	}
	state := secure.ConnectionState()
	if state.NegotiatedProtocol == acmeProtocol {
		_ = secure.Close() // the handshake was all that was wanted
		return nil
	}
	if state.DidResume {
		e.tlsStats.Resumed.Add(1)
	}
	if state.NegotiatedProtocol == "h2" {
		return func() { e.h2.ServeConn(secure, &state) }
	}
	return func() { e.h1.ServeConn(secure, &state) }
}

// handshake learns, within bounds of time, whose connection this is and what is spoken
// on it. Where that fails there is no TLS connection, or c is broken.
func (e *tcpEngine) handshake(c *conn, admission *gate.Admission) (secure *tls.Conn, h2c bool) {
	live := e.live.Load()
	peek := len(live.trust) > 0 || live.trustUnix || live.config.H2C && e.tls == nil
	if !peek && e.tls == nil {
		return nil, false
	}
	_ = c.SetDeadline(time.Now().Add(min(e.listener.Limits().HeaderTimeout, handshakeTimeoutMax))) // fails as what follows does
	if len(live.trust) > 0 || live.trustUnix {
		if err := e.readProxyHeader(c, admission); err != nil {
			c.broken = true
			return nil, false
		}
	}
	if e.tls != nil {
		if e.streams != nil && e.streams.HasNames() {
			c.handover = new(streamHandover)
		}
		secure = tls.Server(c, e.tls)
		if secure.Handshake() != nil && !c.claimed() {
			e.listener.Stats().HandshakesFailed.Add(1)
			return nil, false
		}
	} else if live.config.H2C {
		at, err := c.matchPrefix(h2Preface)
		h2c, c.broken = at == 0, err != nil
	}
	if c.SetDeadline(time.Time{}) != nil {
		c.broken = true
	}
	return secure, h2c
}

// h2Preface begins HTTP/2 with prior knowledge (RFC 9113 3.3, 3.4).
const h2Preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

// setStall has the kernel end a connection whose client has not acknowledged, or
// has let no window open, for limits.stall_timeout; any progress starts it anew,
// and silence of ours does not count. No timer of ours is as exact: the socket's
// buffer hides what the client takes. 0 turns it off.
func setStallTimeout(nc net.Conn, stall time.Duration) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // closed already
	}
	_ = raw.Control(func(fd uintptr) {
		// Where the kernel refuses, keep-alive probes still find dead peers.
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(stall/time.Millisecond))
	})
}

// useBBR selects BBR, which keeps its rate under random packet loss. That needs no privilege once the
// kernel has loaded the module. It is set on each connection, so a reload can turn it off.
func (e *tcpEngine) useBBR(nc net.Conn) {
	tcp, ok := nc.(*net.TCPConn)
	if !ok || !*e.live.Load().config.BBR || e.noBBR.Load() {
		return
	}
	raw, err := tcp.SyscallConn()
	if err != nil {
		return // closed already
	}
	_ = raw.Control(func(fd uintptr) { err = unix.SetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION, "bbr") })
	// Each attempt with a missing module would run modprobe if the process is privileged.
	if errors.Is(err, unix.ENOENT) && !e.noBBR.Swap(true) {
		e.listener.Log().Info("BBR is not available: run modprobe tcp_bbr on the host and restart, or set server.bbr to false", "listener", e.listener.Address)
	}
}

// stop accepts no more. It returns when no connection will be added.
func (e *tcpEngine) stop() error {
	close(e.closing)
	err := e.socket.Close()
	<-e.served
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("server: close %s %s: %w", e.key, e.listener.Address, err)
	}
	return nil
}

func (e *tcpEngine) wait() { e.serving.Wait() }

func (e *tcpEngine) close() error { return nil }

// conn is a connection as it was accepted.
type conn struct {
	net.Conn
	connections *gate.Connections
	proxied     bool              // begins with a PROXY header
	proxyHeader proxyproto.Header // in that; zero: those of the connection itself
	ahead       []byte            // read, and not taken yet
	broken      bool              // during the handshake
	cork        cork
	handover    *streamHandover // nil unless it may belong to a stream
}

// Drain implements gate.Served while nobody knows what is spoken: a node that stops does
// not wait for handshakes.
func (c *conn) Drain() {
	if c.connections.Stopping() {
		c.Cut()
	}
}

// Cut implements gate.Served.
func (c *conn) Cut() { _ = c.Close() } // the handshake fails, and is counted

// NetConn returns the connection below, as that of tls.Conn does.
func (c *conn) NetConn() net.Conn { return c.Conn }

// RemoteAddr implements net.Conn.
func (c *conn) RemoteAddr() net.Addr {
	if c.proxyHeader.Client.IsValid() {
		return net.TCPAddrFromAddrPort(c.proxyHeader.Client)
	}
	return c.Conn.RemoteAddr()
}

// LocalAddr implements net.Conn: it is the address that the client came to.
func (c *conn) LocalAddr() net.Addr {
	if c.proxyHeader.Local.IsValid() {
		return net.TCPAddrFromAddrPort(c.proxyHeader.Local)
	}
	return c.Conn.LocalAddr()
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (n int, err error) {
	if len(c.ahead) > 0 {
		n = copy(p, c.ahead)
		c.ahead = c.ahead[n:]
	} else {
		n, err = c.Conn.Read(p)
	}
	if c.handover != nil {
		c.handover.read = append(c.handover.read, p[:n]...)
	}
	return n, err
}

// Ahead gives away what has been read ahead, for those who read from the
// connection below.
func (c *conn) Ahead() []byte {
	ahead := c.ahead
	c.ahead = nil
	return ahead
}

// aheadMax is how much is read at a time to see what a connection begins with.
const peekBytes = 64

// begins returns which of the patterns, none of which begins another, the
// connection begins with; -1 for none. It takes nothing.
func (c *conn) matchPrefix(patterns ...string) (int, error) {
	for {
		possible := false
		for i, pattern := range patterns {
			n := min(len(c.ahead), len(pattern))
			if string(c.ahead[:n]) != pattern[:n] {
				continue
			}
			if n == len(pattern) {
				return i, nil
			}
			possible = true
		}
		if !possible {
			return -1, nil
		}
		b := make([]byte, peekBytes)
		n, err := c.Conn.Read(b)
		c.ahead = append(c.ahead, b[:n]...)
		if n == 0 && err != nil {
			return -1, err
		}
	}
}

// CloseWrite says that nothing more will come.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// reset closes the connection without a goodbye.
func (c *conn) reset() {
	if tcp, ok := c.Conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // where it fails it is closed already
	}
	_ = c.Close()
}
