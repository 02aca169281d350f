package node

// A DNS responder that has just started knows no other nodes, so it briefly waits for their reports.
// Otherwise its answers would list only its own node, and resolvers would cache them for the whole TTL.

import (
	"context"
	"time"

	"edgecdn/cluster"
)

const (
	// peersWaitMax limits the wait; after it, the responder answers even without peers. In the meantime
	// resolvers query another name server.
	peersWaitMax      = 5 * time.Second
	peersPollInterval = 20 * time.Millisecond
)

// allPeersReported reports whether there is at least one live peer and all live peers have sent a
// report.
func allPeersReported(members []cluster.Member) bool {
	others := false
	for i := range members {
		m := &members[i]
		if m.Self || m.DeclaredGone || m.Status != cluster.Alive {
			continue
		}
		if m.ReportAt.IsZero() {
			return false
		}
		others = true
	}
	return others
}

// waitForPeers waits up to peersWaitMax for allPeersReported to become true, and reports whether it
// did.
func waitForPeers(ctx context.Context, members func() []cluster.Member) bool {
	deadline := time.NewTimer(peersWaitMax)
	defer deadline.Stop()
	poll := time.NewTicker(peersPollInterval)
	defer poll.Stop()
	for !allPeersReported(members()) {
		select {
		case <-ctx.Done():
			return false
		case <-deadline.C:
			return allPeersReported(members())
		case <-poll.C:
		}
	}
	return true
}

// waitForPeers waits for the reports of other nodes, if seeds are configured or other members are
// already known.
func (n *node) waitForPeers(ctx context.Context) {
	if n.cluster == nil || n.restarts.inheritedState.Alone || len(n.reloader.Current().Cluster.Seeds) == 0 && len(n.cluster.Members()) < 2 {
		return
	}
	if began := time.Now(); !waitForPeers(ctx, n.cluster.Members) && ctx.Err() == nil {
		n.log.Warn("dns: some nodes have not reported since startup: answers include only the nodes that have",
			"waited", time.Since(began).Round(time.Millisecond))
	}
}
