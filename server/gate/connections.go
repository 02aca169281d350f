package gate

// connections.go is the registry of connections, of all protocols: how many there are
// in all, from one address and from one network, how many of them shake hands, and who
// is to be told when the node drains. Tables hold who is connected and nobody else, so
// that limits.connections bounds them too.

import (
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/access"
	"edgecdn/message"
)

// prefixShare is the part of all handshakes under way that one network may have.
const prefixShareDivisor = 4

// Served is a connection that a protocol is spoken on.
type Conn interface {
	// Drain has the client go elsewhere: an idle connection ends, others when what is
	// under way is answered. It does not wait.
	Drain()
	// Cut closes the connection at once. It does not wait.
	Abort()
}

// Connections are those of all listeners.
type Connections struct {
	gate  *Gate
	rates *access.Buckets // new handshakes, by network

	backlog  backlog
	quicLoad quicLoad

	draining atomic.Bool // set with mu held
	stopping atomic.Bool // likewise
	retired  atomic.Bool // likewise
	refusing atomic.Bool

	mu                sync.Mutex // guards what follows
	conns             map[Conn]message.Proto
	aborted           bool
	open              int
	handshakes        int
	addresses         map[netip.Addr]int
	networks          map[netip.Prefix]networkCounts
	handshakeBucket   time.Time // when as many new handshakes a second as may be will have been
	unvalidatedBucket time.Time // the same of QUIC clients whose address is not proven
}

// network is what one has at a time.
type networkCounts struct{ open, handshakes int }

func newConnections(g *Gate) *Connections {
	return &Connections{gate: g, rates: access.NewBuckets(), conns: map[Conn]message.Proto{},
		addresses: map[netip.Addr]int{}, networks: map[netip.Prefix]networkCounts{}}
}

// Add notes a connection that speaks p, 0 while that is not known. draining: the client
// is to be told with its first request, for some clients fail that otherwise instead of
// going elsewhere with it. ok is false where the connection is to be closed unserved.
func (r *Connections) Add(p message.Proto, s Conn) (draining, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.aborted || p == 0 && r.stopping.Load() {
		return false, false
	}
	r.conns[s] = p
	if p > 0 {
		r.gate.stats.ConnectionsAccepted[p-1].Add(1)
		r.gate.stats.ConnectionsOpen[p-1].Add(1)
	}
	return r.draining.Load(), true
}

// Remove is called when the connection has ended.
func (r *Connections) Remove(s Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if p := r.conns[s]; p > 0 {
		r.gate.stats.ConnectionsOpen[p-1].Add(-1)
	}
	delete(r.conns, s)
}

// Drain has all clients go elsewhere, those to come included. stop says that the node
// stops: nobody comes any more.
func (r *Connections) Drain(stop bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining.Store(true)
	r.stopping.Store(stop)
	r.each(Conn.Drain)
}

// Resume takes Drain back for connections that have not been told.
func (r *Connections) Resume() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining.Store(false)
}

// Draining reports whether clients are told to go elsewhere, Stopping whether the node
// stops.
func (r *Connections) Draining() bool { return r.draining.Load() }

// Stopping reports whether the server has begun to stop; see Draining.
func (r *Connections) Stopping() bool { return r.stopping.Load() }

// Cut closes all connections, those to come included.
func (r *Connections) Abort() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.draining.Store(true)
	r.aborted = true
	r.each(Conn.Abort)
}

// Each calls do, which must not wait, for each connection.
func (r *Connections) Each(do func(Conn)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.each(do)
}

func (r *Connections) each(do func(Conn)) {
	for s := range r.conns {
		do(s)
	}
}

// Open returns how many connections there are.
func (r *Connections) Open() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.open
}

// Admission is a connection as the limits count it. Its methods are for one goroutine
// at a time, but for Leave.
type Admission struct {
	connections *Connections
	client      netip.Addr // invalid while unknown
	network     netip.Prefix
	handshaking bool // guarded by connections.mu
	released    atomic.Bool
}

// Admit counts a connection; false where there are too many.
func (r *Connections) Admit() (*Admission, bool) {
	limits := r.gate.Limits()
	r.mu.Lock()
	full, lowMemory := r.open >= limits.Connections, int64(r.open) >= r.gate.memory.connections.Load()
	if !full && !lowMemory {
		r.open++
	}
	r.mu.Unlock()
	switch {
	case full:
		return nil, r.refuse(TooManyConnections)
	case lowMemory:
		return nil, r.refuse(LowMemory)
	}
	return &Admission{connections: r}, true
}

func (r *Connections) refuse(reason Refusal) bool {
	r.gate.stats.ConnectionsRefused[reason].Add(1)
	return false
}

