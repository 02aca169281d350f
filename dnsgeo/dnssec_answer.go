package dnsgeo

// secure.go adds to an answer what proves it (RFC 4035 3.1): signatures behind
// sets, and for what is not there an NSEC record. Names below a wildcard are
// answered as if they were there by themselves, so that nothing has to be proven
// beside (RFC 9824 3.3).

import (
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// addKeys reads the zone's keys, if it is to be signed, and puts them at its apex.
func (z *zone) addKeys(cfg *DNSSEC) error {
	if cfg.Keys == "" {
		return nil
	}
	for _, qtype := range keyTypes {
		if len(z.owners[z.apex].rrsets[qtype]) > 0 {
			return fmt.Errorf("has %s records that conflict with the keys in %s: remove the records", dns.TypeToString[qtype], cfg.Keys)
		}
	}
	keys, err := ReadKeys(cfg.Keys, z.apex)
	if err != nil {
		return err
	}
	z.signer = newSigner(z.apex, keys, cfg.Validity, nil)
	for _, qtype := range keyTypes {
		z.owners[z.apex].rrsets[qtype] = z.signer.keyRRset(qtype)
	}
	return nil
}

// keyTypes are the types at the apex that the keys are.
var keyTypes = []uint16{dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY}

// secure completes an answer for who wants proofs, and returns its rcode.
func (z *zone) addDNSSEC(q *query, m *dns.Msg, res *resolution, rcode int) (int, error) {
	switch res.kind {
	case kindNXDomain:
		m.Ns = append(m.Ns, newNSEC(res.name, nil, z.negativeSOA.Hdr.Ttl))
		if !q.edns.co { // RFC 9824 3.2, 5: to others the name exists and has nothing
			rcode = dns.RcodeSuccess
		}
	case kindNoData:
		m.Ns = append(m.Ns, newNSEC(res.name, res.owner.nsecTypes(q.qtype), z.negativeSOA.Hdr.Ttl))
	case kindReferral:
		if ds := res.owner.rrsets[dns.TypeDS]; len(ds) > 0 {
			m.Ns = append(m.Ns, ds...)
		} else {
			m.Ns = append(m.Ns, newNSEC(res.owner.name, res.owner.nsecTypes(dns.TypeDS), z.negativeSOA.Hdr.Ttl))
		}
	}
	transient := func(owner string, _ uint16) bool { return z.owners[owner] == nil }
	unsigned := func(owner string, rrtype uint16) bool { return rrtype == dns.TypeNS && owner != z.apex }
	var err error
	if m.Answer, err = z.signer.signRRsets(m.Answer, transient, unsigned, q.now); err == nil {
		m.Ns, err = z.signer.signRRsets(m.Ns, transient, unsigned, q.now)
	}
	return rcode, err
}

// proves lists the types of a name for a proof that it has no qtype. What stands
// for nodes has a type for some clients and not for others.
func (o *owner) nsecTypes(qtype uint16) []uint16 {
	types := o.types()
	if o.delegated { // RFC 4035 2.3: what is at a cut and not the delegation is not ours
		types = slices.DeleteFunc(types, func(t uint16) bool { return t != dns.TypeNS && t != dns.TypeDS })
	}
	types = slices.DeleteFunc(types, func(t uint16) bool { return t == qtype })
	if types == nil {
		types = []uint16{}
	}
	return types
}

// made answers for types that are made while answering: the NSEC record of a name,
// or the signature over it as the least that can be said of RRSIG (RFC 8482 4).
func (z *zone) addSynthesized(q *query, m *dns.Msg, res *resolution) error {
	nsec := newNSEC(res.name, res.owner.nsecTypes(q.qtype), z.negativeSOA.Hdr.Ttl)
	if q.qtype == dns.TypeNSEC {
		m.Answer = append(m.Answer, nsec)
		return nil
	}
	rr, err := z.signer.sign([]dns.RR{nsec}, true, q.now)
	if err == nil {
		m.Answer = append(m.Answer, rr)
	}
	return err
}
