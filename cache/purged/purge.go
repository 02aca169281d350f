package purged

// purge.go defines purges and applies them.

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/request/message"
)

// Kind is the type of a Purge's target.
type Kind uint8

// The kinds of purges.
const (
	URL        Kind = iota + 1 // one target, with and without its query, including all variants and key values
	Prefix                     // all targets of a host at and under a path
	Host                       // all targets of a host
	Group                      // all responses of a host that are in a group
	Everything                 // all stored responses
)

// Kinds holds the name of each kind, indexed by Kind - 1.
var Kinds = [...]string{"url", "prefix", "host", "group", "everything"}

// String returns the kind's name in Kinds.
func (k Kind) String() string {
	if k >= URL && k <= Everything {
		return Kinds[k-1]
	}
	return "unknown"
}

// Purge selects stored responses to invalidate.
type Purge struct {
	Kind Kind
	// Soft makes the responses stale, so their stale windows still apply. Otherwise they are never used
	// again.
	Soft bool
	// Scheme is "http", "https" or "", as given. A purge always covers both: behind a load balancer that
	// terminates TLS, https URLs are stored as http.
	Scheme string
	// Host is in lower case, without the default port. Everything ignores it.
	Host string
	// Name is a target in origin form, a path prefix or a group name. Prefixes are case-sensitive and
	// match whole segments: both "/a" and "/a/" match /a, /a?x and /a/b, but not /ab.
	Name string
	// At is the time of a soft purge. Stale windows start no later than this. Zero means now.
	At time.Time
}

// String returns the name as an operator would write it.
func (p Purge) String() string {
	switch p.Kind {
	case URL:
		return p.Scheme + "://" + p.Host + p.Name
	case Group:
		return p.Name
	}
	return p.Host + p.Name
}

// PrefixDepthMax is how many segments the path of a Prefix may have.
const PrefixDepthMax = 32

var (
	// ErrFull means that the table has no space until a sweep ends. Nothing was purged.
	ErrFull = errors.New("cache: too many purges are waiting for the sweep")
	// ErrInvalid means that a purge is malformed. Nothing was purged.
	ErrInvalid = errors.New("cache: invalid purge")
)

// BootOf returns the boot number of an order.
func BootOf(order uint64) uint64 { return order >> bootShift }

// SetBootNumber makes this run's orders higher than those of all earlier boots. Call it once, before
// serving.
func (t *Table) SetBootNumber(boot uint64) { t.purges.advanceTo(boot << bootShift) }

// bootShift allows one run a million purges per second for 12 days, or a thousand for 34 years.
const bootShift = 40

// Purge applies the given purges under one order. After it returns, no new request finds a matching
// response and no earlier fetch stores one. Check Backlog before accepting a new purge.
func (t *Table) Purge(all []Purge) (order uint64, err error) {
	hashed, err := t.hashNames(all)
	if err == nil {
		order, err = t.purges.apply(hashed)
	}
	if err != nil {
		return 0, err
	}
	t.purges.chargeLog(all)
	signal(t.purges.wakeSweep) // only now, because the schedule decides by the load
	for i := range all {
		t.stats.Purges[all[i].Kind-1].Add(1)
	}
	return order, nil
}

// Backlog reports whether the table has space only for purges that other nodes have accepted, and the
// progress of the sweep.
func (t *Table) Backlog() (full bool, sweepPercent uint8) {
	return t.stats.PurgeEntries.Load() >= generationsMax, uint8(t.sweepPercent.Load())
}

// CountDelay counts a purge that has to wait for a sweep.
func (t *Table) CountDelay() { t.stats.PurgesFull.Add(1) }

// Replay reapplies logged purges under their original order, in any sequence. Call it after
// SetBootNumber and before serving.
func (t *Table) Replay(order uint64, all []Purge) error {
	hashed, err := t.hashNames(all)
	if err != nil {
		return err
	}
	t.purges.chargeLog(all)
	t.purges.replay(order, hashed)
	return nil
}

// SweptOrder returns the order up to which all purged objects are gone from memory and disk. Those purges
// need no replay.
func (t *Table) SweptOrder() uint64 { return t.purges.sweptOrder.Load() }

// Check validates p. Its errors wrap ErrInvalid.
func (p Purge) Check() error {
	invalid := func(what string) error { return fmt.Errorf("%w: %s", ErrInvalid, what) }
	switch {
	case p.Kind < URL || p.Kind > Everything:
		return invalid("unknown kind")
	case p.Scheme != "" && p.Scheme != "http" && p.Scheme != "https":
		return invalid("the scheme must be http, https or empty")
	case p.Kind != Everything && (p.Host == "" || p.Host != strings.ToLower(p.Host) || strings.ContainsAny(p.Host, "/\n")):
		return invalid("the host must be a lower-case host name")
	case p.Kind == Group && p.Name == "":
		return invalid("the cache tag is empty")
	case (p.Kind == URL || p.Kind == Prefix) && !cachekey.IsKeyable(&message.Request{Target: p.Name}):
		return invalid("the path must begin with a slash and contain no spaces")
	case p.Kind == Prefix && strings.IndexByte(p.Name, '?') >= 0:
		return invalid("a prefix must not have a query")
	case p.Kind == Prefix && strings.Count(canonicalPrefix(p.Name), "/") > PrefixDepthMax:
		return invalid(fmt.Sprintf("the prefix has more than %d segments", PrefixDepthMax))
	}
	return nil
}

// FutureOrder returns an order well above any that will be assigned in the next moments.
func (t *Table) FutureOrder() uint64 { return t.purges.order.Load() + 1<<20 }

// AdvanceOrderTo makes all later orders higher than order.
func (t *Table) AdvanceOrderTo(order uint64) { t.purges.advanceTo(order) }
