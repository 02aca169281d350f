package node

// metrics_lasting.go has the metrics of WebSockets, event streams and gRPC calls.

import (
	"strconv"

	"edgecdn/admin"
	"edgecdn/origin"
	"edgecdn/relay"
	"edgecdn/server/gate"
)

func (emit emitter) lasting(s *gate.Stats) {
	for kind := relay.WebSocket; kind < relay.Kinds; kind++ {
		label := admin.Label{Name: "kind", Value: kind.String()}
		emit.gauge("edge_lasting", "WebSockets, event streams and gRPC calls that are open.", float64(s.LastingOpen[kind-1].Load()), label)
		emit.counter("edge_lasting_opened_total", "WebSockets, event streams and gRPC calls that were opened.", s.LastingBegun[kind-1].Load(), label)
	}
	for code := range s.GRPCCalls {
		emit.counter("edge_grpc_calls_total", "Finished gRPC calls, by gRPC status.", s.GRPCCalls[code].Load(), admin.Label{Name: "code", Value: strconv.Itoa(code)})
	}
}

func (emit emitter) originLasting(label admin.Label, s *origin.Stats) {
	open, refused := s.Lasting.Load()
	emit.gauge("edge_origin_lasting", "WebSockets, event streams and gRPC calls that are open to the origin.", float64(open), label)
	emit.counter("edge_origin_lasting_refused_total", "Exchanges refused by the origin's lasting limit.", refused, label)
}

func (emit emitter) sharedEvents(s *relay.HubStats) {
	emit.gauge("edge_shared_events_streams", "Event streams of origins that are shared.", float64(s.Streams.Load()))
	emit.gauge("edge_shared_events_clients", "Clients of shared event streams.", float64(s.Subscribers.Load()))
	emit.gauge("edge_shared_events_bytes", "Events kept for replay.", float64(s.Bytes.Load()))
	emit.counter("edge_shared_events_reconnects_total", "Attempts to reopen a shared event stream.", s.Reconnects.Load())
	limit := func(name string, n uint64) {
		emit.counter("edge_shared_events_limited_total", "Times that a limit of shared event streams was reached.", n, admin.Label{Name: "limit", Value: name})
	}
	limit("streams", s.TooMany.Load())
	limit("event_bytes", s.TooLong.Load())
	limit("slow_client", s.TooSlow.Load())
	limit("memory", s.MemoryFull.Load())
}
