package origin

// dial.go opens connections to one endpoint: TCP, then the PROXY header where the
// origin wants one, then TLS.

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/internal/proxyproto"
)

type dialer struct {
	up      *upstream
	address string       // host:port
	open    atomic.Int64 // connections
}

// tcp opens a TCP connection that counts, for the client of that address.
func (d *dialer) dialTCP(ctx context.Context, client string) (net.Conn, error) {
	cfg := &d.up.cfg
	netDialer := net.Dialer{Timeout: cfg.DialTimeout, Control: func(_, _ string, raw syscall.RawConn) error {
		return machine.AdmitOriginSocket(raw, &d.up.stats.FilesRefused)
	}}
	tcp, err := netDialer.DialContext(ctx, "tcp", d.address)
	if err != nil {
		return nil, err
	}
	d.open.Add(1)
	d.up.stats.ConnectionsDialed.Add(1)
	d.up.stats.ConnectionsOpen.Add(1)
	c := &countingConn{Conn: tcp, open: &d.open, stats: d.up.stats}
	if cfg.ProxyProtocol != "" {
		_ = c.SetWriteDeadline(time.Now().Add(cfg.DialTimeout)) // the write tells
		if _, err := c.Write(appendProxyHeader(nil, cfg.ProxyProtocol, client, tcp.RemoteAddr().String())); err != nil {
			_ = c.Close() // the error that is returned says more
			return nil, fmt.Errorf("PROXY header: %w", err)
		}
	}
	return c, nil
}

// secure opens a TLS connection over which one of these protocols is spoken.
func (d *dialer) dialTLS(ctx context.Context, client string, protocols ...string) (*tls.Conn, error) {
	tcp, err := d.dialTCP(ctx, client)
	if err != nil {
		return nil, err
	}
	config := d.up.tls.Clone()
	config.NextProtos = protocols
	if config.ServerName == "" {
		config.ServerName = d.up.base.Hostname()
	}
	c := tls.Client(tcp, config)
	timeoutCtx := ctx
	if limit := d.up.cfg.TLSTimeout; limit > 0 {
		var stop context.CancelFunc
		timeoutCtx, stop = context.WithTimeout(ctx, limit)
		defer stop()
	}
	if err := c.HandshakeContext(timeoutCtx); err != nil {
		_ = tcp.Close() // the error that is returned says more
		if timeoutCtx.Err() != nil && ctx.Err() == nil {
			err = fmt.Errorf("the TLS handshake took longer than %v: %w", d.up.cfg.TLSTimeout, err)
		}
		return nil, err
	}
	return c, nil
}

type countingConn struct {
	net.Conn
	open  *atomic.Int64
	stats *Stats
	once  sync.Once
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.stats.BytesReceived.Add(uint64(n))
	return n, err
}

func (c *countingConn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.stats.BytesSent.Add(uint64(n))
	return n, err
}

func (c *countingConn) Close() error {
	c.once.Do(func() {
		c.open.Add(-1)
		c.stats.ConnectionsOpen.Add(-1)
	})
	return c.Conn.Close()
}

// CloseWrite ends one direction of an upgraded connection.
func (c *countingConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// appendProxy appends the header of the PROXY protocol that tells who the client is
// and which address it came to (both in client); the endpoint's where that is not known.
// Where nobody knows the client, as in a fetch of ours, it says so.
func appendProxyHeader(b []byte, version, client, endpoint string) []byte {
	client, local, _ := strings.Cut(client, " ")
	from, _ := netip.ParseAddrPort(client) // zero if unknown
	to, _ := netip.ParseAddrPort(cmp.Or(local, endpoint))
	return proxyproto.Header{Client: from, Local: to}.Append(b, version)
}
