package dnsgeo

// dnssec.go signs RRsets on demand (RFC 4034, algorithm 13 of RFC 6605). There are few distinct RRsets,
// however many clients there are, so signatures are cached by content and renewed halfway through their
// validity period.

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

// DNSSEC configures the signing of a zone.
type DNSSEC struct {
	// File with the zone's keys, from `edge dns key new`. Use the same file on every DNS server. It is
	// reloaded when it changes. Default: no signing.
	Keys string `yaml:"keys"`
	// Validity period of signatures. Signatures are renewed halfway through this period, so use more than twice the
	// longest TTL. Default: 72h.
	Validity time.Duration `yaml:"validity"`
}

const (
	defaultValidity = 72 * time.Hour
	validityMin     = time.Hour
	validityMax     = 30 * 24 * time.Hour
	// clockSkew is how far a validator's clock may lag behind ours. Signatures are backdated by it.
	clockSkew = time.Hour
	keyTTL    = 3600

	// Sizes of the signature cache. Stable signatures cover names that exist in a zone. Transient ones
	// cover records synthesized for a query, and never evict stable ones.
	stableSignaturesMax    = 32 << 10
	transientSignaturesMax = 16 << 10
)

func (d DNSSEC) validate(report func(path, problem string)) {
	if d.Validity != 0 && (d.Validity < validityMin || d.Validity > validityMax) {
		report("validity", fmt.Sprintf("%v is out of range: choose from %v to %v", d.Validity, validityMin, validityMax))
	}
	if d.Keys == "" && d.Validity != 0 {
		report("keys", "is missing: create the file with edge dns key new, or remove validity")
	}
}

// signer signs the records of one zone. A new signer is created whenever the key file is loaded.
type signer struct {
	apex       string // in canonical form
	keys       []*Key
	signingKey *Key
	validity   time.Duration
	cache      *signatureCache
}

func newSigner(zone string, keys []*Key, validity time.Duration, cache *signatureCache) *signer {
	if validity == 0 {
		validity = defaultValidity
	}
	s := &signer{apex: dns.CanonicalName(zone), keys: keys, validity: validity, cache: cache}
	for _, k := range keys {
		if k.Signs {
			s.signingKey = k
		}
	}
	return s
}

// keyRRset returns the DNSKEY, CDS or CDNSKEY records for the zone's keys, or nil for other types. CDS
// and CDNSKEY let the parent zone update its DS records (RFC 8078).
func (s *signer) keyRRset(qtype uint16) []dns.RR {
	var set []dns.RR
	for _, k := range s.keys {
		header := dns.RR_Header{Name: s.apex, Rrtype: qtype, Class: dns.ClassINET, Ttl: keyTTL}
		switch qtype {
		case dns.TypeDNSKEY:
			rr := *k.public
			rr.Hdr = header
			set = append(set, &rr)
		case dns.TypeCDNSKEY:
			rr := k.public.ToCDNSKEY()
			rr.Hdr = header
			set = append(set, rr)
		case dns.TypeCDS:
			rr := k.public.ToDS(dns.SHA256).ToCDS()
			rr.Hdr = header
			set = append(set, rr)
		}
	}
	return set
}

// sign returns the signature of an RRset, from the cache if possible. transient marks records
// synthesized for the query, such as those for a wildcard match or a nonexistent name.
func (s *signer) sign(set []dns.RR, transient bool, now time.Time) (*dns.RRSIG, error) {
	id, err := s.cacheKey(set)
	if err != nil {
		return nil, fmt.Errorf("dns: sign %s %s: %w", set[0].Header().Name, dns.TypeToString[set[0].Header().Rrtype], err)
	}
	if rr := s.cache.get(id, transient, now); rr != nil {
		return rr, nil
	}
	rr, err := s.newSignature(set, id, now)
	if err != nil {
		return nil, fmt.Errorf("dns: sign %s %s: %w", set[0].Header().Name, dns.TypeToString[set[0].Header().Rrtype], err)
	}
	s.cache.put(id, transient, rr)
	return rr, nil
}

func (s *signer) newSignature(set []dns.RR, id signatureKey, now time.Time) (*dns.RRSIG, error) {
	// Shorten the validity by up to an eighth, so that signatures are not all renewed at once.
	life := s.validity - s.validity/8*time.Duration(id[0])/256
	rr := &dns.RRSIG{
		Algorithm: dns.ECDSAP256SHA256, KeyTag: s.signingKey.tag, SignerName: s.apex,
		Inception:  uint32(now.Add(-clockSkew).Unix()),
		Expiration: uint32(now.Add(life).Unix()),
	}
	s.cache.createdCount.Add(1)
	if err := rr.Sign(s.signingKey.private, set); err != nil {
		return nil, err
	}
	rr.Hdr.Name, rr.Hdr.Ttl = dns.CanonicalName(set[0].Header().Name), set[0].Header().Ttl
	return rr, nil
}

// A period is a range of Unix seconds, without its end.
type period struct{ from, until int64 }

