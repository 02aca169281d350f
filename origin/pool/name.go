package pool

// name.go resolves the name of an endpoint, for requests, health checks and streams alike. Every dial
// asks DNS. The last answer is used only if that lookup is slow or fails.

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"edgecdn/internal/listen"
)

const (
	// lookupPatience is the age at which a lookup is slow. A short timeout reduces it to a quarter of itself.
	lookupPatience = time.Second
	// hastyQueryTimeout is how long the second of two lookups waits for each name server.
	hastyQueryTimeout = 500 * time.Millisecond
	// addressLifetime is how long an address is kept after it was in an answer or worked. It is short
	// because another site's container may get the address.
	addressLifetime = 5 * time.Minute
	// hiddenFailureDelay is how long lookups fail before that is reported, although known addresses work.
	hiddenFailureDelay = time.Minute
)

// Name is the host name of an endpoint, with its last known addresses. It is nil for an IP address or a socket.
type Name struct {
	pool    *Pool
	host    string
	resolve func(ctx context.Context, host string, strict bool) ([]netip.Addr, error)

	mu      sync.Mutex
	known   []knownAddress // the last answer, without the addresses that have since failed
	pending *lookup
	failing bool // the last lookup failed
	outage  resolverOutage
	heldAt  time.Time // the last call of Hold that returned true
}

// resolverOutage is a series of lookups that got no answer.
type resolverOutage struct {
	first, last time.Time
	err         error
}

type knownAddress struct {
	addr   netip.Addr
	goodAt time.Time
}

// lookup is shared by all dials that start while it runs. It outlives them, so that a late answer serves the next one.
type lookup struct {
	started time.Time
	done    chan struct{} // closed once found and err are set
	found   []netip.Addr
	err     error
}

func (p *Pool) newName(address string) *Name {
	host, _ := splitHostPort(address)
	_, isSocket := SocketPath(address)
	if isSocket || isIP(host) {
		return nil
	}
	return &Name{pool: p, host: host, resolve: nameServerDialer(new(net.Dialer).DialContext).resolve}
}

// Name returns the name in an endpoint's address. The endpoint may have left the pool.
func (p *Pool) Name(address string) *Name {
	p.mu.Lock()
	defer p.mu.Unlock()
	if i := slices.IndexFunc(p.endpoints, func(e *endpoint) bool { return e.address == address }); i >= 0 {
		return p.endpoints[i].name
	}
	return p.newName(address)
}

// Name returns the name of the endpoint.
func (l *Lease) Name() *Name { return l.endpoint.name }

// nameServerDialer connects to a name server of the system.
type nameServerDialer func(ctx context.Context, network, address string) (net.Conn, error)

// resolve asks the system's resolver. A strict lookup fails if any of its queries does.
//
// The resolver waits for a silent name server as long as a whole dial may take. So a slow lookup is joined by one
// that soon moves to the next server. Only its success counts, and it is strict, so it skips no search domain.
func (dial nameServerDialer) resolve(ctx context.Context, host string, strict bool) ([]netip.Addr, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	early := make(chan []netip.Addr, 1)
	defer time.AfterFunc(lookupPatience, func() {
		if found, err := lookupAddresses(ctx, &net.Resolver{StrictErrors: true, Dial: dial.hastily}, host); err == nil {
			early <- found
			cancel()
		}
	}).Stop()
	found, err := lookupAddresses(ctx, &net.Resolver{StrictErrors: strict, Dial: dial}, host)
	if len(early) > 0 {
		return <-early, nil
	}
	return found, err
}

func (dial nameServerDialer) hastily(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := dial(ctx, network, address)
	if err == nil {
		time.AfterFunc(hastyQueryTimeout, func() { _ = conn.Close() }) // the resolver would replace a deadline
	}
	return conn, err
}

func lookupAddresses(ctx context.Context, r *net.Resolver, host string) (found []netip.Addr, err error) {
	ips, err := r.LookupIPAddr(ctx, host) // LookupNetIP drops zones
	for _, ip := range ips {
		addr, _ := netip.AddrFromSlice(ip.IP)
		found = append(found, addr.Unmap().WithZone(ip.Zone))
	}
	return found, err
}

func isNotFound(err error) bool {
	e, ok := errors.AsType[*net.DNSError](err)
	return ok && e.IsNotFound
}

// keepsAddresses is false for a name of one label, which is usually a container's. Its lookups may fail because
// the container has stopped, and another one may then get its address.
func (n *Name) keepsAddresses() bool {
	return strings.Contains(strings.TrimSuffix(n.host, "."), ".")
}

