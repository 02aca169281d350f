package metrics

// shares.go has the metrics of the resources that package share divides.

import (
	"edgecdn/admin"
	"edgecdn/internal/share"
)

// SharedResource is a value of the label resource.
type SharedResource string

const (
	SharedHandlers          SharedResource = "handlers"
	SharedLasting           SharedResource = "lasting"
	SharedConnections       SharedResource = "connections"
	SharedMemory            SharedResource = "memory"
	SharedUnreadResponses   SharedResource = "unread_responses"
	SharedPeerRequests      SharedResource = "peer_requests"
	SharedWriteBuffers      SharedResource = "write_buffers"
	SharedPurges            SharedResource = "purges"
	SharedPreviews          SharedResource = "previews"
	SharedPublishBytes      SharedResource = "publish_bytes"
	SharedOriginConcurrency SharedResource = "origin_concurrency"
	SharedOriginConnections SharedResource = "origin_connections"
	SharedOriginLasting     SharedResource = "origin_lasting"
)

// WholeShareTotal is the name of the counter of refusals for an origin that holds its whole share.
const WholeShareTotal = "edge_origin_whole_share_refused_total"

// Label returns the label resource with this value.
func (r SharedResource) Label() admin.Label { return admin.Label{Name: "resource", Value: string(r)} }

func (emit Emitter) shareRefusals(r SharedResource, refused uint64, labels ...admin.Label) {
	const help = "Refusals because the rest of a limit is kept for others. Only an origin's own limits have the label origin."
	emit.Counter("edge_share_refused_total", help, refused, append(labels, r.Label())...)
}

func (emit Emitter) ShareHolders(r SharedResource, holders int64) {
	emit.Gauge("edge_share_holders", "Clients, origins and paths that hold a part of a limit.", float64(holders), r.Label())
}

// shares emits the metrics of a resource of the whole node.
func (emit Emitter) shares(r SharedResource, s *share.Stats) {
	emit.shareRefusals(r, s.Refused.Load())
	emit.ShareHolders(r, s.Holders())
}
