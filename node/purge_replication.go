package node

// purge_replication.go sets up purge replication, and the fence for a node that may have missed purges.

import (
	"errors"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/purge"
)

// openReplicator loads the cluster's state, sets up purge replication and raises the fence if necessary. It
// must run before anything is served.
func (n *node) openReplicator(cfg *config.Config) {
	if n.cluster == nil {
		n.replicator = purge.NewReplicator(n.purges, n.cache.Purges(), nil, true, n.log)
		return
	}
	n.loadCluster(cfg)
	n.replicator = purge.NewReplicator(n.purges, n.cache.Purges(), purgeMesh{n}, len(cfg.Cluster.Seeds) == 0, n.log)
	n.cluster.Handle(purgeMessageKind, n.replicator.Receive)
	n.replicator.Begin(n.restarts.inheritedState.CaughtUp)
	n.openPeers(cfg)
}

// releaseFence lifts the fence at an operator's request.
func (n *node) releaseFence() error {
	if n.state.currentPhase() == phaseStarting || n.replicator == nil {
		return errors.New("the node is starting, or serves only DNS")
	}
	n.state.rejoinDeadline.Store(nil) // stop waiting for peers
	return n.replicator.Release()
}

// fenceStatus returns why and since when the node is fenced, or nil if it is not.
func (n *node) fenceStatus() *admin.Fence {
	fenced, why, since := n.replicator.FenceState()
	if !fenced {
		return nil
	}
	return &admin.Fence{Why: why, Since: since}
}
