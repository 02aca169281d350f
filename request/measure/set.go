package measure

// set.go keeps measures as facts. If a measure is shortened or ended, its fact stays until the latest expiry
// that it ever had. Otherwise a node that missed the change would bring the old measure back.

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cluster"
)

const (
	activeMax = 256
	factsMax  = 2 * activeMax // with those that ended early; leaves room for other kinds of facts
)

// Errors returned by Put.
var (
	ErrNotActive = errors.New("no such measure is active: edge status lists them")
	ErrTooMany   = fmt.Errorf("the limit is %d measures, or %d with those that were ended early, and half that for a token with hosts, of which %d may be its own: block networks, or use access.deny", activeMax, factsMax, factsMax/4)
)

// Stats holds the counters of a Set.
type Stats struct {
	Refused atomic.Uint64 `metric:"edge_measures_refused_total" help:"Temporary measures refused (limit reached)."`
}

// Set holds a node's measures. It is safe for concurrent use.
type Set struct {
	facts    *cluster.Facts
	stats    Stats
	loadMu   sync.Mutex // keeps an older list from replacing a newer one
	matchers atomic.Pointer[[]matcher]
}

// Open returns the measures in facts, which must not run yet, and follows their changes.
func Open(facts *cluster.Facts) *Set {
	s := &Set{facts: facts}
	s.load()
	facts.Watch(cluster.KindMeasure, func([]cluster.Fact) { s.load() })
	return s
}

// Stats returns the counters.
func (s *Set) Stats() *Stats { return &s.stats }

func (s *Set) load() {
	s.loadMu.Lock()
	defer s.loadMu.Unlock()
	var all []matcher
	for _, f := range s.facts.All(cluster.KindMeasure) {
		// The key differs if a later release has added a condition, without which the measure would match too much.
		if m := (Measure{}); json.Unmarshal(f.Value, &m) == nil && m.isActive() && m.key() == f.Key {
			all = append(all, matcher{m, network(m.Client), network(m.Except)})
		}
	}
	slices.SortStableFunc(all, func(a, b matcher) int { return a.Expires.Compare(b.Expires) })
	s.matchers.Store(&all)
}

func (m *Measure) isActive() bool { return time.Now().Before(m.Expires) }

// Active returns the measures in force, by expiry.
func (s *Set) Active() []Measure {
	all := []Measure{}
	for _, m := range *s.matchers.Load() {
		if m.isActive() {
			all = append(all, m.Measure)
		}
	}
	return all
}

// Digest is equal on nodes that apply the same measures.
func (s *Set) Digest() string {
	text, _ := json.Marshal(s.Active()) // plain data always encodes
	return fmt.Sprintf("%x", sha256.Sum256(text))
}

// Put replaces the measure with m's Target. If it only fails to save the change, the change is in force.
// A token that is limited to hosts cannot use the second half of the room, so no customer can lock the operator out.
// Nor can its ended measures, which nobody can clear, take more than half of the customers' room.
func (s *Set) Put(m Measure, limitedToHosts bool) error {
	activeLimit, factsLimit := activeMax, factsMax
	if limitedToHosts {
		activeLimit, factsLimit = activeMax/2, factsMax/2
	}
	active := s.Active()
	old, known := s.facts.Get(cluster.KindMeasure, m.key())
	i, all := slices.IndexFunc(active, func(a Measure) bool { return a.Target == m.Target }), s.facts.All(cluster.KindMeasure)
	switch {
	case i >= 0:
	case m.Expires.IsZero():
		return ErrNotActive
	case len(active) >= activeLimit || !known && (len(all) >= factsLimit || limitedToHosts && countBy(all, m.By) >= factsLimit/2):
		s.stats.Refused.Add(1)
		return ErrTooMany
	}
	if m.Expires.IsZero() {
		m.By = active[i].By // whoever ends it
	}
	value, _ := json.Marshal(m) // plain data always encodes
	defer s.load()
	return s.facts.Set(cluster.KindMeasure, m.key(), value, slices.MaxFunc([]time.Time{old.Expires, m.Expires}, time.Time.Compare))
}

// countBy returns how many of the facts a token has ordered.
func countBy(facts []cluster.Fact, token string) (n int) {
	for _, f := range facts {
		if m := (Measure{}); json.Unmarshal(f.Value, &m) == nil && m.By == token {
			n++
		}
	}
	return n
}
