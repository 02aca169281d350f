package dnsgeo

// dnssec_answer.go adds DNSSEC records to an answer (RFC 4035 3.1): an RRSIG after each RRset, and an
// NSEC record for a negative answer. Wildcard matches are signed as if the name existed, so they need
// no further proof (RFC 9824 3.3).

import (
	"fmt"
	"slices"

	"github.com/miekg/dns"
)

// addKeys loads the zone's keys, if it has a key file, and publishes them at the apex.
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
		return keyFileError{err}
	}
	z.signer = newSigner(z.apex, keys, cfg.Validity, nil)
	for _, qtype := range keyTypes {
		z.owners[z.apex].rrsets[qtype] = z.signer.keyRRset(qtype)
	}
	return nil
}

// keyTypes are the record types that are generated from the zone's keys.
var keyTypes = []uint16{dns.TypeDNSKEY, dns.TypeCDS, dns.TypeCDNSKEY}

// addDNSSEC adds signatures and NSEC records to an answer for a query with the DO bit. It returns the
// final rcode.
func (z *zone) addDNSSEC(q *query, m *dns.Msg, res *resolution, rcode int) (int, error) {
	switch res.kind {
	case kindNXDomain:
		m.Ns = append(m.Ns, newNSEC(res.name, nil, z.negativeSOA.Hdr.Ttl))
		if !q.edns.compactAnswersOK { // without the CO flag, NXDOMAIN becomes NODATA (RFC 9824 3.2, 5)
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

// nsecTypes returns the types for an NSEC record that denies qtype at this name. It always omits qtype,
// because a dynamic name may have that type for other clients.
func (o *owner) nsecTypes(qtype uint16) []uint16 {
	types := o.types()
	if o.delegated { // list only NS and DS at a delegation (RFC 4035 2.3)
		types = slices.DeleteFunc(types, func(t uint16) bool { return t != dns.TypeNS && t != dns.TypeDS })
	}
	types = slices.DeleteFunc(types, func(t uint16) bool { return t == qtype })
	if types == nil {
		types = []uint16{}
	}
	return types
}

// addNSECOrRRSIG answers a query for NSEC or RRSIG, which are generated on demand. For RRSIG, it adds
// only the signature of the NSEC record, as a minimal answer (RFC 8482 4).
func (z *zone) addNSECOrRRSIG(q *query, m *dns.Msg, res *resolution) error {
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