// Identify counts the connection as the client's, where that has an address.
func (a *Admission) AdmitClient(client netip.Addr) bool {
	if !client.IsValid() {
		return true // on a unix socket
	}
	r, limits := a.connections, a.connections.gate.Limits()
	network := networkOf(client, limits)
	r.mu.Lock()
	counts := r.networks[network]
	addressFull, prefixFull := r.addresses[client] >= limits.ConnectionsPerAddress, counts.open >= limits.ConnectionsPerPrefix
	if !addressFull && !prefixFull {
		r.addresses[client]++
		counts.open++
		r.networks[network] = counts
		a.client, a.network = client, network
	}
	r.mu.Unlock()
	switch {
	case addressFull:
		return r.refuse(TooManyFromAddress)
	case prefixFull:
		return r.refuse(TooManyFromPrefix)
	}
	return true
}

func networkOf(client netip.Addr, limits *Limits) netip.Prefix {
	bits := limits.PrefixIPv6
	if client.Is4() {
		bits = limits.PrefixIPv4
	}
	prefix, _ := client.WithZone("").Prefix(bits) // fails for no address, of which there is one
	return prefix
}

// BeginHandshake lets a handshake begin. proven is false where the client's address may
// be another's: then that is not to suffer.
func (a *Admission) BeginHandshake(validated bool) bool {
	r, limits, now := a.connections, a.connections.gate.Limits(), time.Now()
	if rate := limits.HandshakeRatePerPrefix; validated && a.network.IsValid() &&
		r.rates.Take(0, a.network, time.Second/time.Duration(rate), rate) > 0 {
		return r.refuse(TooManyHandshakesPerSecondFromPrefix)
	}
	r.mu.Lock()
	counts := r.networks[a.network]
	share := max(limits.Handshakes/prefixShareDivisor, 1)
	tooMany := r.handshakes >= limits.Handshakes || a.network.IsValid() && counts.handshakes >= share
	tooFast := !tooMany && !takeToken(&r.handshakeBucket, now, limits.HandshakeRate)
	if !tooMany && !tooFast {
		r.handshakes++
		a.handshaking = true
		if a.network.IsValid() {
			counts.handshakes++
			r.networks[a.network] = counts
		}
	}
	r.mu.Unlock()
	switch {
	case tooMany:
		return r.refuse(TooManyHandshakes)
	case tooFast:
		return r.refuse(TooManyHandshakesPerSecond)
	}
	r.gate.stats.HandshakesBusy.Add(1)
	return true
}

// spend takes one of rate a second, of which a second's can be had at once.
func takeToken(fullAt *time.Time, now time.Time, rate int) bool {
	from := *fullAt
	if from.Before(now) {
		from = now
	}
	next := from.Add(time.Second / time.Duration(rate))
	if next.Sub(now) > time.Second {
		return false
	}
	*fullAt = next
	return true
}

// EndHandshake ends it, however.
func (a *Admission) EndHandshake() {
	r := a.connections
	r.mu.Lock()
	defer r.mu.Unlock()
	a.endHandshake()
}

// endHandshake is called with connections.mu held.
func (a *Admission) endHandshake() {
	if !a.handshaking {
		return
	}
	a.handshaking = false
	a.connections.handshakes--
	if counts, ok := a.connections.networks[a.network]; ok {
		counts.handshakes--
		a.connections.networks[a.network] = counts
	}
	a.connections.gate.Stats().HandshakesBusy.Add(-1)
}

// Leave is called when the connection has ended. More than once is as good.
func (a *Admission) Release() {
	if !a.released.CompareAndSwap(false, true) {
		return
	}
	r := a.connections
	r.mu.Lock()
	defer r.mu.Unlock()
	a.endHandshake()
	r.open--
	if !a.network.IsValid() {
		return
	}
	if r.addresses[a.client]--; r.addresses[a.client] <= 0 {
		delete(r.addresses, a.client)
	}
	counts := r.networks[a.network]
	if counts.open--; counts.open <= 0 {
		delete(r.networks, a.network)
	} else {
		r.networks[a.network] = counts
	}
}

// WantsProof says whether a QUIC client must prove its address (RFC 9000 8.1.2)
// before anything is kept for it: where half of a bound is used up, by whomever, so
// that those who can prove theirs get the other half.
func (r *Connections) NeedsAddressValidation(client netip.Addr) bool {
	limits := r.gate.Limits()
	r.mu.Lock()
	defer r.mu.Unlock()
	counts := r.networks[networkOf(client, limits)]
	return 2*r.open >= limits.Connections || 2*r.addresses[client] >= limits.ConnectionsPerAddress ||
		2*counts.open >= limits.ConnectionsPerPrefix || 2*r.handshakes >= limits.Handshakes ||
		2*counts.handshakes >= limits.Handshakes/prefixShareDivisor || !takeToken(&r.unvalidatedBucket, time.Now(), max(limits.HandshakeRate/2, 1))
}
