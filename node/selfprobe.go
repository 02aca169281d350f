package node

// selfprobe.go checks the node's own listeners, including HTTP/3. If HTTP/3 fails, DNS stops
// advertising it for this node (dns_nodes.go).

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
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
	"edgecdn/config"
	"edgecdn/internal/listen"
	"edgecdn/node/datadir"
	"edgecdn/request/route"
	"edgecdn/server"
	"edgecdn/server/gate"
)

const (
	selfProbeInterval = 5 * time.Second
	selfProbeTimeout  = time.Second
	selfProbeTries    = 2 // for HTTP/3, because a busy machine may drop packets
	// selfDialTimeout outlasts the backlog that builds up before an overloaded node refuses handshakes.
	selfDialTimeout = 5 * time.Second
)

// overloadedProbeSuffix ends the name of an HTTP/3 probe that failed while the node refused handshakes.
// Other nodes read it from the heartbeat.
const overloadedProbeSuffix = " (overloaded)"

// selfProbes holds the latest results of probing this node's listeners.
type selfProbes struct {
	lastResults atomic.Pointer[[]cluster.Probe]
}

// selfProber connects to the node's listeners as a client would, and alone writes the results. What follows from a
// failed probe does not belong here: each node decides that from the heartbeats.
type selfProber struct {
	server   *server.Server
	sockets  *listen.Sockets
	reloader *config.Reloader
	state    *state
	results  *selfProbes
	log      *slog.Logger
}

func (n *node) selfProber() selfProber {
	return selfProber{
		server: n.server, sockets: &n.restarts.sockets, reloader: n.reloader, state: &n.state,
		results: &n.selfProbes, log: n.log,
	}
}

// lastSucceeded reports whether the named probe succeeded last time, or has not run yet.
func (s *selfProbes) lastSucceeded(name string) bool {
	if last := s.lastResults.Load(); last != nil {
		return !slices.Contains(*last, cluster.Probe{Name: name})
	}
	return true
}

// run probes the listeners periodically, until ctx ends.
func (p selfProber) run(ctx context.Context) error {
	tick := time.NewTicker(selfProbeInterval)
	defer tick.Stop()
	for {
		probes := p.probeListeners(ctx)
		p.results.lastResults.Store(&probes)
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// probeListeners probes each listener once, one after the other.
func (p selfProber) probeListeners(ctx context.Context) (probes []cluster.Probe) {
	http, https := p.server.Addresses()
	cfg := p.reloader.Current()
	for i, address := range append(append([]string(nil), http...), https...) {
		network, name := "tcp", "http "+address
		if i >= len(http) {
			name = "https " + address
		}
		if path, ok := strings.CutPrefix(address, "unix:"); ok {
			network, address = "unix", path
		}
		probes = append(probes, cluster.Probe{Name: name, OK: p.acceptsConnection(ctx, network, datadir.DialAddress(address))})
		if i >= len(http) && network == "tcp" && *cfg.Server.HTTP3 {
			probes = append(probes, p.probeH3Listener(ctx, address, probeServerName(cfg.Hosts)))
		}
	}
	return probes
}

// probeH3Listener probes a listener's HTTP/3, and logs a new failure. An overloaded node sends few of its
// refusals, so only its counters tell them from a broken listener.
func (p selfProber) probeH3Listener(ctx context.Context, address, serverName string) cluster.Probe {
	refusals := p.overloadRefusals()
	err := probeH3(ctx, datadir.DialAddress(address), serverName, p.server.SelfProbeAgent())
	probe := cluster.Probe{Name: "h3 " + address, OK: err == nil}
	if probe.OK {
		return probe
	}
	warning := "HTTP/3 self-check failed: DNS advertises only HTTP/2 for this node"
	if p.overloadRefusals() > refusals {
		probe.Name += overloadedProbeSuffix
		warning = "this node is overloaded and refuses HTTP/3: DNS advertises only HTTP/2 for it"
	}
	if p.state.currentPhase() == phaseServing && p.results.lastSucceeded(probe.Name) {
		p.log.Warn(warning, "listener", address, "err", err)
	}
	return probe
}

// overloadRefusals counts the handshakes that were refused because the node was full.
func (p selfProber) overloadRefusals() uint64 {
	refused := &p.server.Stats().Gate.ConnectionsRefused
	return refused[gate.Overloaded].Load() + refused[gate.TooManyHandshakesPerSecond].Load() +
		refused[gate.UplinkFull].Load()
}

// acceptsConnection reports whether a listener accepts a connection. A reset counts as success: the
// listener is at a limit but still serves other clients, so the node must stay in DNS.
func (p selfProber) acceptsConnection(ctx context.Context, network, address string) bool {
	c, err := p.sockets.Dialer(&net.Dialer{Timeout: selfDialTimeout})(ctx, network, address)
	if err == nil {
		c.Close()
	}
	return err == nil || errors.Is(err, syscall.ECONNRESET)
}

// probeServerName returns a server name that matches a configured host, and so is likely to have a
// certificate. The default is localhost.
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

// probeH3 performs a QUIC handshake and sends an OPTIONS request with Max-Forwards: 0, which is not
// forwarded (RFC 9110 7.6.2). Any response shows that the listener is alive.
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
	// The certificate is not verified, and a TLS alert from the listener also counts as success.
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
