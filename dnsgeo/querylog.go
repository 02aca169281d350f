package dnsgeo

// querylog.go logs a sample of the queries. Client subnets are shortened to at most /24 or /56, so that
// they do not identify individual clients.

import (
	"context"
	"log/slog"
	"net/netip"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
)

// logQueueSize limits the entries that wait for the log writer.
const logQueueSize = 256

// queryLogEntry is one entry of the query log.
type queryLogEntry struct {
	name, qtype, rcode, transport, zone, site, country string
	from                                               netip.Addr
	client                                             netip.Prefix
	subnetScopeBits                                    uint8
}

// nextIsLogged reports whether the next query is due to be logged. If so, the fast path must leave it
// to the slow path, which logs it. Otherwise nextIsLogged counts the query.
func (r *Responder) nextIsLogged(s *snapshot) bool {
	every := s.zones.logSampleInterval
	if every == 0 {
		return false
	}
	if r.logCounter.Load()%every == every-1 {
		return true
	}
	r.logCounter.Add(1)
	return false
}

// logQuery queues one in every logSampleInterval queries for the log. It drops the entry if the queue
// is full.
func (r *Responder) logQuery(s *snapshot, q *query, m *dns.Msg, res *resolution) {
	every := s.zones.logSampleInterval
	if every == 0 || q.qtype == 0 || r.logCounter.Add(1)%every != 0 {
		return
	}
	line := queryLogEntry{
		name: q.name, qtype: dns.Type(q.qtype).String(), rcode: dns.RcodeToString[m.Rcode], transport: q.transport.String(),
		country: res.location.Country, from: q.from, subnetScopeBits: res.subnetScopeBits,
	}
	if p, ok := q.edns.subnet.prefix(); ok {
		line.client = netip.PrefixFrom(p.Addr(), min(p.Bits(), geo.NetworkBits(p.Addr()))).Masked()
	}
	if res.zone != nil {
		line.zone = res.zone.apex
	}
	if res.nodeChoice.siteStats != nil {
		line.site = res.nodeChoice.siteStats.Name
	}
	select {
	case r.logQueue <- line:
	default:
		r.stats.LogDropped.Add(1)
	}
}

// runQueryLog writes the queued entries until ctx is done.
func (r *Responder) runQueryLog(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case l := <-r.logQueue:
			attrs := []slog.Attr{
				slog.String("name", l.name), slog.String("type", l.qtype), slog.String("rcode", l.rcode),
				slog.String("via", l.transport), slog.String("from", l.from.String()),
			}
			if l.client.IsValid() {
				attrs = append(attrs, slog.String("client", l.client.String()), slog.Int("scope", int(l.subnetScopeBits)))
			}
			for _, more := range [][2]string{{"zone", l.zone}, {"site", l.site}, {"country", l.country}} {
				if more[1] != "" {
					attrs = append(attrs, slog.String(more[0], more[1]))
				}
			}
			r.log.LogAttrs(ctx, slog.LevelInfo, "dns query", attrs...)
		}
	}
}
