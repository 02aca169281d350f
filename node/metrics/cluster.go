package metrics

import (
	"edgecdn/admin"
	"edgecdn/cache/peer"
	"edgecdn/cluster"
)

func (emit Emitter) Cluster(members []cluster.Member, s *cluster.Stats) {
	counts := make(map[cluster.Status]int)
	for _, m := range members {
		counts[m.Status]++
		unreachable := 0.0
		if !m.DeclaredGone && (m.Status == cluster.Suspect || m.Status == cluster.Dead) {
			unreachable = 1
		}
		emit.Gauge("edge_cluster_member_unreachable", "1 if the member is suspect or dead, and not declared gone.", unreachable, admin.Label{Name: "member", Value: m.Name})
	}
	for _, status := range []cluster.Status{cluster.Alive, cluster.Suspect, cluster.Dead, cluster.Left} {
		emit.Gauge("edge_cluster_members", "Known nodes, including this node.", float64(counts[status]),
			admin.Label{Name: "status", Value: status.String()})
	}
	emit.Tagged(s)
}

func (emit Emitter) Peers(s *peer.Stats) {
	for i, result := range peer.ResultLabels {
		emit.Counter("edge_peer_requests_total", "Fetches routed to a peer.", s.Requests[i].Load(), admin.Label{Name: "result", Value: result})
	}
	const bytesHelp = "Body bytes exchanged with peers."
	emit.Counter("edge_peer_bytes_total", bytesHelp, s.Received.Load(), admin.Label{Name: "direction", Value: "received"})
	emit.Counter("edge_peer_bytes_total", bytesHelp, s.Sent.Load(), admin.Label{Name: "direction", Value: "sent"})
	emit.histogram("edge_peer_wait_seconds", "Time to a peer's response header.", peer.WaitBucketBounds[:], &s.Wait)
	emit.shares(SharedPeerRequests, &s.Shares)
	emit.Tagged(s)
}
