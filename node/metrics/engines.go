package metrics

// engines.go has the metrics that are specific to HTTP/1.1, HTTP/2 and HTTP/3.

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/server/congestion"
	"edgecdn/server/h1"
	"edgecdn/server/h2"
	"edgecdn/server/h3"
)

// An eventCount counts one kind of protocol event, such as a timeout or a flood.
type eventCount struct {
	event string
	count *atomic.Uint64
}

func (emit Emitter) events(protocol string, counts []eventCount) {
	for _, c := range counts {
		emit.Counter("edge_protocol_events_total", "HTTP protocol events, such as timeouts and floods.", c.count.Load(),
			admin.Label{Name: "protocol", Value: protocol}, admin.Label{Name: "event", Value: c.event})
	}
}

func (emit Emitter) H1(s *h1.Stats) {
	emit.events("h1", []eventCount{
		{"pipelined", &s.Pipelined}, {"line_too_long", &s.LinesTooLong}, {"header_timeout", &s.HeaderTimeouts},
		{"idle_timeout", &s.IdleTimeouts}, {"connection_requests", &s.Spent}, {"min_rate", &s.TooSlow},
		{"body_unread", &s.BodiesUnread}, {"body_malformed", &s.BodiesMalformed}, {"trailer_dropped", &s.TrailersDropped},
		{"expectation_failed", &s.ExpectationsFailed}, {"tls_in_clear", &s.TLSInClear}, {"client_gone", &s.ClientsGone},
		{"idle_crowded", &s.IdleCrowded},
	})
	emit.Tagged(s)
}

func (emit Emitter) H2(s *h2.Stats) {
	emit.events("h2", []eventCount{
		{"connection_error", &s.ConnectionErrors}, {"stream_error", &s.StreamErrors}, {"malformed", &s.Malformed},
		{"refused", &s.Refused}, {"parked", &s.Parked}, {"stalled", &s.Stalled}, {"min_rate", &s.TooSlow}, {"idle_timeout", &s.Idle},
		{"header_timeout", &s.HeaderTimeouts}, {"connection_requests", &s.Exhausted}, {"flood_header", &s.HeaderFloods},
		{"idle_crowded", &s.IdleCrowded}, {"parked_refused", &s.ParkedRefused},
	})
	for i, name := range h2.FloodNames {
		emit.events("h2", []eventCount{{"flood_" + name, &s.Floods[i]}})
	}
}

func (emit Emitter) H3(s *h3.Stats) {
	emit.events("h3", []eventCount{
		{"connection_error", &s.ConnectionErrors}, {"stream_error", &s.StreamErrors}, {"flood", &s.Floods},
		{"header_timeout", &s.HeaderTimeouts}, {"idle_timeout", &s.IdleClosed}, {"connection_requests", &s.RequestsMax},
		{"rejected", &s.Rejected}, {"reset", &s.Resets}, {"ignored", &s.Ignored},
		{"priority_dropped", &s.PrioritiesDropped}, {"blocked", &s.Blocked}, {"section_too_long", &s.SectionsTooLong},
		{"idle_crowded", &s.IdleCrowded}, {"early_hit", &s.EarlyHits}, {"early_wait", &s.EarlyWaits},
		{"early_abandoned", &s.EarlyAbandoned}, {"early_limit", &s.EarlyLimited},
	})
}

func (emit Emitter) Congestion(s *congestion.Stats) {
	const name, help = "edge_quic_connections_total", "QUIC connections by congestion controller."
	emit.Counter(name, help, s.BBR.Load(), admin.Label{Name: "controller", Value: "bbr"})
	emit.Counter(name, help, s.Reno.Load(), admin.Label{Name: "controller", Value: "reno"})
	emit.Counter(name, help, s.Fallback.Load(), admin.Label{Name: "controller", Value: "reno_fallback"})
}
