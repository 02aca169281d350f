package metrics

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/purge"
)

func (emit Emitter) Purges(s *purge.Stats, replicator *purge.Replicator) {
	emit.purgeReplication(replicator)
	for _, refused := range []struct {
		reason string
		value  *atomic.Uint64
	}{{"busy", &s.Busy}, {"full", &s.Full}, {"invalid", &s.Invalid}, {"key_reused", &s.KeysReused}} {
		emit.Counter("edge_purge_refused_total", "Purges refused.", refused.value.Load(),
			admin.Label{Name: "reason", Value: refused.reason})
	}
	emit.shareRefusals(SharedPurges, s.Shares.Refused.Load())
	emit.Tagged(s)
}

// purgeReplication emits the metrics of purge replication.
func (emit Emitter) purgeReplication(replicator *purge.Replicator) {
	p50, p99, waiting := replicator.Convergence()
	for percent, took := range map[string]float64{"50": p50.Seconds(), "99": p99.Seconds()} {
		emit.Gauge("edge_purge_convergence_seconds", "Cluster-wide propagation time of this node's last 1024 purges.", took, admin.Label{Name: "percentile", Value: percent})
	}
	emit.Gauge("edge_purge_converging", "This node's purges not yet confirmed cluster-wide.", float64(waiting))
}
