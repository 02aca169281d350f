package metrics

// origin.go has the metrics of origins, their pools and layer 4 streams.

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/origin"
	"edgecdn/origin/pool"
	"edgecdn/server/stream"
)

func (emit Emitter) Origin(name string, s *origin.Stats) {
	label := admin.Label{Name: "origin", Value: name}
	for i := range s.Errors {
		// Most kinds never occur, so zero counters are omitted.
		if n := s.Errors[i].Load(); n > 0 {
			emit.Counter("edge_origin_errors_total", "Failed requests and truncated bodies (RFC 9209 error types).", n,
				label, admin.Label{Name: "kind", Value: string(origin.Kinds[i])})
		}
	}
	emit.histogram("edge_origin_header_seconds", "Time to response header, including connection wait.",
		origin.LatencyBounds[:], &s.HeaderTime, label)
	emit.retries(name, s)
	emit.shareRefusals(SharedOriginConnections, s.ConnectionShares.Refused.Load(), label)
	emit.shareRefusals(SharedOriginLasting, s.LastingShares.Refused.Load(), label)
	emit.Tagged(s, label)
}

// Pool emits the metrics of an origin's pool. Endpoints get no label of their own, because DNS
// discovery can yield an unbounded set of them.
func (emit Emitter) Pool(name string, state pool.State, stats *pool.Stats) {
	label := admin.Label{Name: "origin", Value: name}
	emit.endpoints("edge_origin", label, state, stats)
	emit.Gauge("edge_origin_queue", "Requests queued at the concurrency limit.", float64(state.Waiting), label)
	for _, refused := range []struct {
		reason string
		count  uint64
	}{{"unavailable", stats.Unavailable.Load()}, {"queue_full", stats.QueueFull.Load()}, {"queue_timeout", stats.QueueTimeout.Load()}} {
		emit.Counter("edge_origin_refused_total", "Attempts refused before reaching an endpoint.", refused.count, label, admin.Label{Name: "reason", Value: refused.reason})
	}
	emit.shareRefusals(SharedOriginConcurrency, stats.SlotShares.Refused.Load(), label)
	if state.Tickets {
		for i, name := range pool.RankNames {
			rank := admin.Label{Name: "rank", Value: name}
			emit.Counter("edge_origin_rank_granted_total", "Queued requests that got a slot, at origins with tickets.", stats.RankGranted[i].Load(), label, rank)
			emit.Counter("edge_origin_rank_refused_total", "Requests that the queue refused, at origins with tickets.", stats.RankRefused[i].Load(), label, rank)
		}
	}
	emit.Tagged(stats, label)
}

// endpoints emits the metrics that the pools of origins and streams share.
func (emit Emitter) endpoints(prefix string, label admin.Label, state pool.State, stats *pool.Stats) {
	byHealth, byBreaker := map[string]int{}, map[string]int{}
	for i := range state.Endpoints {
		byHealth[state.Endpoints[i].Health()]++
		byBreaker[state.Endpoints[i].Breaker]++
	}
	for _, health := range []string{"up", "down", "unprobed"} {
		emit.Gauge(prefix+"_endpoints", "Endpoints by health.", float64(byHealth[health]), label, admin.Label{Name: "health", Value: health})
	}
	for _, breaker := range []string{"closed", "open", "half-open"} {
		emit.Gauge(prefix+"_breakers", "Endpoints by circuit breaker state.", float64(byBreaker[breaker]), label, admin.Label{Name: "state", Value: breaker})
	}
	emit.Counter(prefix+"_breaker_opened_total", "Circuit breakers opened.", stats.BreakerOpened.Load(), label)
	emit.Counter(prefix+"_breaker_closed_total", "Circuit breakers closed.", stats.BreakerClosed.Load(), label)
	emit.Counter(prefix+"_breaker_waits_total", "Waits for a circuit breaker's test.", stats.TrialWaits.Load(), label)
	emit.Counter(prefix+"_endpoints_down_total", "Endpoints marked unhealthy.", stats.WentDown.Load(), label)
	emit.Counter(prefix+"_endpoints_up_total", "Endpoints marked healthy again.", stats.WentUp.Load(), label)
	emit.Counter(prefix+"_probes_total", "Health checks.", stats.Probes.Load(), label)
	emit.Counter(prefix+"_probes_failed_total", "Failed health checks.", stats.ProbesFailed.Load(), label)
	emit.Counter(prefix+"_resolutions_total", "Successful DNS lookups.", stats.Resolutions.Load(), label)
	emit.Counter(prefix+"_resolutions_failed_total", "Failed DNS lookups; known endpoints are kept.", stats.ResolutionsFailed.Load(), label)
	emit.Counter(prefix+"_endpoints_dropped_total", "Resolved endpoints ignored (limit reached).", stats.EndpointsDropped.Load(), label)
}

// retries emits an origin's metrics for retries, hedged requests and long-lived connections.
func (emit Emitter) retries(name string, s *origin.Stats) {
	label := admin.Label{Name: "origin", Value: name}
	for i, reason := range origin.RetryReasonNames {
		emit.Counter("edge_origin_retries_total", "Retries.", s.Retries[i].Load(), label, admin.Label{Name: "reason", Value: reason})
	}
	for i, reason := range origin.RefusalReasonNames {
		emit.Counter("edge_origin_retries_refused_total", "Failures not retried.", s.RetriesRefused[i].Load(), label, admin.Label{Name: "reason", Value: reason})
	}
	emit.originLongLived(label, s)
}

func (emit Emitter) Stream(state *stream.State) {
	s, label := state.Stats, admin.Label{Name: "stream", Value: state.Name}
	by := func(name, help, key string, values []string, counts []atomic.Uint64) {
		for i, value := range values {
			emit.Counter(name, help, counts[i].Load(), label, admin.Label{Name: key, Value: value})
		}
	}
	for i, transport := range stream.TransportNames {
		emit.Gauge("edge_stream_sessions", "Open sessions.", float64(s.Open[i].Load()), label, admin.Label{Name: "transport", Value: transport})
	}
	by("edge_stream_sessions_opened_total", "Sessions opened.", "transport", stream.TransportNames[:], s.Sessions[:])
	by("edge_stream_sessions_ended_total", "Sessions ended.", "reason", stream.EndReasonNames[:], s.Ended[:])
	by("edge_stream_refused_total", "Connections and datagrams refused.", "reason", stream.RefusalNames[:], s.Refused[:])
	by("edge_stream_bytes_total", "Payload bytes forwarded.", "direction", stream.DirectionNames[:], s.Bytes[:])
	by("edge_stream_packets_total", "Datagrams forwarded.", "direction", stream.DirectionNames[:], s.Packets[:])
	by("edge_stream_packets_dropped_total", "Datagrams dropped within a session.", "reason", stream.DropNames[:], s.Dropped[:])
	emit.endpoints("edge_stream", label, state.Pool, state.PoolStats)
	emit.Tagged(s, label)
}
