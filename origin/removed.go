package origin

// removed.go keeps the origins that reloads have removed or renamed. Requests in flight keep their routes, and so may
// still need one, as for the next slice of a download. They get no health checks, and keep no idle connection.

import (
	"maps"
	"slices"
	"time"
)

const (
	removedOriginLifetime = time.Hour
	// removedOriginsMax is as many as one configuration can have. Beyond it, the earliest are dropped.
	removedOriginsMax = 20_000
)

type removedOrigin struct {
	upstream *upstream
	at       time.Time
}

func (o removedOrigin) expired() bool { return time.Since(o.at) >= removedOriginLifetime }

// find returns the origin with this name, which may have been removed, or nil.
func (t *Transport) find(name string) *upstream {
	if up := (*t.upstreams.Load())[name]; up != nil {
		return up
	}
	if o, ok := (*t.removed.Load())[name]; ok && !o.expired() {
		return o.upstream
	}
	return nil
}

// keepRemoved records the origins of old that next lacks, and drops those that have expired. The caller holds mu,
// and activates next afterwards.
func (t *Transport) keepRemoved(old, next map[string]*upstream) {
	removed := maps.Clone(*t.removed.Load())
	maps.DeleteFunc(removed, func(_ string, o removedOrigin) bool { return o.expired() })
	now := time.Now()
	for name, up := range old {
		if next[name] == nil {
			removed[name] = removedOrigin{up, now}
		}
	}
	if excess := len(removed) - removedOriginsMax; excess > 0 {
		byTime := func(a, b string) int { return removed[a].at.Compare(removed[b].at) }
		for _, name := range slices.SortedFunc(maps.Keys(removed), byTime)[:excess] {
			delete(removed, name)
		}
	}
	t.removed.Store(&removed)
}
