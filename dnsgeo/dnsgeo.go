// Package dnsgeo is an authoritative DNS server that answers queries for a CDN's zones with
// the nearest healthy nodes (GeoDNS). It is independent of the rest of the program: the caller
// supplies the nodes, and the zones come from its configuration.
//
// The path of a query:
//
//	respond.go  wire format: header, EDNS, size limits
//	answer.go   finds the zone and name, and the kind of answer (RFC 1034 4.3.2)
//	subnet.go   validates the raw EDNS Client Subnet option (RFC 7871)
//	place.go    locates an address with package geo, and adds the preferred PoPs
//	distance.go estimates the network distance to a PoP, with the data in gateways.go
//	pick.go     chooses addresses for a location, with reasons; a pure function
//
// Zones, locations and nodes are compiled into an immutable snapshot, which is replaced
// atomically. Each query uses a single snapshot, so an answer never mixes two of them.
package dnsgeo

import (
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Responder answers queries. New makes it, Listen opens its sockets, Run serves.
type Responder struct {
	log   *slog.Logger
	stats Stats
	snap  atomic.Pointer[snapshot]

	// mu is held while a snapshot is made of the one before.
	mu  sync.Mutex
	cfg Config
	// prober knows how the configured nodes are, shedders what nodes pass on.
	prober    *prober
	shedders  map[string]*shedder
	coldSince map[string]time.Time // since when nodes are

	sockets    sockets
	conns      connLimiter
	logCounter atomic.Uint64
	logQueue   chan queryLogEntry
	signatures *signatureCache // kept over reloads
	txtRecords []TXTRecord     // by name and value; never changed, but replaced
}

// snapshot is all that an answer depends on. The zones change with the
// configuration only, the fleet with the nodes: either pointer may stand as a
// version of what was derived from it.
type snapshot struct {
	zones      *zones
	fleet      *fleet
	txtRecords map[string]*owner // laid over the zones
}

// New compiles the configuration, which must have been validated. It opens files
// of zones and places, and no sockets.
func New(cfg Config, log *slog.Logger) (*Responder, error) {
	cfg = cfg.WithDefaults()
	z, err := compile(&cfg, nil)
	if err != nil {
		return nil, fmt.Errorf("dns: %w", err)
	}
	r := &Responder{log: log, cfg: cfg, signatures: newSignatures(), prober: newProber(&cfg), logQueue: make(chan queryLogEntry, logQueueSize)}
	r.signatures.created = &r.stats.Signatures
	r.carryOverState(z, nil, false)
	s := &snapshot{zones: z, fleet: r.buildFleet(z, r.currentNodes(time.Now()), nil)}
	r.snap.Store(s)
	// A node that has just started knows of no other in its cluster, nor of their sites.
	r.logWarnings(s.warnings(cfg.Nodes == nil || len(cfg.Nodes()) == 0))
	return r, nil
}

// warnings are those of a whole configuration.
func (s *snapshot) warnings(checkSites bool) warnings {
	var all warnings
	for _, apex := range slices.Sorted(maps.Keys(s.zones.byApex)) {
		all = append(all, s.zones.byApex[apex].warnings.withPrefix(apex)...)
	}
	all = append(all, s.zones.locator.warnings.withPrefix("places")...)
	if checkSites {
		all = append(all, s.fleet.checkSites(s.zones)...)
	}
	return append(all, s.steeringWarnings()...)
}

// Warnings lists what is taken as the configuration and its files have it, and is hardly
// meant so.
func (r *Responder) Warnings() []string { return r.snap.Load().warnings(true) }

// Apply replaces zones, places and limits. Where it fails nothing has changed.
func (r *Responder) Apply(cfg Config) error {
	cfg = cfg.WithDefaults()
	z, err := compile(&cfg, r.snap.Load().zones)
	if err != nil {
		return fmt.Errorf("dns: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	cfg.Nodes, cfg.Check = r.cfg.Nodes, r.cfg.Check
	r.carryOverState(z, r.snap.Load().zones, cfg.usesRandomSecret() && r.cfg.usesRandomSecret())
	r.cfg = cfg
	if r.prober.sameTargets(&cfg) {
		r.prober = r.prober.withConfig(&cfg)
	} else {
		r.prober = newProber(&cfg)
	}
	s := &snapshot{zones: z, fleet: r.buildFleet(z, r.currentNodes(time.Now()), r.snap.Load().fleet), txtRecords: txtOverlay(r.txtRecords)}
	r.snap.Store(s)
	r.logWarnings(s.warnings(true))
	return nil
}

// refresh looks at the nodes again, and makes a new fleet if they differ.
func (r *Responder) refresh(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := r.snap.Load()
	nodes := r.currentNodes(now)
	if !s.fleet.differs(s.zones, nodes) {
		return
	}
	r.swapSnapshot(&snapshot{zones: s.zones, fleet: r.buildFleet(s.zones, nodes, s.fleet), txtRecords: s.txtRecords})
}

// fleet makes one, and gives its sites what counts them.
func (r *Responder) buildFleet(z *zones, nodes []Node, prev *fleet) *fleet {
	f := newFleet(z, nodes, prev)
	for i := range f.sites {
		f.sites[i].stats = r.stats.site(f.sites[i].name)
	}
	return f
}

// liveNodes are the cluster's and those that are probed, as they are now.
func (r *Responder) currentNodes(now time.Time) []Node {
	nodes := r.prober.currentNodes()
	if r.cfg.Nodes != nil {
		nodes = append(nodes, r.cfg.Nodes()...)
	}
	return r.applyShedding(r.expireCold(nodes, now), now)
}

// Stats returns what the responder counts.
func (r *Responder) Stats() *Stats { return &r.stats }
