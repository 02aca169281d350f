package node

import (
	"sync/atomic"

	"edgecdn/admin"
	"edgecdn/dnsgeo"
)

func (emit emitter) dns(s *dnsgeo.Stats, connections int) {
	for _, c := range []struct {
		name, help string
		value      *atomic.Uint64
	}{
		{"edge_dns_queries_total", "Queries received, including rate-limited.", &s.Queries},
		{"edge_dns_dropped_total", "Messages ignored: too short or not queries.", &s.Dropped},
		{"edge_dns_truncated_total", "Truncated answers.", &s.Truncated},
		{"edge_dns_client_subnet_total", "Queries with EDNS Client Subnet.", &s.Subnets},
		{"edge_dns_down_total", "Answers for names with no available node.", &s.Down},
		{"edge_dns_connections_total", "TCP connections accepted.", &s.Connections},
		{"edge_dns_connections_refused_total", "TCP connections refused (limit reached).", &s.ConnectionsRefused},
		{"edge_dns_accept_failures_total", "Failed TCP accepts.", &s.AcceptFailures},
		{"edge_dns_panics_total", "Query handler panics; see the log.", &s.Panics},
		{"edge_dns_signatures_total", "DNSSEC signatures created.", &s.Signatures},
		{"edge_dns_unsent_total", "Answers that could not be sent.", &s.Unsent},
		{"edge_dns_overrun_total", "Uncached UDP queries dropped (queue full).", &s.Overrun},
		{"edge_dns_places_reread_total", "Reloads of location data, zone files or keys.", &s.Rereads},
		{"edge_dns_places_reread_failures_total", "Failed reloads of location data, zone files or keys.", &s.RereadFailures},
		{"edge_dns_log_dropped_total", "Query log lines dropped (queue full).", &s.LogDropped},
		{"edge_dns_texts_refused_total", "Replicated TXT records refused: invalid or too many.", &s.TXTRefused},
		{"edge_dns_limited_slipped_total", "Answers truncated by rate limiting.", &s.Limits.Slipped},
		{"edge_dns_limited_dropped_total", "Answers dropped by rate limiting.", &s.Limits.Dropped},
		{"edge_dns_limited_unproven_total", "Answers truncated by the signing limit for nonexistent names.", &s.Limits.Unproven},
		{"edge_dns_limited_displaced_total", "Active rate limit entries evicted.", &s.Limits.Displaced},
	} {
		emit.counter(c.name, c.help, c.value.Load())
	}
	emit.gauge("edge_dns_connections", "Open TCP connections.", float64(connections))
	for _, z := range s.Zones() {
		for t := range z.Answers {
			for code := range z.Answers[t] {
				if n := z.Answers[t][code].Load(); n > 0 { // most combinations never happen
					emit.counter("edge_dns_answers_total", "Answers; zone is empty for unknown zones.", n,
						admin.Label{Name: "zone", Value: z.Name}, admin.Label{Name: "type", Value: dnsgeo.TypeLabel(t)}, admin.Label{Name: "rcode", Value: dnsgeo.RcodeLabel(code)})
				}
			}
		}
	}
	for _, site := range s.Sites() {
		emit.counter("edge_dns_site_answers_total", "Answers by the PoP of their first node.", site.Answers.Load(), admin.Label{Name: "site", Value: site.Name})
	}
	s.Countries(func(code string, n uint64) {
		emit.counter("edge_dns_country_answers_total", "GeoDNS answers by client country (empty if unknown).", n, admin.Label{Name: "country", Value: code})
	})
}
