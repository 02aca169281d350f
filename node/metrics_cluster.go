package node

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/cluster"
)

func (emit emitter) cluster(members []cluster.Member, s *cluster.Stats) {
	counts := make(map[cluster.Status]int)
	for _, m := range members {
		counts[m.Status]++
		unreachable := 0.0
		if !m.DeclaredGone && (m.Status == cluster.Suspect || m.Status == cluster.Dead) {
			unreachable = 1
		}
		emit.gauge("edge_cluster_member_unreachable", "1 if the member is suspect or dead, and not declared gone.", unreachable, admin.Label{Name: "member", Value: m.Name})
	}
	for _, status := range []cluster.Status{cluster.Alive, cluster.Suspect, cluster.Dead, cluster.Left} {
		emit.gauge("edge_cluster_members", "Known nodes, including this node.", float64(counts[status]),
			admin.Label{Name: "status", Value: status.String()})
	}
	emit.gauge("edge_cluster_streams", "Open streams to peers.", float64(s.Streams.Load()))
	for _, x := range []struct {
		name, help string
		value      *atomic.Uint64
	}{
		{"edge_cluster_streams_opened_total", "Streams to peers opened.", &s.StreamsOpened},
		{"edge_cluster_streams_silent_total", "Streams closed after 2 seconds of silence.", &s.StreamsSilent},
		{"edge_cluster_streams_refused_total", "Failed handshakes: wrong secret, cluster or name.", &s.StreamsRefused},
		{"edge_cluster_frames_sent_total", "Frames sent.", &s.FramesSent},
		{"edge_cluster_frames_received_total", "Frames received.", &s.FramesReceived},
		{"edge_cluster_frames_dropped_total", "Frames dropped (queue full or stream closed).", &s.FramesDropped},
		{"edge_cluster_sent_bytes_total", "Bytes sent on streams.", &s.BytesSent},
		{"edge_cluster_received_bytes_total", "Bytes received on streams.", &s.BytesReceived},
		{"edge_cluster_gossip_sent_total", "Gossip messages queued.", &s.GossipSent},
		{"edge_cluster_gossip_received_total", "Gossip messages received, including duplicates.", &s.GossipReceived},
		{"edge_cluster_gossip_dropped_total", "Gossip messages dropped (queue full).", &s.GossipDropped},
		{"edge_cluster_gossip_refused_total", "Gossip refused: wrong secret or label.", &s.GossipRefused},
		{"edge_cluster_packets_sent_total", "UDP packets sent.", &s.PacketsSent},
		{"edge_cluster_packets_received_total", "UDP packets received.", &s.PacketsReceived},
		{"edge_cluster_connections_refused_total", "Connections refused: limit reached or not a live member.", &s.ConnectionsRefused},
		{"edge_cluster_joins_failed_total", "Failed attempts to join an address.", &s.JoinsFailed},
		{"edge_cluster_facts_exchanged_total", "Full cluster state transfers to peers.", &s.FactsExchanged},
		{"edge_cluster_facts_refused_total", "Cluster state entries refused: too many or future-dated.", &s.FactsRefused},
		{"edge_cluster_reports_cut_total", "Heartbeats sent without the purge log position (too large).", &s.ReportsCut},
		{"edge_cluster_members_forgotten_total", "Nodes dropped or refused (member limit reached).", &s.MembersForgotten},
	} {
		emit.counter(x.name, x.help, x.value.Load())
	}
}
