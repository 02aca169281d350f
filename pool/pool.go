// Package pool tracks the endpoints of a service and chooses one for each request. Packages
// origin and stream use it. It uses HTTP only for health checks.
//
//	static list --+                     +--> health checks (health.go) --> up or down
//	              +--> endpoints -------+
//	DNS ----------+   (discover.go)     +--> breaker (breaker.go) <--+
//	                       |                                         | outcomes
//	Pick: take a concurrency slot (limit.go)                         |
//	   -> best tier with a usable endpoint -> policy (choose.go) -> Lease
//
// An endpoint is usable if it passes its health checks (or has none) and its circuit breaker
// is closed or allows a test request. A URL that fails on every endpoint counts against none
// of them (blame.go), and no client can take all slots (share.go). A lower priority is used
// only if no endpoint of a higher priority is usable. If more than a configured share of the
// pool is unusable, all endpoints are tried: the rest could not carry the load, or this node
// may be the one that is disconnected.
//
// A Lease counts as a request in flight until Done. Observe reports its outcome as soon as it
// is known, because a response body may take hours. An endpoint's state belongs to its
// address, and survives reloads and DNS updates that keep the address.
//
// One lock guards endpoints, breakers and policies; a choice is brief and happens only on
// misses. The concurrency limit has its own lock. The locks are never held together, or
// across I/O or callbacks.
package pool

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// Pool is the endpoints of one service. Safe for concurrent use.
type Pool struct {
	log   *slog.Logger
	limit limit
	stats Stats

	mu          sync.Mutex
	cfg         Config // with defaults
	endpoints   []*endpoint
	discovered  []Endpoint // by DNS, the last good answer
	readyClosed bool       // DNS has answered or failed once, or is not used
	resolved    resolution
	tables      map[tableKey]*maglev // emptied when the endpoints change
	generation  int                  // counts those changes
	scratch     []*endpoint
	failingURLs failingURLs

	ready   chan struct{} // closed once asked
	changed chan struct{} // endpoints or configuration: wakes Run
}

// resolution is how the last look-up in DNS went.
type resolution struct {
	at, next time.Time
	err      error
}

// New returns a pool. It asks and probes nobody: Run does. log may be nil.
func New(cfg Config, log *slog.Logger) (*Pool, error) {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	p := &Pool{log: log, ready: make(chan struct{}), changed: make(chan struct{}, 1), failingURLs: failingURLs{}}
	if err := p.Apply(cfg); err != nil {
		return nil, err
	}
	return p, nil
}

// Apply changes the configuration. Endpoints that stay keep their state and the
// leases on them; leases on others end as they began. After an error nothing has
// changed.
func (p *Pool) Apply(cfg Config) error {
	var problems []error
	cfg.Validate(func(path, problem string) { problems = append(problems, fmt.Errorf("%s: %s", path, problem)) })
	if len(problems) > 0 {
		return errors.Join(problems...)
	}
	cfg = cfg.WithDefaults()
	p.limit.apply(cfg.Concurrency, *cfg.Queue)
	p.mu.Lock()
	first := p.cfg.Policy == ""
	p.cfg = cfg
	if cfg.Discover.Name == "" {
		p.discovered = nil
		p.markReady()
	}
	gone := p.rebuildEndpoints(!first)
	p.mu.Unlock()
	p.notifyGone(gone)
	p.wake()
	return nil
}

// answered lets those go on who wait for the first answer of DNS. Called with mu held.
func (p *Pool) markReady() {
	if !p.readyClosed {
		p.readyClosed = true
		close(p.ready)
	}
}

func (p *Pool) wake() {
	select {
	case p.changed <- struct{}{}:
	default:
	}
}

// drop tells the owner of addresses that nobody will be sent to any more.
func (p *Pool) notifyGone(gone []string) {
	p.mu.Lock()
	callback := p.cfg.Gone
	p.mu.Unlock()
	if callback == nil {
		return
	}
	for _, address := range gone {
		callback(address)
	}
}

