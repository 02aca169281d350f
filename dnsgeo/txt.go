package dnsgeo

// txt.go adds temporary TXT records to the zones while the responder runs: the
// challenges by which an authority proves that a name is ours (RFC 8555 8.4). Their names
// begin with an underscore, so that they replace nothing that clients ask for.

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

// TXTRecord is a TXT record; a name may have several.
type TXTRecord struct {
	Name    string
	Value   string
	Expires time.Time
}

// Bounds of temporary TXT records.
const (
	TXTRecordsMax = 1000
	TXTValuesMax  = 64 // of a name
	txtNameMax    = 230
	txtBytesMax   = 255 // of a value: one string of the record
	txtTTL        = 30
	txtLifeMax    = 30 * 24 * time.Hour
)

// CheckTXT says what is wrong with a record by itself, and brings its name into the
// form that is compared.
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
	if life := t.Expires.Sub(now); life <= 0 || life > txtLifeMax {
		return errors.New("dns: the lifetime of a temporary TXT record must be positive and at most 30 days")
	}
	return nil
}

// CheckTXT says what is wrong with a record, for this responder and its zones.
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

// SetTXTRecords replaces all of them. They may come from other nodes: what is wrong by
// itself or one too many is left out and counted. One that this responder has no
// zone for answers nothing.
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
	// In an order of their own: all responders answer the same bytes.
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

// expireTXTRecords takes away those whose time is over.
func (r *Responder) expireTXTRecords(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	next := slices.DeleteFunc(slices.Clone(r.txtRecords), func(t TXTRecord) bool { return !now.Before(t.Expires) })
	if len(next) != len(r.txtRecords) {
		r.setTXTRecords(next)
	}
}

// setTXTRecords makes a snapshot with other records. r.mu is held.
func (r *Responder) setTXTRecords(next []TXTRecord) {
	r.txtRecords = next
	s := *r.snap.Load()
	s.txtRecords = txtOverlay(next)
	r.snap.Store(&s)
}

// overlay returns owners for records, and for the names above them, which exist then
// (RFC 8020) even if nothing else is there.
func txtOverlay(records []TXTRecord) map[string]*owner {
	all := map[string]*owner{}
	for _, t := range records {
		o := all[t.Name]
		if o == nil {
			o = &owner{name: t.Name, rrsets: map[uint16][]dns.RR{}}
			all[t.Name] = o
		}
		o.rrsets[dns.TypeTXT] = append(o.rrsets[dns.TypeTXT], &dns.TXT{
			Hdr: dns.RR_Header{Name: t.Name, Rrtype: dns.TypeTXT, Class: dns.ClassINET, Ttl: txtTTL}, Txt: []string{escapeTXT(t.Value)},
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

// escapeTXT writes a value as the library keeps it.
func escapeTXT(v string) string { return strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(v) }

// over returns what answers for a name where temporary records are added to what a zone has
// for it: its own records of other types stay.
func (s *snapshot) applyTXTOverlay(name string, o *owner, wildcard bool) (*owner, bool) {
	t := s.txtRecords[name]
	switch {
	case t == nil || o != nil && (o.delegated || !wildcard && len(o.rrsets[dns.TypeCNAME]) > 0):
		return o, wildcard
	case len(t.rrsets) == 0: // above such a record: what is there by itself, or by a wildcard, stays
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
	for i, rr := range both { // one set, one TTL
		both[i] = dns.Copy(rr)
		both[i].Header().Ttl = txtTTL
	}
	merged.rrsets[dns.TypeTXT] = both
	return &merged, false
}
