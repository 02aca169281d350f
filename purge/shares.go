package purge

// shares.go keeps one site's purges from taking the space of the others.
//
// While a node is full, the cluster still accepts a reserve of purges. A full node holds the latest purges of
// the cluster, and every node has those in its log. So each node can tell who has filled that node, even
// after its own sweep or restart, and no message says so. Package share then divides the reserve.

import (
	"slices"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/authority"
	"edgecdn/internal/share"
)

const (
	// unitsMax is how many units fill a node. A unit is a name in the cache's table, an entry of the log, or
	// unitBytes of the log.
	unitsMax, unitBytes = 1 << 18, 1 << 10
	// reserveUnits is the largest reserve of which a holder of unitsMax gets nothing.
	reserveUnits = unitsMax / 4
)

// usage is the space that a purge takes until it is swept. Its client is the actor, and its group is the
// host of its first target.
type usage struct {
	holder share.Holder[uint64]
	units  int
}

func hashActor(name string) uint64 { return xxh3.HashString(name) }

func usageOf(e *Entry, encodedBytes int) usage {
	u := usage{holder: share.Holder[uint64]{Client: hashActor(e.Actor)}}
	if host := e.Purges[0].Host; host != "" {
		u.holder.Group = xxh3.HashString(authority.WithoutPort(host))
	}
	for i := range e.Purges {
		u.units += e.Purges[i].EstimateNames()
	}
	u.units = max(u.units, 1+encodedBytes/unitBytes)
	return u
}

// reserve exists while some node is full.
type reserve struct {
	openedAt time.Time
	ledger   share.Ledger[uint64] // the purges that filled the node, and those since
	limit    int
}

// openReserve returns a reserve whose ledger begins with the latest purges.
func (l *Log) openReserve() *reserve {
	r := &reserve{openedAt: time.Now()}
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range slices.Backward(l.index) {
		if r.ledger.Used() >= unitsMax {
			break
		}
		r.ledger.Take(l.index[i].usage.holder, l.index[i].usage.units)
	}
	r.limit = r.ledger.Used() + l.tuning.reserveUnits
	return r
}

// take records a purge if its share allows that. A peer's purge beyond its share is applied too, but takes
// nothing from the others: it was already on its way, and the higher limits for peers' purges cover it.
func (r *reserve) take(u usage) share.Verdict {
	verdict := r.ledger.Check(u.holder, u.units, r.limit)
	if verdict == share.Allowed {
		r.ledger.Take(u.holder, u.units)
	}
	return verdict
}

// queueSlots returns what an operator's purge takes of tuning.pendingMax. A large purge takes several slots.
func (l *Log) queueSlots(p *pendingPurge) (holder share.Holder[uint64], slots int) {
	t := &l.tuning
	slots = (len(p.rawEntry)*t.pendingMax + t.pendingBytesMax - 1) / t.pendingBytesMax
	return share.Holder[uint64]{Client: p.usage.holder.Client}, slots
}
