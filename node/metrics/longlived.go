package metrics

// longlived.go has the metrics of WebSockets, event streams and gRPC calls.

import (
	"strconv"

	"edgecdn/admin"
	"edgecdn/origin"
	"edgecdn/request/relay"
	"edgecdn/server/gate"
)

func (emit Emitter) longLived(s *gate.Stats) {
	for kind := relay.WebSocket; kind < relay.NumKinds; kind++ {
		label := admin.Label{Name: "kind", Value: kind.String()}
		emit.Gauge("edge_lasting", "Open WebSockets, event streams and gRPC calls.", float64(s.LastingOpen[kind-1].Load()), label)
		emit.Counter("edge_lasting_opened_total", "Long-lived connections opened.", s.LastingBegun[kind-1].Load(), label)
	}
	for code := range s.GRPCCalls {
		emit.Counter("edge_grpc_calls_total", "Finished gRPC calls.", s.GRPCCalls[code].Load(), admin.Label{Name: "code", Value: strconv.Itoa(code)})
	}
}

func (emit Emitter) originLongLived(label admin.Label, s *origin.Stats) {
	open, refused := s.Lasting.Load()
	emit.Gauge("edge_origin_lasting", "Open long-lived connections.", float64(open), label)
	emit.Counter("edge_origin_lasting_refused_total", "Long-lived connections refused (limit reached).", refused, label)
}

func (emit Emitter) sharedEvents(s *relay.HubStats) {
	limit := func(name string, n uint64) {
		emit.Counter("edge_shared_events_limited_total", "Shared event stream limits reached.", n, admin.Label{Name: "limit", Value: name})
	}
	limit("streams", s.TooMany.Load())
	limit("event_bytes", s.TooLong.Load())
	limit("slow_client", s.TooSlow.Load())
	limit("memory", s.MemoryFull.Load())
	emit.Tagged(s)
}
