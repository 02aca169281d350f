package gate

// uplink_visitors.go refuses the new visitors whose pages could not finish on a full uplink.
//
// The link has room for one loading visitor for each leastRate. Refusals begin when slow visitors fill that room, and
// clients that get less than enoughRate fill the link; see uplink.sample.

import (
	"net/netip"
	"sync"
	"time"

	"edgecdn/internal/share"
)

const (
	leastRate = enoughRate / 4
	// Refusals end refusalPeriod after the last one on a full link. If they ended at the first dip, the crowd would
	// come in at once, and no page would finish.
	refusalPeriod = 2 * time.Second
	// An admitted client is known for at least knownFor, unless knownMax others follow. So regular health checks pass,
	// and neither DNS nor a load balancer moves all clients at once.
	knownFor = time.Minute
	knownMax = 1 << 16
)

// admitToUplink reports whether the uplink admits a connection. It refuses only new visitors: a proxy's connection
// serves many, and applications do not repeat a purge. It is called with mu held.
func (r *Connections) admitToUplink(client netip.Addr) bool {
	u, g := r.uplink.Load(), r.gate
	if u == nil || !isPublic(client) {
		return true
	}
	proxies := g.trustedProxies.Load()
	if (proxies != nil && proxies.trusts(client)) || (g.hooks.MayPurge != nil && g.hooks.MayPurge(client)) {
		return true
	}
	now, id := time.Now(), share.ClientHash(client)
	isNew := r.connsByAddress[client] == 0 && !u.visitors.known.has(id, now)
	if isNew && !u.visitors.takeVacancy(now, u.state.Load().Load >= fullUplink) {
		return false
	}
	forgotten := u.visitors.known.add(id, now)
	g.stats.UplinkClientsForgotten.Add(uint64(forgotten))
	return true
}

// visitors decides on new visitors. The zero value admits all.
type visitors struct {
	known knownClients // guarded by Connections.mu

	mu sync.Mutex // guards the fields below
	// Until refusalsEnd, only vacancies new visitors are admitted before the next sample.
	refusalsEnd time.Time
	vacancies   int
}

func (v *visitors) setVacancies(n int) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.vacancies = n
}

func (v *visitors) refuseUntil(end time.Time) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.refusalsEnd = end
}

// takeVacancy reports whether a new visitor is admitted.
func (v *visitors) takeVacancy(now time.Time, linkIsFull bool) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.vacancies > 0 || !now.Before(v.refusalsEnd) {
		v.vacancies--
		return true
	}
	if linkIsFull {
		v.refusalsEnd = now.Add(refusalPeriod)
	}
	return false
}

// knownClients holds the clients of two periods. A period ends after knownFor, or with knownMax clients.
// The zero value is ready to use.
type knownClients struct {
	current, previous map[uint64]struct{}
	currentBegan      time.Time
}

func (k *knownClients) has(client uint64, now time.Time) bool {
	_, inCurrent := k.current[client]
	_, inPrevious := k.previous[client]
	age := now.Sub(k.currentBegan)
	return (inCurrent && age < 2*knownFor) || (inPrevious && age < knownFor)
}

// add returns how many clients were forgotten early to make room.
func (k *knownClients) add(client uint64, now time.Time) (forgotten int) {
	age := now.Sub(k.currentBegan)
	switch {
	case age >= 2*knownFor:
		k.beginPeriod(now, nil)
	case age >= knownFor:
		k.beginPeriod(now, k.current)
	case len(k.current) >= knownMax:
		forgotten = len(k.previous)
		k.beginPeriod(now, k.current)
	}
	k.current[client] = struct{}{}
	return forgotten
}

func (k *knownClients) beginPeriod(now time.Time, previous map[uint64]struct{}) {
	*k = knownClients{current: map[uint64]struct{}{}, previous: previous, currentBegan: now}
}
