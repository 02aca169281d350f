package dnsgeo

// dnssec.go signs RRsets as they are answered (RFC 4034, algorithm 13 of RFC 6605).
// What is answered is few sets, whatever their number of clients, so that signatures
// are made once, kept by what they sign, and made anew at half of their life.

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"
)

// DNSSEC says how a zone is signed.
type DNSSEC struct {
	// File with the zone's keys, from `edge dns key new`. Use the same file on every DNS server. It is
	// reloaded when it changes. Default: no signing.
	Keys string `yaml:"keys"`
	// Validity period of signatures. They are renewed halfway, so use more than twice the longest TTL.
	// Default: 72h.
	Validity time.Duration `yaml:"validity"`
}

const (
	defaultValidity = 72 * time.Hour
	validityMin     = time.Hour
	validityMax     = 30 * 24 * time.Hour
	// clockSlack is how far behind ours a validator's clock may be.
	clockSkew = time.Hour
	keyTTL    = 3600

	// How many signatures are kept: of sets that zones and nodes have, and of those
	// that exist because somebody asks. The latter never push out the former.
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

// signer signs for one zone with the keys of one reading of its file.
type signer struct {
	apex     string // canonical
	keys     []*Key
	active   *Key
	validity time.Duration
	cache    *signatureCache
}

func newSigner(zone string, keys []*Key, validity time.Duration, cache *signatureCache) *signer {
	if validity == 0 {
		validity = defaultValidity
	}
	s := &signer{apex: dns.CanonicalName(zone), keys: keys, validity: validity, cache: cache}
	for _, k := range keys {
		if k.Signs {
			s.active = k
		}
	}
	return s
}

// apexSet returns the records at the apex that the keys are: DNSKEY, and for the
// parent to follow (RFC 8078) CDS and CDNSKEY. nil for all other types.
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

// sign returns the signature over a set. passing says that its owner is a name that
// the client made up, below a wildcard or not there at all.
func (s *signer) sign(set []dns.RR, transient bool, now time.Time) (*dns.RRSIG, error) {
	id, err := s.cacheKey(set)
	if err != nil {
		return nil, fmt.Errorf("dns: sign %s %s: %w", set[0].Header().Name, dns.TypeToString[set[0].Header().Rrtype], err)
	}
	if rr := s.cache.get(id, transient, now); rr != nil {
		return rr, nil
	}
	rr, renew, err := s.newSignature(set, id, now)
	if err != nil {
		return nil, fmt.Errorf("dns: sign %s %s: %w", set[0].Header().Name, dns.TypeToString[set[0].Header().Rrtype], err)
	}
	s.cache.put(id, transient, cachedSignature{rr, renew})
	return rr, nil
}

func (s *signer) newSignature(set []dns.RR, id signatureKey, now time.Time) (*dns.RRSIG, time.Time, error) {
	// Up to an eighth less, by the set: not all are due at once.
	life := s.validity - s.validity/8*time.Duration(id[0])/256
	rr := &dns.RRSIG{
		Algorithm: dns.ECDSAP256SHA256, KeyTag: s.active.tag, SignerName: s.apex,
		Inception:  uint32(now.Add(-clockSkew).Unix()),
		Expiration: uint32(now.Add(life).Unix()),
	}
	s.cache.created.Add(1)
	if err := rr.Sign(s.active.private, set); err != nil {
		return nil, time.Time{}, err
	}
	rr.Hdr.Name, rr.Hdr.Ttl = dns.CanonicalName(set[0].Header().Name), set[0].Header().Ttl
	return rr, renewalTime(rr), nil
}

// renewal is when a signature of ours is made anew: at half of its life.
func renewalTime(rr *dns.RRSIG) time.Time {
	made := int64(rr.Inception) + int64(clockSkew/time.Second)
	return time.Unix(made+(int64(rr.Expiration)-made)/2, 0)
}

// identify names a set by its content, validity and key.
func (s *signer) cacheKey(set []dns.RR) (signatureKey, error) {
	records := make([][]byte, len(set))
	for i, rr := range set {
		buf := make([]byte, dns.Len(rr))
		rr = dns.Copy(rr) // PackRR writes the length to it, and others read it now
		n, err := dns.PackRR(rr, buf, 0, nil, false)
		if err != nil {
			return signatureKey{}, err
		}
		records[i] = buf[:n]
	}
	slices.SortFunc(records, bytes.Compare)
	h := sha256.New()
	h.Write(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, s.active.tag), uint64(s.validity)))
	h.Write([]byte(s.active.public.PublicKey))
	for _, record := range records {
		// The owner's case is not part of what is signed, and a client may choose it.
		lowerOwner(record)
		h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(record))))
		h.Write(record)
	}
	return signatureKey(h.Sum(nil)), nil
}

// lowerOwner lowers the case of the name that a record in wire form begins with.
func lowerOwner(record []byte) {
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

type cachedSignature struct {
	rr      *dns.RRSIG
	renewAt time.Time
}

// signatures keeps signatures of all zones, over reloads too: what they sign is in
// their names. Of each kind there are two generations; when the young one is full
// it becomes the old one, which is forgotten then.
type signatureCache struct {
	mu        sync.RWMutex
	stable    rotatingMap
	transient rotatingMap

	created *atomic.Uint64
}

type rotatingMap struct {
	current, previous map[signatureKey]cachedSignature
	limit             int // of one generation
}

func newSignatures() *signatureCache {
	return &signatureCache{created: new(atomic.Uint64), stable: rotatingMap{limit: stableSignaturesMax / 2}, transient: rotatingMap{limit: transientSignaturesMax / 2}}
}

func (c *signatureCache) partition(transient bool) *rotatingMap {
	if transient {
		return &c.transient
	}
	return &c.stable
}

// find returns a signature in the first half of its life, or nil.
func (c *signatureCache) get(id signatureKey, transient bool, now time.Time) *dns.RRSIG {
	c.mu.RLock()
	g := c.partition(transient)
	found, inCurrent := g.current[id]
	if !inCurrent {
		found = g.previous[id]
	}
	c.mu.RUnlock()
	if found.rr == nil || !now.Before(found.renewAt) {
		return nil
	}
	if !inCurrent {
		c.put(id, transient, found)
	}
	return found.rr
}

func (c *signatureCache) put(id signatureKey, transient bool, s cachedSignature) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.partition(transient)
	if len(g.current) >= g.limit {
		g.previous, g.current = g.current, nil
	}
	if g.current == nil {
		g.current = map[signatureKey]cachedSignature{}
	}
	g.current[id] = s
}

// signSets returns the records with the signature of each set behind it. unsigned
// says of which sets the zone has no authority: delegations and what is below.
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
		sig.Hdr.Name = h.Name // as the set has it: the client may have chosen the case
		signed = append(signed, &sig)
	}
	return signed, nil
}
