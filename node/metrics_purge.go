package node

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/purge"
)

func (emit emitter) purges(s *purge.Stats, replicator *purge.Replicator) {
	emit.purgeReplication(s, replicator)
	for _, g := range []struct {
		name, help string
		value      *atomic.Int64
	}{
		{"edge_purge_pending", "Purges waiting to be logged.", &s.Pending},
		{"edge_purge_entries", "Purges in the log.", &s.Entries},
		{"edge_purge_entries_unswept", "Purges whose objects are not yet deleted.", &s.EntriesUnswept},
		{"edge_purge_log_bytes", "Purge log size.", &s.Bytes},
		{"edge_purge_log_damaged_entries", "Purges in the log that were found damaged or unreadable.", &s.EntriesDamaged},
		{"edge_purge_watchers", "Purge event subscribers.", &s.Watchers},
	} {
		emit.gauge(g.name, g.help, float64(g.value.Load()))
	}
	for _, c := range []struct {
		name, help string
		value      *atomic.Uint64
	}{
		{"edge_purge_logged_total", "Purges logged.", &s.Purges},
		{"edge_purge_not_durable_total", "Purges applied but not logged; a restart may undo them.", &s.NotDurable},
		{"edge_purge_repeated_total", "Purges deduplicated by idempotency key.", &s.Repeated},
		{"edge_purge_replayed_total", "Purges replayed at startup.", &s.Replayed},
		{"edge_purge_syncs_total", "Purge log fsyncs.", &s.Syncs},
		{"edge_purge_errors_total", "Failed log writes and reads.", &s.Errors},
		{"edge_purge_log_lost_total", "Full purges caused by a lost or corrupt log.", &s.Lost},
		{"edge_purge_log_torn_bytes_total", "Unacknowledged log bytes truncated at startup.", &s.TornBytes},
		{"edge_purge_receipts_early_total", "Receipts dropped early (log too long).", &s.ReceiptsEarly},
		{"edge_purge_keys_dropped_total", "Idempotency keys evicted early.", &s.KeysDropped},
		{"edge_purge_watchers_lost_total", "Slow subscribers disconnected.", &s.WatchersLost},
		{"edge_purge_watchers_refused_total", "Subscribers refused (limit reached).", &s.WatchersFull},
	} {
		emit.counter(c.name, c.help, c.value.Load())
	}
	for _, refused := range []struct {
		reason string
		value  *atomic.Uint64
	}{{"busy", &s.Busy}, {"full", &s.Full}, {"invalid", &s.Invalid}, {"key_reused", &s.KeysReused}} {
		emit.counter("edge_purge_refused_total", "Purges refused.", refused.value.Load(),
			admin.Label{Name: "reason", Value: refused.reason})
	}
}

// purgeReplication emits the metrics of purge replication.
func (emit emitter) purgeReplication(s *purge.Stats, replicator *purge.Replicator) {
	p50, p99, waiting := replicator.Convergence()
	for percent, took := range map[string]float64{"50": p50.Seconds(), "99": p99.Seconds()} {
		emit.gauge("edge_purge_convergence_seconds", "Cluster-wide propagation time of this node's last 1024 purges.", took, admin.Label{Name: "percentile", Value: percent})
	}
	emit.gauge("edge_purge_converging", "This node's purges not yet confirmed cluster-wide.", float64(waiting))
	emit.gauge("edge_purge_fenced", "1 while older objects are hidden because purges may be missing.", float64(s.Fenced.Load()))
	for _, c := range []struct {
		name, help string
		value      *atomic.Uint64
	}{
		{"edge_purge_converged_total", "This node's purges confirmed cluster-wide.", &s.Converged},
		{"edge_purge_spread_offered_total", "Purges sent to peers.", &s.Offered},
		{"edge_purge_spread_received_total", "New purges received from peers.", &s.Received},
		{"edge_purge_spread_known_total", "Duplicate purges received.", &s.Known},
		{"edge_purge_spread_asked_total", "Requests sent for missing purges.", &s.Asked},
		{"edge_purge_spread_served_total", "Replies sent with missing purges.", &s.Served},
		{"edge_purge_spread_overflowed_total", "Peers' purges deferred (queue full).", &s.Overflowed},
		{"edge_purge_spread_unsent_total", "Purge messages that could not be sent.", &s.Unsent},
		{"edge_purge_spread_newer_total", "Purge messages ignored (newer version).", &s.Newer},
		{"edge_purge_spread_damaged_total", "Malformed purge messages.", &s.Damaged},
		{"edge_purge_spread_dropped_total", "Purge messages dropped (queue full).", &s.InboxFull},
		{"edge_purge_logs_refused_total", "Peers' logs ignored or dropped (limit reached).", &s.LogsRefused},
		{"edge_purge_fences_total", "Fence activations.", &s.Fences},
		{"edge_purge_adopted_total", "Full purges because missed purges were unavailable.", &s.Adopted},
	} {
		emit.counter(c.name, c.help, c.value.Load())
	}
}