// renew makes the list of endpoints from those configured and those found, and
// returns the addresses that left it. Newcomers start slowly where slow says so.
// Called with mu held.
func (p *Pool) rebuildEndpoints(slowStart bool) (gone []string) {
	old := make(map[string]*endpoint, len(p.endpoints))
	for _, e := range p.endpoints {
		old[e.address] = e
	}
	now := time.Now()
	slowStart = slowStart && len(old) > 0
	p.generation++
	var next []*endpoint
	for i, spec := range slices.Concat(p.cfg.Endpoints, p.discovered) {
		spec = spec.withPort(p.cfg.Port)
		if slices.ContainsFunc(next, func(e *endpoint) bool { return e.address == spec.Address }) {
			continue
		}
		if len(next) == endpointsMax {
			p.stats.EndpointsDropped.Add(1)
			continue
		}
		e := old[spec.Address]
		if e == nil {
			e = &endpoint{address: spec.Address, up: true, since: now, generation: p.generation}
			if slowStart {
				e.recovered = now
			}
		}
		delete(old, spec.Address)
		e.spec, e.discovered = spec, i >= len(p.cfg.Endpoints)
		if p.cfg.Breaker.Off {
			e.breaker = breaker{trials: e.breaker.trials}
		}
		next = append(next, e)
	}
	for address, e := range old {
		e.removed = true
		e.endFirstCheck()
		gone = append(gone, address)
	}
	p.endpoints = next
	p.tables = map[tableKey]*maglev{}
	p.planChecks()
	return gone
}

