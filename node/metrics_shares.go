package node

// metrics_shares.go has the metrics of the resources that package share divides.

import (
	"maps"
	"slices"

	"edgecdn/admin"
	"edgecdn/internal/share"
	"edgecdn/request/route"
)

// sharedResource is a value of the label resource.
type sharedResource string

const (
	sharedHandlers          sharedResource = "handlers"
	sharedLasting           sharedResource = "lasting"
	sharedConnections       sharedResource = "connections"
	sharedMemory            sharedResource = "memory"
	sharedTCPMemory         sharedResource = "tcp_memory"
	sharedUnreadResponses   sharedResource = "unread_responses"
	sharedPeerRequests      sharedResource = "peer_requests"
	sharedWriteBuffers      sharedResource = "write_buffers"
	sharedPurges            sharedResource = "purges"
	sharedPreviews          sharedResource = "previews"
	sharedPublishBytes      sharedResource = "publish_bytes"
	sharedOriginConcurrency sharedResource = "origin_concurrency"
	sharedOriginConnections sharedResource = "origin_connections"
	sharedOriginLasting     sharedResource = "origin_lasting"
)

const wholeShareMetric = "edge_origin_whole_share_refused_total"

func (r sharedResource) label() admin.Label { return admin.Label{Name: "resource", Value: string(r)} }

func (emit emitter) shareRefusals(r sharedResource, refused uint64, labels ...admin.Label) {
	const help = "Refusals because the rest of a limit is kept for others. Only an origin's own limits have the label origin."
	emit.counter("edge_share_refused_total", help, refused, append(labels, r.label())...)
}

func (emit emitter) shareHolders(r sharedResource, holders int64) {
	emit.gauge("edge_share_holders", "Clients, origins and paths that hold a part of a limit.", float64(holders), r.label())
}

// shares emits the metrics of a resource of the whole node.
func (emit emitter) shares(r sharedResource, s *share.Stats) {
	emit.shareRefusals(r, s.Refused.Load())
	emit.shareHolders(r, s.Holders())
}

// originHolderSamples emits the holders of the origins' own limits, added up over all origins.
func (n *node) originHolderSamples(emit emitter) {
	var concurrency, connections, lasting int64
	for _, p := range n.origin.Pools() {
		concurrency += p.Stats().SlotShares.Holders()
	}
	for _, s := range n.origin.Stats() {
		connections += s.ConnectionShares.Holders()
		lasting += s.LastingShares.Holders()
	}
	emit.shareHolders(sharedOriginConcurrency, concurrency)
	emit.shareHolders(sharedOriginConnections, connections)
	emit.shareHolders(sharedOriginLasting, lasting)
}

// wholeShareSamples emits the refusals for origins that held their whole share of one of the node's limits.
// With zeros, it includes the origins that never did.
func (n *node) wholeShareSamples(emit emitter, zeros bool) {
	configured := n.reloader.Current().Origins
	emitResource := func(r sharedResource, s *share.Stats) {
		const help = "Requests refused while their origin held its whole share of one of the node's limits."
		refused := s.RefusedByOrigin()
		names := slices.Collect(maps.Keys(refused))
		if zeros {
			names = slices.AppendSeq(names, maps.Keys(configured))
		}
		slices.Sort(names)
		for _, name := range slices.Compact(names) {
			_, exists := configured[name]
			if exists || name == route.Published {
				emit.counter(wholeShareMetric, help, refused[name], admin.Label{Name: "origin", Value: name}, r.label())
			}
		}
	}
	gateStats := n.server.Stats().Gate
	emitResource(sharedHandlers, &gateStats.HandlerShares)
	emitResource(sharedLasting, &gateStats.LastingShares)
	emitResource(sharedConnections, &gateStats.ConnectionShares)
	emitResource(sharedTCPMemory, &gateStats.TCPMemoryShares)
	if n.cluster != nil {
		emitResource(sharedPeerRequests, &n.peers.Stats().Shares)
	}
}