var forever = period{math.MinInt64, math.MaxInt64}

func (p period) contains(now time.Time) bool { return p.from <= now.Unix() && now.Unix() < p.until }

func (p period) intersect(q period) period { return period{max(p.from, q.from), min(p.until, q.until)} }

// reusePeriod returns when a signature may be sent again: until halfway between its creation and its expiry,
// and not if the clock has since been set back by more than a minute.
func reusePeriod(rr *dns.RRSIG) period {
	made := int64(rr.Inception) + int64(clockSkew/time.Second)
	return period{made - 60, made + (int64(rr.Expiration)-made)/2}
}

// cacheKey hashes an RRset's content together with the validity period and the signing key.
func (s *signer) cacheKey(set []dns.RR) (signatureKey, error) {
	records := make([][]byte, len(set))
	for i, rr := range set {
		buf := make([]byte, dns.Len(rr))
		rr = dns.Copy(rr) // PackRR modifies the header, and rr is shared
		n, err := dns.PackRR(rr, buf, 0, nil, false)
		if err != nil {
			return signatureKey{}, err
		}
		records[i] = buf[:n]
	}
	slices.SortFunc(records, bytes.Compare)
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, s.signingKey.tag), uint64(s.validity)))
	h.Write([]byte(s.signingKey.public.PublicKey))
	for _, record := range records {
		// Signatures do not depend on the case of the owner name, which a client may vary.
		lowercaseOwnerName(record)
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(record))))
		h.Write(record)
	}
	return signatureKey(h.Sum(nil)), nil
}

// lowercaseOwnerName converts the owner name of a wire-format record to lower case.
func lowercaseOwnerName(record []byte) {
	for at := 0; at < len(record) && record[at] != 0; {
		end := at + 1 + int(record[at])
		for at++; at < end && at < len(record); at++ {
			if c := record[at]; c >= 'A' && c <= 'Z' {
				record[at] = c + 'a' - 'A'
			}
		}
	}
}

type signatureKey [sha256.Size]byte

// signatureCache caches the signatures of all zones. It is keyed by content, so it stays valid across
// reloads. Each partition has two maps: when the current one is full, it replaces the previous one,
// whose entries are dropped.
type signatureCache struct {
	mu                  sync.RWMutex
	stableSignatures    rotatingMap
	transientSignatures rotatingMap

	createdCount *atomic.Uint64
}

type rotatingMap struct {
	current, previous map[signatureKey]*dns.RRSIG
	limit             int // maximum entries in each map
}

func newSignatureCache() *signatureCache {
	return &signatureCache{createdCount: new(atomic.Uint64), stableSignatures: rotatingMap{limit: stableSignaturesMax / 2}, transientSignatures: rotatingMap{limit: transientSignaturesMax / 2}}
}

func (c *signatureCache) mapFor(transient bool) *rotatingMap {
	if transient {
		return &c.transientSignatures
	}
	return &c.stableSignatures
}

// get returns the cached signature, or nil if there is none or it is outside its reusePeriod.
func (c *signatureCache) get(id signatureKey, transient bool, now time.Time) *dns.RRSIG {
	c.mu.RLock()
	g := c.mapFor(transient)
	found, inCurrent := g.current[id]
	if !inCurrent {
		found = g.previous[id]
	}
	c.mu.RUnlock()
	if found == nil || !reusePeriod(found).contains(now) {
		return nil
	}
	if !inCurrent {
		c.put(id, transient, found)
	}
	return found
}

func (c *signatureCache) put(id signatureKey, transient bool, rr *dns.RRSIG) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.mapFor(transient)
	if len(g.current) >= g.limit {
		g.previous, g.current = g.current, nil
	}
	if g.current == nil {
		g.current = map[signatureKey]*dns.RRSIG{}
	}
	g.current[id] = rr
}

// signRRsets returns the records with an RRSIG after each RRset. It does not sign RRsets outside the
// zone, or those for which unsigned returns true, such as delegations.
func (s *signer) signRRsets(records []dns.RR, transient, unsigned func(owner string, rrtype uint16) bool, now time.Time) ([]dns.RR, error) {
	signed := make([]dns.RR, 0, 2*len(records))
	for len(records) > 0 {
		h := records[0].Header()
		n := 1
		for n < len(records) && records[n].Header().Rrtype == h.Rrtype && strings.EqualFold(records[n].Header().Name, h.Name) {
			n++
		}
		set := records[:n]
		records = records[n:]
		signed = append(signed, set...)
		owner := dns.CanonicalName(h.Name)
		if h.Rrtype == dns.TypeRRSIG || !dns.IsSubDomain(s.apex, owner) || unsigned(owner, h.Rrtype) {
			continue
		}
		rr, err := s.sign(set, transient(owner, h.Rrtype), now)
		if err != nil {
			return nil, err
		}
		sig := *rr
		sig.Hdr.Name = h.Name // keep the case of the RRset's name
		signed = append(signed, &sig)
	}
	return signed, nil
}
