package purged

// purge.go defines purges and applies them.

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/message"
)

// Kind says what a Purge names.
type Kind uint8

// The kinds of purges.
const (
	URL        Kind = iota + 1 // one target, with its query and without, and all that is stored for it: variants, values of key.headers and key.cookies
	Prefix                     // all targets of a host at and under a path
	Host                       // all targets of a host
	Group                      // all responses of a host that are in a group
	Everything                 // all there is
)

// Kinds names the kinds, by Kind - 1.
var Kinds = [...]string{"url", "prefix", "host", "group", "everything"}

// String returns the kind in one word of Kinds.
func (k Kind) String() string {
	if k >= URL && k <= Everything {
		return Kinds[k-1]
	}
	return "unknown"
}

// Purge names what is to be forgotten.
type Purge struct {
	Kind Kind
	// Soft: what is named goes stale and may be used as any stale response, for as
	// long as the response allows it. Else it is never used again, for nothing.
	Soft bool
	// Scheme as it was named, "http", "https" or "". A URL or prefix means both: behind a
	// balancer that ends TLS what clients know as https is stored as http.
	Scheme string
	// Host as Request.Host has it: lower case, without the scheme's default port.
	// Of all kinds but Everything.
	Host string
	// Name is of a URL the target in origin form, of a prefix the path, compared byte
	// for byte as it is in requests ("/a" and "/a/" are the same prefix: /a, /a?x and
	// all under /a/, not /ab), of a group its name.
	Name string
	// At is when a soft purge was made: the windows in which stale responses may be
	// used begin there, at the latest. Zero: now.
	At time.Time
}

// String writes what is purged as operators do.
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
	// ErrFull: the table of purges is at its bound and the sweep could not make
	// room in time. Nothing was purged; it may be tried again.
	ErrFull = errors.New("cache: too many purges wait for the sweep")
	// ErrInvalid: a purge that makes no sense. Nothing was purged.
	ErrInvalid = errors.New("cache: no valid purge")
)

// BootOf returns the boot that an order was made in.
func BootOf(order uint64) uint64 { return order >> bootShift }

// BeginOrder numbers the orders of this start: all are above those of every start
// with a lower boot, and below those of one with a higher. Once, before requests.
func (t *Table) BeginOrder(boot uint64) { t.purges.begin(boot << bootShift) }

// bootShift leaves room for a million purges a second during 12 days, or a thousand
// during 34 years, of one start.
const bootShift = 40

// Purge forgets what is named, at once: when it returns, no request that comes
// finds anything of it, and no fetch that began before leaves anything behind.
// All get one order. Where the table is full it waits some seconds for the sweep.
func (t *Table) Purge(all []Purge) (order uint64, err error) {
	marks, err := t.marks(all)
	if err == nil {
		order, err = t.purges.apply(marks)
	}
	if err != nil {
		return 0, err
	}
	for i := range all {
		t.stats.Purges[all[i].Kind-1].Add(1)
	}
	return order, nil
}

// Replay applies purges that were applied before under that order. At the start,
// after BeginOrder and before requests; in any order.
func (t *Table) Replay(order uint64, all []Purge) error {
	marks, err := t.marks(all)
	if err != nil {
		return err
	}
	t.purges.replay(order, marks)
	return nil
}

// SweptOrder is the highest order such that nothing is left, in memory or on disk,
// of what purges up to it named: they need not be replayed any more.
func (t *Table) SweptOrder() uint64 { return t.purges.swept.Load() }

// Check returns an ErrInvalid that says what is wrong with p, or nil.
func (p Purge) Check() error {
	wrong := func(what string) error { return fmt.Errorf("%w: %s", ErrInvalid, what) }
	switch {
	case p.Kind < URL || p.Kind > Everything:
		return wrong("unknown kind")
	case p.Scheme != "" && p.Scheme != "http" && p.Scheme != "https":
		return wrong("the scheme is http, https or empty for both")
	case p.Kind != Everything && (p.Host == "" || p.Host != strings.ToLower(p.Host) || strings.ContainsAny(p.Host, "/\n")):
		return wrong("the host must be named in lower case")
	case p.Kind == Group && p.Name == "":
		return wrong("the group must be named")
	case (p.Kind == URL || p.Kind == Prefix) && !cachekey.Possible(&message.Request{Target: p.Name}):
		return wrong("the target must be in origin form: a path that begins with a slash, without spaces")
	case p.Kind == Prefix && strings.IndexByte(p.Name, '?') >= 0:
		return wrong("a prefix is a path without a query")
	case p.Kind == Prefix && strings.Count(prefixOf(p.Name), "/") > PrefixDepthMax:
		return wrong(fmt.Sprintf("the prefix has more than %d segments", PrefixDepthMax))
	}
	return nil
}

// OrderAhead returns an order that is above all that are given out within the next
// moments, and SkipTo has all that follow be above one.
func (t *Table) OrderAhead() uint64 { return t.purges.order.Load() + 1<<20 }

// SkipTo is described at OrderAhead.
func (t *Table) SkipTo(order uint64) { t.purges.begin(order) }