// Run looks up names and probes endpoints until ctx ends, and returns when all
// that it started is gone. A pool that needs neither works without.
func (p *Pool) Run(ctx context.Context) error {
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	discovering := &task{run: p.discover}
	probing := map[*endpoint]*task{}
	for {
		p.mu.Lock()
		cfg, endpoints := p.cfg, slices.Clone(p.endpoints)
		p.mu.Unlock()
		discovering.restart(ctx, &work, cfg.Discover.key(), cfg.Discover.Name != "")
		for _, e := range endpoints {
			if probing[e] == nil {
				probing[e] = &task{run: func(ctx context.Context) { p.runProbes(ctx, e) }}
			}
			probing[e].restart(ctx, &work, cfg.Health.key(), cfg.Health.Type != HealthOff)
		}
		for e, t := range probing {
			if !slices.Contains(endpoints, e) {
				t.stop()
				delete(probing, e)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-p.changed:
		}
	}
}

// task is a goroutine that is started anew when what it works by changes.
type task struct {
	key    string
	run    func(context.Context)
	cancel context.CancelFunc // nil while it does not run
}

func (t *task) restart(ctx context.Context, work *sync.WaitGroup, key string, wanted bool) {
	if t.cancel != nil && t.key == key && wanted {
		return
	}
	t.stop()
	t.key = key
	if !wanted {
		return
	}
	ctx, t.cancel = context.WithCancel(ctx)
	work.Go(func() { t.run(ctx) })
}

func (t *task) stop() {
	if t.cancel != nil {
		t.cancel()
		t.cancel = nil
	}
}

// Hint says what a request wants of a choice.
type Hint struct {
	// Hash of what shall always lead to the same endpoint; for policy maglev.
	Hash uint64
	// Sticky says that Hash identifies a session. It then decides under any policy, and the
	// request is not diverted to another endpoint's trial.
	Sticky bool
	// Silence, if not 0, avoids endpoints at which URL has just failed and that have sent
	// no response to anyone for this long.
	Silence time.Duration
	// User says who asks, and for what: what fails at one URL must not count as if all did.
	User
	// Prefer is the address to take if it is usable; "" for none.
	Prefer string
	// Avoid lists addresses that were tried already. Others are preferred, of
	// lower priority too; where there are none, they are not avoided.
	Avoid []string
	// Only refuses what Avoid lists, and does not wait for a slot: for a second
	// request beside one that is under way.
	Only bool
	// Steady asks for an endpoint that is not on trial, where there is one: for a
	// request that cannot be sent again.
	AvoidTrial bool
}

// UnavailableError says that no endpoint may be asked.
type UnavailableError struct {
	// RetryAfter is when one may be, at the earliest; 0 if nobody knows.
	RetryAfter time.Duration
	Endpoints  int // that there are
}

// Error says how many there are.
func (e *UnavailableError) Error() string {
	if e.Endpoints == 0 {
		return "no endpoint is known"
	}
	return fmt.Sprintf("none of %d endpoints is usable", e.Endpoints)
}

// ErrQueueFull says that all slots are taken and too many wait for one.
var ErrQueueFull = errors.New("the concurrency limit is reached and the queue is full")

// ErrQueueTimeout says that no slot came free in time.
var ErrQueueTimeout = errors.New("timed out in the queue: the concurrency limit is reached")

// Pick chooses an endpoint, and waits for a slot where as many requests are under
// way as may be. Errors are *UnavailableError, ErrQueueFull, ErrQueueTimeout or
// that of ctx.
func (p *Pool) Pick(ctx context.Context, hint Hint) (*Lease, error) {
	l := new(Lease)
	if err := p.PickTo(ctx, hint, l); err != nil {
		return nil, err
	}
	return l, nil
}

// PickTo is Pick into a lease of the caller's, of which an earlier use has ended.
func (p *Pool) PickTo(ctx context.Context, hint Hint, l *Lease) error {
	if err := p.awaitDNS(ctx); err != nil {
		return err
	}
	if !p.limit.tryAcquire(hint.User) {
		// Who will find nobody need not queue for it.
		maxWait, err := p.checkAvailable(hint)
		if err != nil {
			return err
		}
		if err := p.limit.acquire(ctx, hint.User, maxWait, &p.stats); err != nil {
			return err
		}
	}
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	e, kind := p.choose(now, hint)
	for e != nil && kind == pickNormal && p.awaitFirstCheck(ctx, e) {
		retry := hint
		if retry.Prefer == "" {
			retry.Prefer = e.address // if it has passed
		}
		now = time.Now()
		e, kind = p.choose(now, retry)
	}
	if e == nil {
		p.limit.releaseSlot(hint.User)
		p.stats.Unavailable.Add(1)
		return p.unavailable(now)
	}
	p.stats.Picks.Add(1)
	e.picks++
	e.inflight++
	*l = Lease{pool: p, e: e, tier: e.spec.Priority, user: hint.User, trial: kind == pickTrial, forced: kind == pickForced, outages: e.outages}
	return nil
}

// wait waits for the first answer of DNS.
func (p *Pool) awaitDNS(ctx context.Context) error {
	select {
	case <-p.ready:
		return nil
	default:
	}
	timeout := time.NewTimer(readyTimeout)
	defer timeout.Stop()
	select {
	case <-p.ready:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	case <-timeout.C:
		return nil
	}
}

// check says whether anybody is usable, and how long a slot may be waited for.
func (p *Pool) checkAvailable(hint Hint) (maxWait time.Duration, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if candidates, _ := p.candidates(now, hint); len(candidates) == 0 {
		p.stats.Unavailable.Add(1)
		return 0, p.unavailable(now)
	}
	if hint.Only {
		return 0, nil
	}
	return p.cfg.QueueTimeout, nil
}

// Has says whether an address is an endpoint now.
func (p *Pool) Has(address string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.endpoints, func(e *endpoint) bool { return e.address == address })
}

// Find returns the first endpoint address that matches, or "". match must not use the pool.
func (p *Pool) Find(match func(address string) bool) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.endpoints {
		if match(e.address) {
			return e.address
		}
	}
	return ""
}

// Spare says whether there is a usable endpoint beside those that hint avoids, and not
// one at which its URL failed when it was last asked for.
func (p *Pool) HasAlternative(hint Hint) bool {
	hint.Only = true
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	list, _ := p.candidates(now, hint)
	return slices.ContainsFunc(list, func(e *endpoint) bool { return !p.failingURLs.isFailing(now, p.cfg.Breaker.Window, hint.URL, e) })
}

// unavailable says when the first breaker lets a trial through, or the next probe
// may bring somebody up. Called with mu held.
func (p *Pool) unavailable(now time.Time) error {
	first := time.Duration(0)
	for _, e := range p.endpoints {
		wait := p.cfg.Health.Interval
		if e.up {
			wait = max(e.breaker.until.Sub(now), time.Second)
		}
		if first == 0 || wait < first {
			first = wait
		}
	}
	if len(p.endpoints) == 0 {
		first = max(p.resolved.next.Sub(now), time.Second)
	}
	return &UnavailableError{RetryAfter: first, Endpoints: len(p.endpoints)}
}
