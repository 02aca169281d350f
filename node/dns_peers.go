package node

// A DNS responder that has just started knows no other node. It waits a moment for their
// reports before it answers: its answers would name itself alone, and resolvers would
// keep them for the whole TTL.

import (
	"context"
	"time"

	"edgecdn/cluster"
)

const (
	// peersWait is how long it waits at most: a node that is alone answers then.
	// Resolvers ask another server meanwhile.
	peersWaitMax      = 5 * time.Second
	peersPollInterval = 20 * time.Millisecond
)

// heardFromPeers reports whether there are other nodes and all that live have reported.
func heardFromPeers(members []cluster.Member) bool {
	others := false
	for i := range members {
		m := &members[i]
		if m.Self || m.Gone || m.Status != cluster.Alive {
			continue
		}
		if m.ReportAt.IsZero() {
			return false
		}
		others = true
	}
	return others
}

// waitForPeers waits until all other nodes have reported, for peersWait at most, and
// tells whether they have.
func waitForPeers(ctx context.Context, members func() []cluster.Member) bool {
	deadline := time.NewTimer(peersWaitMax)
	defer deadline.Stop()
	poll := time.NewTicker(peersPollInterval)
	defer poll.Stop()
	for !heardFromPeers(members()) {
		select {
		case <-ctx.Done():
			return false
		case <-deadline.C:
			return heardFromPeers(members())
		case <-poll.C:
		}
	}
	return true
}

// waitForPeers waits where there may be other nodes: seeds, or nodes known from before.
func (n *node) waitForPeers(ctx context.Context) {
	if n.cluster == nil || n.restarts.inherited.Alone || len(n.reloader.Current().Cluster.Seeds) == 0 && len(n.cluster.Members()) < 2 {
		return
	}
	if began := time.Now(); !waitForPeers(ctx, n.cluster.Members) && ctx.Err() == nil {
		n.log.Warn("dns: some nodes have not reported since startup: answers include only the nodes that have",
			"waited", time.Since(began).Round(time.Millisecond))
	}
}
