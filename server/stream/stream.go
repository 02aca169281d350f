package stream

// stream.go is one configured stream: its settings, its endpoints and its limits.

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/share"
	"edgecdn/origin/pool"
	"edgecdn/request/route"
)

// dialAttemptsMax is how many endpoints are tried for one session.
const dialAttemptsMax = 3

type stream struct {
	proxy         *Proxy
	name          string
	group         string // in the shares of memory
	log           *slog.Logger
	settings      atomic.Pointer[settings]
	pool          *pool.Pool
	resolver      resolver
	quicRoutes    quicTable
	stats         Stats
	stop          context.CancelFunc                         // stops health checks and DNS lookups
	lastWarning   atomic.Pointer[time.Time]                  // when warn last logged
	lastRefusedAt [refusedRate + 1]atomic.Pointer[time.Time] // when each limit last refused a session, to the second

	sessionBucket, replyBucket uint64 // IDs of the rate limits in Proxy.rateBuckets

	mu                sync.Mutex
	openSessions      int // sessions, including those being set up
	sessionsByAddress counts[netip.Addr]
	sessionsByNetwork counts[netip.Prefix]
	tcpSessions       map[*tcpSession]struct{}
}

// settings is a Config with its defaults, prepared for use. Immutable.
type settings struct {
	Config
	allow, deny, trustedProxies route.Addresses
	listeners                   []frontend
	frontends                   map[frontend]bool // listeners and names
}

func (c *settings) removed() bool { return len(c.frontends) == 0 }

// startStream creates a stream and starts its background tasks. cfg must be valid.
func (p *Proxy) startStream(name string, cfg Config, sets route.AddressSets) *stream {
	s := &stream{
		proxy: p, name: name, group: share.StreamGroup(name), log: p.log.With("stream", name), resolver: resolver{changed: make(chan struct{}, 1)},
		sessionBucket: xxh3.HashString(name + " sessions"), replyBucket: xxh3.HashString(name + " answers"),
		sessionsByAddress: counts[netip.Addr]{}, sessionsByNetwork: counts[netip.Prefix]{}, tcpSessions: map[*tcpSession]struct{}{},
	}
	s.pool, _ = pool.New(cfg.poolConfig(), s.log) // already validated
	s.apply(cfg, sets)
	var ctx context.Context
	ctx, s.stop = context.WithCancel(context.Background())
	p.goroutines.Go(func() { _ = s.pool.Run(ctx) }) // never fails
	p.goroutines.Go(func() { s.resolveEndpoints(ctx) })
	return s
}

func (s *stream) apply(cfg Config, sets route.AddressSets) {
	_ = s.pool.Apply(cfg.poolConfig()) // already validated
	next := &settings{
		Config: cfg, listeners: listenerKeys(s.name, &cfg), frontends: map[frontend]bool{},
		allow: sets.Add(cfg.Access.Allow), deny: sets.Add(cfg.Access.Deny), trustedProxies: route.NewAddresses(cfg.ProxyTrust),
	}
	for _, key := range next.listeners {
		next.frontends[key] = true
	}
	for _, name := range cfg.Names {
		next.frontends[frontend{name: CanonicalName(name)}] = true
	}
	s.settings.Store(next)
	s.resolver.refresh()
}

// remove makes the stream refuse new sessions and drain the open ones.
func (s *stream) remove() {
	next := *s.settings.Load()
	next.listeners, next.frontends = nil, nil
	s.settings.Store(&next)
}

// sweep ends expired TCP sessions, and reports whether the stream has sessions of any kind.
func (s *stream) sweep(now time.Time) (busy bool) {
	s.mu.Lock()
	busy = s.openSessions > 0
	sessions := make([]*tcpSession, 0, len(s.tcpSessions))
	for t := range s.tcpSessions {
		sessions = append(sessions, t)
	}
	s.mu.Unlock()
	for _, t := range sessions {
		t.sweep(now)
	}
	return busy
}

// fitsFiles reports whether a new session leaves enough file descriptors to the rest of the node. TCP sessions have two
// each, so like HTTP connections they may take half of what a share keeps free.
func (s *stream) fitsFiles(free int) bool {
	if !s.proxy.hasNeighbours.Load() {
		return free > 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return share.Allows(s.openSessions, free)
}

// refuse counts a refusal and returns false.
func (s *stream) refuse(reason refusal) bool {
	if refusedSessions <= reason && reason <= refusedRate {
		oncePerSecond(&s.lastRefusedAt[reason])
	}
	s.stats.Refused[reason].Add(1)
	return false
}

// warn logs at most one line a second.
func (s *stream) warn(message string, args ...any) {
	if oncePerSecond(&s.lastWarning) {
		s.log.Warn(message, args...)
	}
}

// oncePerSecond sets last to the current time and reports true, unless it was set less than a second ago.
func oncePerSecond(last *atomic.Pointer[time.Time]) bool {
	was := last.Load()
	return (was == nil || time.Since(*was) >= time.Second) && last.CompareAndSwap(was, new(time.Now()))
}

// hint returns the pool.Hint for a client. The hash is the same on every node. It also serves as
// User.URL, so that missing replies to one client do not open a breaker; that client just tries another
// endpoint first.
func (s *stream) hint(client netip.Addr) pool.Hint {
	address := client.As16()
	hash := xxh3.Hash(address[:])
	cfg := s.settings.Load()
	return pool.Hint{Hash: hash, Sticky: cfg.Policy == pool.PolicyMaglev, UnresponsiveAfter: cfg.AnswerTimeout, URL: hash, StrictAvoid: true}
}

// reportFailure reports an unreachable endpoint to the pool, and how long the session waited for it.
func (s *stream) reportFailure(lease *pool.Lease, err error, after time.Duration) {
	s.stats.EndpointFailures.Add(1)
	s.warn("stream: cannot reach an endpoint", "endpoint", lease.Address(), "err", err)
	lease.Observe(pool.Outcome{Kind: pool.NoConnection, Latency: after, Err: err, Fault: pool.FaultOf(err)})
}

// counts is a map of counters from which zero entries are deleted.
type counts[K comparable] map[K]int

func (c counts[K]) decrement(key K) {
	if c[key]--; c[key] == 0 {
		delete(c, key)
	}
}

func unmap(a netip.AddrPort) netip.AddrPort { return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()) }
