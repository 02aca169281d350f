package view

import (
	"strings"

	"edgecdn/internal/reason"
)

// uncacheableMax limits the pairs of host and reason that are counted separately. Further
// responses count under the host otherLabel, which adds at most one pair for each reason.
const uncacheableMax = 2048

const otherLabel = "other"

// HostReason pairs a host's first configured name with a reason token from docs/guides/not-cached.md.
type HostReason struct{ Host, Reason string }

// uncacheableCounts counts the responses that could not be stored. No key comes from a client
// or an origin.
type uncacheableCounts map[HostReason]*uint64

// add counts r if it was uncacheable. Errors have their own counters.
func (u uncacheableCounts) add(r *Request) {
	if r.Kind != Uncacheable || r.Status == 0 || r.Status >= 500 || r.Route == "" {
		return
	}
	key := HostReason{r.Route, r.cause()}
	if reason.Parse(key.Reason).Text() == "" {
		key.Reason = otherLabel
	}
	if u[key] == nil && len(u) >= uncacheableMax {
		key.Host = otherLabel
	}
	if u[key] == nil {
		u[HostReason{key.Host, strings.Clone(key.Reason)}] = new(uint64)
	}
	*u[key]++
}

// Uncacheable returns the number of uncacheable responses by host and reason. It drops the
// counters of hosts that are no longer configured.
func (c *recorder) Uncacheable(configured map[string]bool) map[HostReason]uint64 {
	c.lock.Lock()
	defer c.lock.Unlock()
	all := make(map[HostReason]uint64, len(c.uncacheableCounts))
	for key, n := range c.uncacheableCounts {
		if configured[key.Host] || key.Host == otherLabel {
			all[key] = *n
		} else {
			delete(c.uncacheableCounts, key)
		}
	}
	return all
}
