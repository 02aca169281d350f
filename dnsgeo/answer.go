package dnsgeo

// answer.go finds the zone and name for a query and builds the answer. It implements RFC 1034 4.3.2 for
// a non-recursive server, with the wildcard rules of RFC 4592.

import (
	"slices"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
)

// cnameChainMax limits the CNAMEs within a zone that are followed for one answer.
const cnameChainMax = 8

// answerKind classifies the outcome of a lookup.
type answerKind uint8

const (
	kindRefused  answerKind = iota
	kindData                // records of the requested type
	kindCNAME               // ends in a CNAME that was not followed
	kindNoData              // the name exists, but not with this type
	kindNXDomain            // the name does not exist
	kindReferral            // the name is delegated to another server
)

// resolution records how a query was resolved, for signing, caching and statistics.
type resolution struct {
	kind            answerKind
	zone            *zone
	owner           *owner        // where the lookup ended: the "*" name for a wildcard, nil for NXDOMAIN
	name            string        // the last name looked up, after following CNAMEs
	usedWildcard    bool          // part of the answer came from a wildcard
	nodeChoice      nodeChoice    // the nodes chosen for a dynamic name
	isDynamic       bool          // the answer is for a dynamic name; nodeChoice is set
	locationScope   locationScope // which other clients share this client's location
	extraDropped    bool          // additional records were dropped to fit the size limit
	subnetScopeBits uint8         // scope prefix length for the client subnet option
	location        geo.Location
}

// answer builds the response to a query. The caller packs it.
func (s *snapshot) answer(q *query) (*dns.Msg, resolution) {
	m := new(dns.Msg)
	m.SetReply(q.msg)
	res := resolution{name: q.name}
	if q.msg.Question[0].Qclass != dns.ClassINET || q.qtype == dns.TypeAXFR || q.qtype == dns.TypeIXFR {
		return s.withOPT(q, m, dns.RcodeRefused, 0), res
	}
	res.zone = s.zones.find(q.name)
	if res.zone != nil && q.qtype == dns.TypeDS && q.name == res.zone.apex && q.name != "." {
		// The parent zone answers for DS, if this server has it (RFC 4035 3.1.4.1).
		if parentZone := s.zones.find(parent(q.name)); parentZone != nil {
			res.zone = parentZone
		}
	}
	if res.zone == nil {
		return s.withOPT(q, m, dns.RcodeRefused, 0), res
	}
	if res.zone.fails() {
		return s.withOPT(q, m, dns.RcodeServerFailure, 0), res
	}
	s.resolve(q, m, &res)
	rcode := dns.RcodeSuccess
	switch res.kind {
	case kindNXDomain:
		rcode = dns.RcodeNameError
		m.Ns = append(m.Ns, res.zone.negativeSOA)
	case kindNoData:
		m.Ns = append(m.Ns, res.zone.negativeSOA)
	}
	if res.zone.signer != nil && q.edns.dnssecOK {
		if (res.kind == kindNXDomain || res.usedWildcard) && !s.zones.spoofGuard.maySign(q) {
			m.Answer, m.Ns, m.Extra = nil, nil, nil
			m.Authoritative, m.Truncated = true, true
			return s.withOPT(q, m, dns.RcodeSuccess, 0), res
		}
		var err error
		if rcode, err = res.zone.addDNSSEC(q, m, &res, rcode); err != nil {
			m.Answer, m.Ns, m.Extra = nil, nil, nil
			return s.withOPT(q, m, dns.RcodeServerFailure, 0), resolution{zone: res.zone}
		}
	}
	m.Authoritative = res.kind != kindReferral || len(m.Answer) > 0
	return s.withOPT(q, m, rcode, res.subnetScopeBits), res
}