// Hold reports whether a caller may keep its own copy of an address after a failed lookup. If so, a failure of the
// resolver is still reported after the known addresses have expired.
func (n *Name) Hold() bool {
	if !n.keepsAddresses() {
		return false
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.heldAt = time.Now()
	return true
}

// Lookup asks DNS, and may remember the answer. Only a strict lookup is sure to return all addresses.
func (n *Name) Lookup(ctx context.Context, strict bool) ([]netip.Addr, error) {
	found, err := n.resolve(ctx, n.host, strict)
	if !strict && isNotFound(err) && len(n.lastKnown()) > 0 {
		found, err = n.resolve(ctx, n.host, true) // "not found" may hide a failure of the query that matters
	}
	answered := err == nil || isNotFound(err)
	if strict && !answered {
		n.startLookup() // shows whether dials are affected: they need only one query to succeed
		return found, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if answered || time.Since(n.outage.last) >= addressLifetime {
		n.outage = resolverOutage{}
	}
	if !answered {
		n.outage = resolverOutage{first: cmp.Or(n.outage.first, time.Now()), last: time.Now(), err: err}
	}
	if answered && n.keepsAddresses() {
		n.known = nil
		for _, addr := range found {
			n.known = append(n.known, knownAddress{addr, time.Now()})
		}
	}
	return found, err
}

// hiddenFailure describes a lasting failure of the resolver that known addresses hide, or returns "".
func (n *Name) hiddenFailure() string {
	if n == nil {
		return ""
	}
	n.mu.Lock()
	outage, held := n.outage, time.Since(n.heldAt) < addressLifetime
	n.mu.Unlock()
	if outage.last.Sub(outage.first) < hiddenFailureDelay || (!held && len(n.lastKnown()) == 0) {
		return ""
	}
	return outage.err.Error() + "; the last known address is used until it fails"
}

func (n *Name) startLookup() *lookup {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pending == nil {
		n.pending = &lookup{started: time.Now(), done: make(chan struct{})}
		go n.run(n.pending)
	}
	return n.pending
}

func (n *Name) run(l *lookup) {
	defer close(l.done)
	l.found, l.err = n.Lookup(context.Background(), false) // limited by the resolver's own timeouts
	n.mu.Lock()
	wasFailing := n.failing
	n.pending, n.failing = nil, l.err != nil
	n.mu.Unlock()
	if l.err == nil {
		n.pool.stats.Resolutions.Add(1)
	} else if n.pool.stats.ResolutionsFailed.Add(1); !wasFailing {
		n.pool.log.Warn("pool: DNS lookup failed", "name", n.host, "err", l.err)
	}
}

func (n *Name) lastKnown() (addresses []netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.known = slices.DeleteFunc(n.known, func(k knownAddress) bool { return time.Since(k.goodAt) >= addressLifetime })
	for _, k := range n.known {
		addresses = append(addresses, k.addr)
	}
	return addresses
}

// Worked restarts the lifetime of addr, if it is still known.
func (n *Name) Worked(addr netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := slices.IndexFunc(n.known, func(k knownAddress) bool { return k.addr == addr }); i >= 0 {
		n.known[i].goodAt = time.Now()
	}
}

func (n *Name) forget(addr netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.known = slices.DeleteFunc(n.known, func(k knownAddress) bool { return k.addr == addr })
}

// Dialer returns a function that resolves the name and calls dial with its addresses, all within timeout.
func (n *Name) Dialer(dial listen.DialFunc, timeout time.Duration) listen.DialFunc {
	if n == nil {
		return dial
	}
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, port := splitHostPort(address)
		return n.connect(ctx, network, min(lookupPatience, timeout/4), func(ctx context.Context, addr netip.Addr) (net.Conn, error) {
			conn, err := dial(ctx, network, net.JoinHostPort(addr.String(), port))
			switch {
			case err == nil && network == "tcp": // a UDP dial proves nothing
				n.Worked(addr)
			case err != nil && ctx.Err() != context.Canceled && !IsLocalExhaustion(err):
				n.forget(addr)
			}
			return conn, err
		})
	}
}

// connect dials the addresses of a new lookup. If that is slow or fails, it first tries the last known ones.
func (n *Name) connect(ctx context.Context, network string, patience time.Duration, dial addressDialer) (conn net.Conn, err error) {
	l := n.startLookup()
	for slow := time.After(patience - time.Since(l.started)); ; {
		select {
		case <-slow:
			if known := n.lastKnown(); len(known) > 0 {
				if conn, err = dial.race(ctx, known); err == nil || ctx.Err() != nil {
					return conn, err
				}
			}
		case <-l.done:
			found := l.found
			if l.err != nil {
				found = n.lastKnown()
			}
			if len(found) == 0 {
				return nil, &net.OpError{Op: "dial", Net: network, Err: l.err}
			}
			return dial.race(ctx, found)
		case <-ctx.Done():
			timeout := ctx.Err() == context.DeadlineExceeded
			return nil, &net.OpError{Op: "dial", Net: network, Err: &net.DNSError{Err: "no answer in time", Name: n.host, IsTimeout: timeout, UnwrapErr: ctx.Err()}}
		}
	}
}
