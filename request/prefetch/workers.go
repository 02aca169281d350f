// Package prefetch remembers which hosts have a service worker, on all nodes and across restarts.
//
// edge offers no prefetching there. A worker can drop the tag by which edge recognises its own prefetches, so that they
// would reach the origin.
package prefetch

import (
	"sync/atomic"
	"time"

	"edgecdn/cluster"
)

const (
	// A worker is remembered for retention after its last request. Its fact is written at most once per renewalInterval.
	retention       = 30 * 24 * time.Hour
	renewalInterval = 24 * time.Hour
	// hostsMax leaves room for other kinds of facts. A worker of a further host is noted under allHosts.
	hostsMax = cluster.FactsMax / 4
	allHosts = "(all)"
)

// Stats holds the counters of Workers.
type Stats struct {
	Overflows atomic.Uint64 `metric:"edge_prefetch_worker_overflows_total" help:"Service workers that ended prefetching for all hosts, because there was no room to note their own."`
}

// Workers knows the configured hosts for which a browser has requested a service worker. It is safe for concurrent use,
// and never waits for the disk or the network.
type Workers struct {
	facts *cluster.Facts
	stats Stats
	// unrecordedUntil stands in for the fact allHosts on this node, if the facts have no room even for that.
	unrecordedUntil atomic.Pointer[time.Time]
}

// NewWorkers returns the workers in facts.
func NewWorkers(facts *cluster.Facts) *Workers {
	w := &Workers{facts: facts}
	w.unrecordedUntil.Store(new(time.Time))
	return w
}

// Stats returns the counters.
func (w *Workers) Stats() *Stats { return &w.stats }

// Note records a request for a service worker of a configured host.
func (w *Workers) Note(host string) {
	if time.Until(w.Until(host)) >= retention {
		return
	}
	expires := time.Now().Add(retention + renewalInterval)
	_, known := w.facts.Get(cluster.KindServiceWorker, host)
	hasRoom := known || len(w.facts.All(cluster.KindServiceWorker)) < hostsMax
	if hasRoom && w.put(host, expires) {
		return
	}
	w.stats.Overflows.Add(1)
	if !w.put(allHosts, expires) {
		w.unrecordedUntil.Store(&expires)
	}
}

func (w *Workers) put(key string, expires time.Time) bool {
	return w.facts.Put(cluster.KindServiceWorker, key, nil, expires) == nil
}

// Until returns when a configured host stops counting as one with a service worker, or the zero time if it does not
// count as one.
func (w *Workers) Until(host string) (until time.Time) {
	if unrecorded := w.unrecordedUntil.Load(); !unrecorded.IsZero() && time.Now().Before(*unrecorded) {
		until = *unrecorded
	}
	for _, key := range [...]string{host, allHosts} {
		if fact, ok := w.facts.Get(cluster.KindServiceWorker, key); ok && fact.Expires.After(until) {
			until = fact.Expires
		}
	}
	return until
}
