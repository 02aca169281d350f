package dnsgeo

// txt.go overlays temporary TXT records on the zones, for ACME DNS-01 challenges (RFC 8555 8.4). Their
// names must begin with an underscore, so that they cannot shadow host names.

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// TXTRecord is a temporary TXT record. A name may have several.
type TXTRecord struct {
	Name    string
	Value   string
	Expires time.Time
}

// Limits of temporary TXT records.
const (
	TXTRecordsMax  = 1000
	TXTValuesMax   = 64 // per name
	txtNameMax     = 230
	txtBytesMax    = 255 // per value, which must fit one TXT string
	txtLifetimeMax = 30 * 24 * time.Hour
)

// txtTTL returns the TTL of the temporary records at a canonical name. A domain and its wildcard are validated one
// after the other at the same name, so the CA's resolver must not keep the first answer.
func txtTTL(name string) uint32 {
	if strings.HasPrefix(name, "_acme-challenge.") {
		return 0
	}
	return 30
}

// CheckTXT validates a record without regard to any zone, and canonicalizes its name.
func CheckTXT(t *TXTRecord, now time.Time) error {
	if !isDomain(t.Name) || !strings.HasPrefix(t.Name, "_") {
		return fmt.Errorf("%q is not a valid name for temporary TXT records: it must begin with an underscore, such as _acme-challenge.www.example.com", t.Name)
	}
	if t.Name = canonical(t.Name); len(t.Name) > txtNameMax {
		return fmt.Errorf("%s is too long: the limit for temporary TXT names is %d characters", t.Name, txtNameMax)
	}
	if t.Value == "" || len(t.Value) > txtBytesMax || strings.ContainsFunc(t.Value, func(c rune) bool { return c < ' ' || c > '~' }) {
		return fmt.Errorf("%q is not a valid TXT value: use 1 to %d printable ASCII characters", t.Value, txtBytesMax)
	}
	if life := t.Expires.Sub(now); life <= 0 || life > txtLifetimeMax {
		return errors.New("dns: the lifetime of a temporary TXT record must be positive and at most 30 days")
	}
	return nil
}

// CheckTXT is like the function CheckTXT, but also checks that the responder's zones can serve the
// record.
func (r *Responder) CheckTXT(t *TXTRecord, now time.Time) error {
	if err := CheckTXT(t, now); err != nil {
		return err
	}
	zone := r.snap.Load().zones.find(t.Name)
	if zone == nil {
		return fmt.Errorf("%s is not in any configured zone", t.Name)
	}
	if o, wildcard := zone.lookup(t.Name, dns.TypeTXT); o != nil && (o.delegated || !wildcard && len(o.rrsets[dns.TypeCNAME]) > 0) {
		return fmt.Errorf("%s is a CNAME or is delegated: create the TXT records at its target", t.Name)
	}
	return nil
}

// SetTXTRecords replaces all temporary TXT records. They may come from other nodes, so records that are
// invalid or over a limit are skipped and counted. A record outside this responder's zones is never
// served.
func (r *Responder) SetTXTRecords(all []TXTRecord) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	next := make([]TXTRecord, 0, min(len(all), TXTRecordsMax))
	for _, t := range all {
		if len(next) == TXTRecordsMax || CheckTXT(&t, now) != nil {
			r.stats.TXTRefused.Add(1)
			continue
		}
		next = append(next, t)
	}
	// Sort the records, so that all responders give identical answers.
	slices.SortFunc(next, func(a, b TXTRecord) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.Value, b.Value))
	})
	next = slices.CompactFunc(next, func(a, b TXTRecord) bool { return a.Name == b.Name && a.Value == b.Value })
	values := map[string]int{}
	r.setTXTRecords(slices.DeleteFunc(next, func(t TXTRecord) bool {
		if values[t.Name]++; values[t.Name] <= TXTValuesMax {
			return false
		}
		r.stats.TXTRefused.Add(1)
		return true
	}))
}

// expireTXTRecords removes the expired records.
func (r *Responder) expireTXTRecords(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := slices.DeleteFunc(slices.Clone(r.txtRecords), func(t TXTRecord) bool { return !now.Before(t.Expires) })
	if len(next) != len(r.txtRecords) {
		r.setTXTRecords(next)
	}
}

// setTXTRecords installs a snapshot with the given records. The caller must hold r.mu.
func (r *Responder) setTXTRecords(next []TXTRecord) {
	r.txtRecords = next
	s := *r.snap.Load()
	s.txtRecords = txtOverlay(next)
	r.snap.Store(&s)
}

// txtOverlay returns the owners of the records, by name. It includes their ancestors, which must exist
// as empty non-terminals (RFC 8020).
func txtOverlay(records []TXTRecord) map[string]*owner {
	all := map[string]*owner{}
	for _, t := range records {
		o := all[t.Name]
		if o == nil {
			o = &owner{name: t.Name, rrsets: map[uint16][]dns.RR{}}
			all[t.Name] = o
		}
		o.rrsets[dns.TypeTXT] = append(o.rrsets[dns.TypeTXT], &dns.TXT{
			Hdr: dns.RR_Header{Name: t.Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: txtTTL(t.Name)},
			Txt: []string{escapeTXT(t.Value)},
		})
	}
	for _, t := range records {
		for up := parent(t.Name); up != "."; up = parent(up) {
			if all[up] == nil {
				all[up] = &owner{name: up}
			}
		}
	}
	return all
}

// escapeTXT escapes a value as dns.TXT expects.
func escapeTXT(v string) string { return strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(v) }

// applyTXTOverlay merges the temporary records for name into the result of a zone lookup. The name's
// own records are kept.
func (s *snapshot) applyTXTOverlay(name string, o *owner, wildcard bool) (*owner, bool) {
	t := s.txtRecords[name]
	switch {
	case t == nil || o != nil && (o.delegated || !wildcard && len(o.rrsets[dns.TypeCNAME]) > 0):
		return o, wildcard
	case len(t.rrsets) == 0: // an empty non-terminal: the zone's name or wildcard wins
		if o == nil {
			return t, false
		}
		return o, wildcard
	case o == nil || wildcard:
		return t, false
	}
	merged := *o
	merged.rrsets = maps.Clone(o.rrsets)
	if merged.rrsets == nil {
		merged.rrsets = map[uint16][]dns.RR{}
	}
	both := slices.Concat(o.rrsets[dns.TypeTXT], t.rrsets[dns.TypeTXT])
	for i, rr := range both { // all records of an RRset need the same TTL
		both[i] = dns.Copy(rr)
		both[i].Header().Ttl = txtTTL(t.name)
	}
	merged.rrsets[dns.TypeTXT] = both
	return &merged, false
}
