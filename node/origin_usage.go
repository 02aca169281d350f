package node

// origin_usage.go turns the origins' counters into the differences that the history records.

import (
	"iter"
	"sync"
	"time"

	"edgecdn/admin/history"
	"edgecdn/origin"
)

// removedOriginFollowedFor covers requests that began before a reload, such as a download that pauses between slices.
const removedOriginFollowedFor = time.Hour

// originUsage follows the counters of each origin. It keeps those of a removed origin until its traffic has ended,
// so that a reload loses nothing. The zero value is ready for use.
type originUsage struct {
	mu      sync.Mutex
	origins map[*origin.Stats]*followedOrigin
}

type followedOrigin struct {
	recorded   history.Origin // the counters at the last reset
	configured time.Time      // when it was last seen in the configuration
}

// follow must see each set of configured origins before a reload replaces it.
func (u *originUsage) follow(configured iter.Seq2[string, *origin.Stats]) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.origins == nil {
		u.origins = map[*origin.Stats]*followedOrigin{}
	}
	now := time.Now()
	for name, stats := range configured {
		if u.origins[stats] == nil {
			u.origins[stats] = &followedOrigin{recorded: history.Origin{Name: name}}
		}
		u.origins[stats].configured = now
	}
}

// traffic returns what the origins have counted since the last call with reset.
func (u *originUsage) traffic(reset bool) (all []history.Origin) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for stats, o := range u.origins {
		isOpen := stats.Active.Load() > 0 || stats.ConnectionsOpen.Load() > 0
		before := o.recorded
		now := history.Origin{Name: before.Name, Requests: stats.Requests.Load(), Bytes: stats.BytesReceived.Load()}
		if now != before {
			all = append(all, history.Origin{Name: now.Name, Requests: now.Requests - before.Requests, Bytes: now.Bytes - before.Bytes})
		}
		if !reset {
			continue
		}
		o.recorded = now
		if now == before && !isOpen && time.Since(o.configured) > removedOriginFollowedFor {
			delete(u.origins, stats)
		}
	}
	return all
}

func (n *node) originTraffic(reset bool) []history.Origin {
	n.originUsage.follow(n.origin.Stats())
	return n.originUsage.traffic(reset)
}
