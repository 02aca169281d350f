package dnsgeo

// Which name of which zone, and what kind of answer: the algorithm of RFC 1034
// 4.3.2 for a server that does not recurse, with wildcards by RFC 4592.

import (
	"slices"

	"github.com/miekg/dns"

	"edgecdn/dnsgeo/geo"
)

// aliasesMax is how many CNAMEs of a zone are followed for one answer.
const cnameChainMax = 8

// kind of an answer.
type answerKind uint8

const (
	kindRefused  answerKind = iota
	kindData                // records of the type that was asked for
	kindCNAME               // a chain of CNAMEs that leaves the zone, or is too long
	kindNoData              // the name exists, not the type
	kindNXDomain            // the name does not exist
	kindReferral            // another's: delegated
)

// finding says how an answer came about: what signing and statistics need.
type resolution struct {
	kind          answerKind
	zone          *zone
	owner         *owner        // that it ends at: of a wildcard the "*" itself; nil for NXDOMAIN
	name          string        // that was looked for last, after aliases
	wildcard      bool          // some of the answer came from a wildcard
	choice        choice        // for names that stand for nodes
	steered       bool          // it did choose
	locationScope locationScope // of the place
	extraDropped  bool          // something that is additional was left out for size
	scope         uint8         // that the answer holds for
	location      geo.Location
}

// answer returns what a query is answered with, complete but for packing.
func (s *snapshot) answer(q *query) (*dns.Msg, resolution) {
	m := new(dns.Msg)
	m.SetReply(q.msg)
	res := resolution{name: q.name}
	if q.msg.Question[0].Qclass != dns.ClassINET || q.qtype == dns.TypeAXFR || q.qtype == dns.TypeIXFR {
		return s.withOPT(q, m, dns.RcodeRefused, 0), res
	}
	res.zone = s.zones.find(q.name)
	if res.zone != nil && q.qtype == dns.TypeDS && q.name == res.zone.apex && q.name != "." {
		// The parent's to say, if it is ours (RFC 4035 3.1.4.1).
		if parentZone := s.zones.find(parent(q.name)); parentZone != nil {
			res.zone = parentZone
		}
	}
	if res.zone == nil {
		return s.withOPT(q, m, dns.RcodeRefused, 0), res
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
	if res.zone.signer != nil && q.edns.do {
		if (res.kind == kindNXDomain || res.wildcard) && !s.zones.guard.maySign(q) {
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
	return s.withOPT(q, m, rcode, res.scope), res
}

// resolve follows aliases inside the zone until there is an answer.
func (s *snapshot) resolve(q *query, m *dns.Msg, res *resolution) {
	for range cnameChainMax + 1 {
		o, wildcard := res.zone.lookup(res.name, q.qtype)
		o, wildcard = s.applyTXTOverlay(res.name, o, wildcard)
		res.owner = o
		res.wildcard = res.wildcard || wildcard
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
			return // a loop: no record is there twice (RFC 2181 5)
		}
		res.name = target
	}
}

// lookup returns the owner that answers for a name: a delegation above it, the
// name itself, or a wildcard. nil is NXDOMAIN.
func (z *zone) lookup(name string, qtype uint16) (o *owner, wildcard bool) {
	// From the apex downwards, to meet a delegation first. A DS record belongs to
	// the parent's side of its cut.
	labels := dns.Split(name)
	encloser := z.owners[z.apex]
	for i := len(labels) - dns.CountLabel(z.apex) - 1; i >= 0; i-- {
		next := z.owners[name[labels[i]:]]
		if next == nil {
			o := z.owners[childName("*", encloser.name)] // RFC 4592 3.3.1: the closest encloser's alone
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

// records answers with what is at f.owner.
func (s *snapshot) addRecords(q *query, m *dns.Msg, res *resolution) {
	o := res.owner
	res.kind = kindData
	switch {
	case q.qtype == dns.TypeANY: // RFC 8482 4.2
		m.Answer = append(m.Answer, &dns.HINFO{
			Hdr: dns.RR_Header{Name: res.name, Rrtype: dns.TypeHINFO, Class: dns.ClassINET, Ttl: 3600}, Cpu: "RFC8482",
		})
	case res.zone.signer != nil && (q.qtype == dns.TypeNSEC || q.qtype == dns.TypeRRSIG):
		if err := res.zone.addSynthesized(q, m, res); err != nil {
			res.kind = kindNoData
		}
	case o.dynamic != nil && o.dynamic.servesType(q.qtype):
		before := len(m.Answer)
		s.steer(q, m, res)
		if len(m.Answer) == before {
			res.kind = kindNoData
		}
	case len(o.rrsets[q.qtype]) > 0:
		m.Answer = append(m.Answer, withOwnerName(o.rrsets[q.qtype], res.name)...)
	default:
		res.kind = kindNoData
	}
}

// renamed returns the records under the name that was asked for, which differs
// where they are a wildcard's.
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

// refer writes a referral: NS in the authority section, with the addresses of
// servers that have their names in this zone (RFC 9471: all of them).
func (z *zone) addReferral(m *dns.Msg, cut *owner) {
	m.Ns = append(m.Ns, cut.rrsets[dns.TypeNS]...)
	for _, rr := range cut.rrsets[dns.TypeNS] {
		if o := z.owners[canonical(rr.(*dns.NS).Ns)]; o != nil {
			m.Extra = append(m.Extra, o.rrsets[dns.TypeA]...)
			m.Extra = append(m.Extra, o.rrsets[dns.TypeAAAA]...)
		}
	}
}
