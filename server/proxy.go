package server

// proxy.go reads the PROXY protocol header (version 1 or 2), in which a proxy passes on the client's
// address. Parsing is strict, and only trusted sources may send the header.

import (
	"errors"
	"fmt"
	"net"
	"time"

	"edgecdn/internal/proxyproto"
	"edgecdn/request/route"
	"edgecdn/server/gate"
)

// ProxyProtocol lists the sources whose PROXY headers are trusted.
type ProxyProtocol struct {
	// Addresses and networks of trusted proxies; `unix` covers Unix sockets. Their TCP connections must
	// start with a PROXY header (version 1 or 2). QUIC is not supported.
	Trust []string `yaml:"trust"`
}

// trustUnix is the entry for Unix sockets in ProxyProtocol.Trust.
const trustUnix = "unix"

// networks returns the network entries of Trust, and whether Trust includes Unix sockets.
func (p *ProxyProtocol) networks() (list []string, unix bool) {
	for _, entry := range p.Trust {
		if entry == trustUnix {
			unix = true
			continue
		}
		list = append(list, entry)
	}
	return list, unix
}

func (p *ProxyProtocol) validate(report func(path, problem string)) {
	for i, entry := range p.Trust {
		if entry == trustUnix {
			continue
		}
		if problem := route.NetworkProblem(entry); problem != "" {
			report(fmt.Sprintf("proxy_protocol.trust[%d]", i), problem)
		}
	}
}

// trusts reports whether c comes from a trusted proxy and so must begin with a PROXY header.
func (l *liveConfig) trusts(c net.Conn) bool {
	if _, unix := c.RemoteAddr().(*net.UnixAddr); unix {
		return l.trustUnix
	}
	return l.trustedProxies.Contains(addrOf(c))
}

var (
	errProxyMissing   = errors.New("a trusted proxy sent no PROXY header: enable the PROXY protocol there, or remove it from server.proxy_protocol.trust")
	errProxyUntrusted = errors.New("received a PROXY header from an untrusted address: if it is your proxy, add it to server.proxy_protocol.trust")
)

// readProxyHeader consumes the PROXY header of a trusted connection and counts the connection against
// the limits of the client that it names. It rejects a header from an untrusted source.
func (e *tcpEngine) readProxyHeader(c *conn, admission *gate.Admission) error {
	at, err := c.matchPrefix(proxyproto.SignatureV1, proxyproto.SignatureV2)
	if err != nil {
		return err
	}
	stats := e.listener.Stats()
	switch {
	case !c.hasProxyHeader && at < 0:
		return nil
	case !c.hasProxyHeader:
		stats.ProxyUntrusted.Add(1)
		return e.logRefusal(c, errProxyUntrusted)
	case at < 0:
		stats.ProxyRefused.Add(1)
		return e.logRefusal(c, errProxyMissing)
	}
	if c.proxyHeader, err = proxyproto.Read(c); err != nil {
		stats.ProxyRefused.Add(1)
		return e.logRefusal(c, err)
	}
	if c.proxyHeader.Client.IsValid() && !e.admitClient(admission, c.proxyHeader.Client.Addr()) || !c.proxyHeader.Client.IsValid() && e.tls != nil && !admission.BeginHandshake(true) {
		return errConnectionLimit
	}
	return nil
}

// logRefusal logs a refused connection, at most once per second, and returns err.
func (e *tcpEngine) logRefusal(c *conn, err error) error {
	if last := e.lastRefusalLog.Load(); (last == nil || time.Since(*last) >= time.Second) && e.lastRefusalLog.CompareAndSwap(last, new(time.Now())) {
		e.listener.Log().Warn("connection refused", "listener", e.listener.Address, "from", c.Conn.RemoteAddr().String(), "error", err)
	}
	return err
}
