package node

// How purges reach other nodes, and what a node does that may have missed some.

import (
	"errors"

	"edgecdn/admin"
	"edgecdn/config"
	"edgecdn/purge"
)

// openSpread makes what spreads purges, and raises the fence where this start needs
// it: before anything is served.
func (n *node) openSpread(cfg *config.Config) error {
	if err := n.openCluster(cfg); err != nil {
		return err
	}
	if n.cluster == nil {
		n.spread = purge.NewSpread(n.purges, n.cache.Purges(), nil, true, n.log)
		return nil
	}
	n.spread = purge.NewSpread(n.purges, n.cache.Purges(), purgeMesh{n}, len(cfg.Cluster.Seeds) == 0, n.log)
	n.cluster.Handle(kindPurges, n.spread.Receive)
	n.spread.Begin()
	n.openPeers(cfg)
	return nil
}

// release lifts the fence because an operator says so.
func (n *node) releaseFence() error {
	if n.state.current() == starting || n.spread == nil {
		return errors.New("the node is starting, or serves only DNS")
	}
	n.state.rejoinBy.Store(nil) // no peer will return
	return n.spread.Release()
}

// fence is why nothing that was stored before is served; nil where it is.
func (n *node) fenceStatus() *admin.Fence {
	fenced, why, since := n.spread.FenceState()
	if !fenced {
		return nil
	}
	return &admin.Fence{Why: why, Since: since}
}
