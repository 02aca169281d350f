package metrics

import (
	"edgecdn/admin"
	"edgecdn/dnsgeo"
)

func (emit Emitter) DNS(s *dnsgeo.Stats, connections int) {
	emit.Gauge("edge_dns_connections", "Open TCP connections.", float64(connections))
	for _, z := range s.Zones() {
		for t := range z.Answers {
			for code := range z.Answers[t] {
				if n := z.Answers[t][code].Load(); n > 0 { // most combinations never happen
					emit.Counter("edge_dns_answers_total", "Answers; zone is empty for unknown zones.", n,
						admin.Label{Name: "zone", Value: z.Name}, admin.Label{Name: "type", Value: dnsgeo.TypeLabel(t)}, admin.Label{Name: "rcode", Value: dnsgeo.RcodeLabel(code)})
				}
			}
		}
	}
	for _, site := range s.Sites() {
		emit.Counter("edge_dns_site_answers_total", "Answers by the PoP of their first node.", site.Answers.Load(), admin.Label{Name: "site", Value: site.Name})
	}
	s.Countries(func(code string, n uint64) {
		emit.Counter("edge_dns_country_answers_total", "GeoDNS answers by client country (empty if unknown).", n, admin.Label{Name: "country", Value: code})
	})
	emit.Tagged(s)
	emit.Tagged(&s.Limits)
}
