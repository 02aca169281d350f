package dnsgeo

// probe.go runs the health checks of static nodes. The first round completes before any query is
// answered. Config.Check performs a single check; this file schedules the checks and tracks their
// results.

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/dnsgeo/geo"
)

// probesMax limits the concurrent health checks.
const probesMax = 128

// prober probes the static nodes of one configuration.
type prober struct {
	probeConfig     Probe
	check           func(ctx context.Context, probe Probe, address string) error
	nodes           []Node
	health          []nodeHealth
	completedRounds atomic.Uint64
}

// nodeHealth is the health check state of one node.
type nodeHealth struct {
	mu              sync.Mutex
	hasResult       bool
	up              bool
	contraryResults int // consecutive results that contradict up
	err             string
}

// newProber returns a prober for the static nodes in cfg.
func newProber(cfg *Config) *prober {
	p := &prober{probeConfig: cfg.Probe, check: cfg.Check, health: make([]nodeHealth, len(cfg.Static))}
	for i := range cfg.Static {
		p.nodes = append(p.nodes, cfg.Static[i].node())
	}
	return p
}

func (s *StaticNode) node() Node {
	n := Node{Name: s.Name, Site: s.Site, Port: s.Port, HTTPS: len(s.Speaks) > 0, Weight: *s.Weight}
	if at, err := geo.ParsePoint(s.Place); err == nil {
		n.Coordinates = &at
	}
	for _, text := range s.Addresses {
		if a, err := netip.ParseAddr(text); err == nil {
			n.Addresses = append(n.Addresses, a)
		}
	}
	for _, protocol := range s.Speaks {
		n.H2, n.H3 = n.H2 || protocol == "h2", n.H3 || protocol == "h3"
	}
	if s.Out || *s.Weight == 0 {
		n.Excluded = ExcludedByOperator
	}
	return n
}

// sameTargets reports whether cfg has the same nodes and health check settings, so that the health
// state can be kept.
func (p *prober) sameTargets(cfg *Config) bool {
	if p == nil || p.probeConfig != cfg.Probe || len(p.nodes) != len(cfg.Static) {
		return false
	}
	for i := range cfg.Static {
		if n := cfg.Static[i].node(); fmt.Sprint(n.Addresses, n.Name, n.Port) != fmt.Sprint(p.nodes[i].Addresses, p.nodes[i].Name, p.nodes[i].Port) {
			return false
		}
	}
	return true
}

// withConfig returns a prober for cfg that inherits p's health state. cfg must satisfy sameTargets, but
// other settings of the nodes may differ.
func (p *prober) withConfig(cfg *Config) *prober {
	next := newProber(cfg)
	for i := range p.health {
		p.health[i].mu.Lock()
		next.health[i].hasResult, next.health[i].up, next.health[i].err = p.health[i].hasResult, p.health[i].up, p.health[i].err
		p.health[i].mu.Unlock()
	}
	next.completedRounds.Store(p.completedRounds.Load())
	return next
}

// currentNodes returns a copy of the nodes, with the unhealthy ones marked as excluded.
func (p *prober) currentNodes() []Node {
	out := make([]Node, len(p.nodes))
	copy(out, p.nodes)
	for i := range out {
		h := &p.health[i]
		h.mu.Lock()
		if h.hasResult && !h.up && out[i].Excluded == "" {
			out[i].Excluded = ExcludedUnhealthy + ": " + h.err
		}
		h.mu.Unlock()
	}
	return out
}

// probeAll checks every node once.
func (p *prober) probeAll(ctx context.Context) {
	if p.probeConfig.Kind != "off" && p.check != nil {
		var group errgroup.Group
		group.SetLimit(probesMax)
		for i := range p.nodes {
			group.Go(func() error {
				err := p.probeNode(ctx, &p.nodes[i])
				if ctx.Err() == nil {
					p.health[i].record(err, &p.probeConfig)
				}
				return nil
			})
		}
		_ = group.Wait()
	}
	p.completedRounds.Add(1)
}

// record updates the state with the result of a check. The first result takes effect immediately.
func (h *nodeHealth) record(err error, probe *Probe) {
	h.mu.Lock()
	defer h.mu.Unlock()
	up := err == nil
	if !up {
		h.err = err.Error()
	}
	if h.hasResult && up == h.up {
		h.contraryResults = 0
		return
	}
	h.contraryResults++
	if !h.hasResult || up && h.contraryResults >= probe.Pass || !up && h.contraryResults >= probe.Fail {
		h.hasResult, h.up, h.contraryResults = true, up, 0
	}
}

// probeNode checks the addresses of a node, and returns the first error.
func (p *prober) probeNode(ctx context.Context, n *Node) error {
	ctx, cancel := context.WithTimeout(ctx, p.probeConfig.Timeout)
	defer cancel()
	port := p.probeConfig.Port
	if port == 0 {
		port = n.Port
	}
	for _, a := range n.Addresses {
		at := net.JoinHostPort(a.String(), strconv.Itoa(port))
		if err := p.check(ctx, p.probeConfig, at); err != nil {
			return fmt.Errorf("%s: %w", at, err)
		}
	}
	return nil
}

// runProbes checks the nodes periodically until ctx is done.
func (r *Responder) runProbes(ctx context.Context) error {
	for {
		r.mu.Lock()
		p := r.prober
		r.mu.Unlock()
		p.probeAll(ctx)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(p.probeConfig.Interval):
		}
	}
}