// resolve looks up res.name, follows CNAMEs within the zone, and adds the records to m.
func (s *snapshot) resolve(q *query, m *dns.Msg, res *resolution) {
	for range cnameChainMax + 1 {
		o, wildcard := res.zone.lookup(res.name, q.qtype)
		o, wildcard = s.applyTXTOverlay(res.name, o, wildcard)
		res.owner = o
		res.usedWildcard = res.usedWildcard || wildcard
		switch {
		case o == nil:
			res.kind = kindNXDomain
			return
		case o.delegated && !(q.qtype == dns.TypeDS && o.name == res.name):
			res.kind = kindReferral
			res.zone.addReferral(m, o)
			return
		}
		alias := o.rrsets[dns.TypeCNAME]
		if len(alias) == 0 || q.qtype == dns.TypeCNAME {
			s.addRecords(q, m, res)
			return
		}
		res.kind = kindCNAME
		m.Answer = append(m.Answer, withOwnerName(alias, res.name)...)
		target := canonical(alias[0].(*dns.CNAME).Target)
		if q.qtype == dns.TypeANY || s.zones.find(target) != res.zone {
			return
		}
		if slices.ContainsFunc(m.Answer, func(rr dns.RR) bool { return rr.Header().Name == target }) {
			return // a CNAME loop: do not repeat records (RFC 2181 5)
		}
		res.name = target
	}
}

// lookup returns the owner that answers for a name: a delegation at or above it, the name itself, or a
// wildcard. It returns nil for NXDOMAIN.
func (z *zone) lookup(name string, qtype uint16) (o *owner, wildcard bool) {
	// Walk down from the apex, so that a delegation is found first. The caller handles DS records,
	// which belong to the parent side of a zone cut.
	labels := dns.Split(name)
	encloser := z.owners[z.apex]
	for i := len(labels) - dns.CountLabel(z.apex) - 1; i >= 0; i-- {
		next := z.owners[name[labels[i]:]]
		if next == nil {
			o := z.owners[childName("*", encloser.name)] // only the closest encloser's wildcard matches (RFC 4592 3.3.1)
			return o, o != nil
		}
		if next.delegated {
			return next, false
		}
		encloser = next
	}
	return encloser, false
}

func childName(label, name string) string {
	if name == "." {
		return label + "."
	}
	return label + "." + name
}

// addRecords adds res.owner's records of the queried type to m, and sets res.kind.
func (s *snapshot) addRecords(q *query, m *dns.Msg, res *resolution) {
	o := res.owner
	res.kind = kindData
	switch {
	case q.qtype == dns.TypeANY: // RFC 8482 4.2
		m.Answer = append(m.Answer, &dns.HINFO{
			Hdr: dns.RR_Header{Name: res.name, Rrtype: dns.TypeHINFO, Class: dns.ClassINET, Ttl: 3600}, Cpu: "RFC8482",
		})
	case res.zone.signer != nil && (q.qtype == dns.TypeNSEC || q.qtype == dns.TypeRRSIG):
		if err := res.zone.addNSECOrRRSIG(q, m, res); err != nil {
			res.kind = kindNoData
		}
	case o.dynamic != nil && o.dynamic.servesType(q.qtype):
		before := len(m.Answer)
		s.addDynamicRecords(q, m, res)
		if len(m.Answer) == before {
			res.kind = kindNoData
		}
	case len(o.rrsets[q.qtype]) > 0:
		m.Answer = append(m.Answer, withOwnerName(o.rrsets[q.qtype], res.name)...)
	default:
		res.kind = kindNoData
	}
}

// withOwnerName returns set with the given owner name. It copies the records if their name differs, as
// it does for a wildcard match.
func withOwnerName(set []dns.RR, name string) []dns.RR {
	if set[0].Header().Name == name {
		return set
	}
	out := make([]dns.RR, len(set))
	for i, rr := range set {
		out[i] = dns.Copy(rr)
		out[i].Header().Name = name
	}
	return out
}

// addReferral adds a delegation's NS records to the authority section, and glue for all of its name
// servers that are in this zone (RFC 9471).
func (z *zone) addReferral(m *dns.Msg, cut *owner) {
	m.Ns = append(m.Ns, cut.rrsets[dns.TypeNS]...)
	for _, rr := range cut.rrsets[dns.TypeNS] {
		if o := z.owners[canonical(rr.(*dns.NS).Ns)]; o != nil {
			m.Extra = append(m.Extra, o.rrsets[dns.TypeA]...)
			m.Extra = append(m.Extra, o.rrsets[dns.TypeAAAA]...)
		}
	}
}
