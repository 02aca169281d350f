package node

// How a node looks at itself: whether its listeners answer, over UDP too. Where
// HTTP/3 does not, DNS tells clients nothing of it (dns_nodes.go).

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/http3"

	"edgecdn/cluster"
	"edgecdn/route"
)

const (
	selfProbeInterval = 5 * time.Second
	selfProbeTimeout  = time.Second
	selfProbeTries    = 2 // of HTTP/3, whose packets may be lost on a busy machine
	// selfDialTimeout outlasts the backlog that builds up before an overloaded node refuses handshakes.
	selfDialTimeout = 5 * time.Second
)

// selfProbes is what this node's own look at its listeners showed last.
type selfProbes struct {
	last atomic.Pointer[[]cluster.Probe]
}

// answered tells whether a probe succeeded when it was last made, or is the first.
func (s *selfProbes) lastSucceeded(name string) bool {
	if last := s.last.Load(); last != nil {
		return !slices.Contains(*last, cluster.Probe{Name: name})
	}
	return true
}

// probeSelf looks at this node's own listeners, as clients would, now and then.
func (n *node) probeSelf(ctx context.Context) error {
	if n.cluster == nil {
		return nil
	}
	tick := time.NewTicker(selfProbeInterval)
	defer tick.Stop()
	for {
		probes := n.probeListeners(ctx)
		n.probes.last.Store(&probes)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// probeListeners probes each listener once, one after the other.
func (n *node) probeListeners(ctx context.Context) (probes []cluster.Probe) {
	http, https := n.server.Addresses()
	cfg := n.reloader.Current()
	for i, address := range append(append([]string(nil), http...), https...) {
		network, name := "tcp", "http "+address
		if i >= len(http) {
			name = "https " + address
		}
		if path, ok := strings.CutPrefix(address, "unix:"); ok {
			network, address = "unix", path
		}
		probes = append(probes, cluster.Probe{Name: name, OK: acceptsConnection(ctx, network, dialAddress(address))})
		if i >= len(http) && network == "tcp" && *cfg.Server.HTTP3 {
			err := probeH3(ctx, dialAddress(address), probeServerName(cfg.Hosts), n.server.SelfProbeAgent())
			if err != nil && n.state.current() == serving && n.probes.lastSucceeded("h3 "+address) {
				n.log.Warn("HTTP/3 self-check failed: DNS advertises only HTTP/2 for this node", "listener", address, "err", err)
			}
			probes = append(probes, cluster.Probe{Name: "h3 " + address, OK: err == nil})
		}
	}
	return probes
}

// accepts reports whether a listener takes a connection. One that resets it is at a limit and still
// serves other clients, so the node must stay in DNS.
func acceptsConnection(ctx context.Context, network, address string) bool {
	c, err := (&net.Dialer{Timeout: selfDialTimeout}).DialContext(ctx, network, address)
	if err == nil {
		c.Close()
	}
	return err == nil || errors.Is(err, syscall.ECONNRESET)
}

// nameToAsk is one that there is a certificate for, if there is any.
func probeServerName(hosts []route.Host) string {
	for _, h := range hosts {
		for _, name := range h.Names {
			if name != "*" {
				return strings.Replace(name, "*", "probe", 1)
			}
		}
	}
	return "localhost"
}

// probeH3 shakes hands over QUIC and asks something that goes no further than this
// node (RFC 9110 7.6.2). Whatever the answer is, who gives it is alive.
func probeH3(ctx context.Context, address, name, agent string) (err error) {
	for range selfProbeTries {
		if err = probeH3Once(ctx, address, name, agent); err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

func probeH3Once(ctx context.Context, address, name, agent string) error {
	ctx, cancel := context.WithTimeout(ctx, selfProbeTimeout)
	defer cancel()
	// Whose certificate it is does not matter, nor that it is refused to give one.
	conf := &tls.Config{ServerName: name, InsecureSkipVerify: true, NextProtos: []string{http3.NextProtoH3}, MinVersion: tls.VersionTLS13}
	conn, err := quic.DialAddr(ctx, address, conf, &quic.Config{HandshakeIdleTimeout: selfProbeTimeout})
	if refused, ok := errors.AsType[*quic.TransportError](err); ok && refused.Remote && refused.ErrorCode.IsCryptoError() {
		return nil
	}
	if err != nil {
		return fmt.Errorf("handshake failed: %w", err)
	}
	transport := &http3.Transport{}
	defer conn.CloseWithError(quic.ApplicationErrorCode(http3.ErrCodeNoError), "")
	req, err := http.NewRequestWithContext(ctx, http.MethodOptions, "https://"+name+"/", nil)
	if err != nil {
		return err
	}
	req.Header.Set("Max-Forwards", "0")
	req.Header.Set("User-Agent", agent)
	resp, err := transport.NewClientConn(conn).RoundTrip(req)
	if err != nil {
		return fmt.Errorf("no response: %w", err)
	}
	return resp.Body.Close()
}
