package dnsgeo

// limit.go implements response rate limiting (RRL) for UDP clients without a valid cookie. An attacker
// can spoof a victim's address to flood it with responses, so the limit applies to the responses of
// each class that go to a network, not to queries. Some responses over the limit "slip": they are sent
// truncated and without records. They are about as small as the query, and let a real resolver retry
// over TCP.

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"math/bits"
	"net/netip"
	"sync/atomic"
	"time"

	"edgecdn/dnsgeo/geo"
)

// ResponseLimits configures response rate limiting over UDP, for clients without a valid cookie. Rates
// are per second and per network (IPv4 /24, IPv6 /56).
type ResponseLimits struct {
	// Disables response rate limiting.
	Off bool `yaml:"off"`
	// Maximum positive answers per second to one network. Default: 1000.
	Answers int `yaml:"answers"`
	// Maximum NODATA and NXDOMAIN responses per second to one network. All nonexistent names in a zone
	// count as one name. Default: 100.
	Empty int `yaml:"empty"`
	// Maximum error and refusal responses per second to one network. Default: 20.
	Errors int `yaml:"errors"`
	// Maximum DNSSEC signatures per second for nonexistent names and wildcard matches, across all networks.
	// Further queries must retry over TCP. Default: 2000.
	Proofs int `yaml:"proofs"`
	// Maximum ratio of UDP response size to query size. Larger responses require TCP. Default: 12.
	Amplification int `yaml:"amplification"`
	// Of this many rate-limited responses, one is sent truncated instead of being dropped, so that real resolvers
	// can retry over TCP. Default: 2.
	Slip int `yaml:"slip"`
	// Networks exempt from rate limiting, such as monitoring systems.
	Exempt []string `yaml:"exempt"`
	// Entries in the rate limit table: one per network and response type, 16 bytes each. Default: 65536.
	Networks int `yaml:"networks"`
}

const (
	limitRateMax         = 10_000_000
	limitSlipMax         = 100
	amplificationMax     = 1000
	limitExemptMax       = 1000
	limitSlotsMax        = 1 << 24
	limitSlotsPerBucket  = 4
	limitBurst           = 2 * time.Second // burst size, as a duration at the full rate
	limitPrefixBitsV4    = 24
	limitPrefixBitsV6    = 56
	limitSlotsMin        = 1 << 8
	defaultAnswerRate    = 1000
	defaultNegativeRate  = 100
	defaultErrorRate     = 20
	defaultSigningRate   = 2000
	defaultSlip          = 2
	defaultAmplification = 12
	defaultLimitSlots    = 1 << 16
)

func (l ResponseLimits) validate(report func(path, problem string)) {
	for _, rate := range []struct {
		path string
		n    int
		most int
	}{{"answers", l.Answers, limitRateMax}, {"empty", l.Empty, limitRateMax}, {"errors", l.Errors, limitRateMax}, {"proofs", l.Proofs, limitRateMax},
		{"slip", l.Slip, limitSlipMax}, {"amplification", l.Amplification, amplificationMax}, {"networks", l.Networks, limitSlotsMax}} {
		if rate.n < 0 || rate.n > rate.most {
			report(rate.path, fmt.Sprintf("%d is not between 1 and %d", rate.n, rate.most))
		}
	}
	if len(l.Exempt) > limitExemptMax {
		report("exempt", fmt.Sprintf("too many networks (%d): the limit is %d", len(l.Exempt), limitExemptMax))
	}
	for i, p := range l.Exempt {
		if _, err := geo.ParseNetwork(p); err != nil {
			report(fmt.Sprintf("exempt[%d]", i), fmt.Sprintf("%q is not a valid network: use CIDR notation, such as 192.0.2.0/24", p))
		}
	}
}

func (l ResponseLimits) withDefaults() ResponseLimits {
	for _, d := range []struct {
		field *int
		value int
	}{{&l.Answers, defaultAnswerRate}, {&l.Empty, defaultNegativeRate}, {&l.Errors, defaultErrorRate}, {&l.Proofs, defaultSigningRate}, {&l.Slip, defaultSlip}, {&l.Amplification, defaultAmplification}, {&l.Networks, defaultLimitSlots}} {
		if *d.field == 0 {
			*d.field = d.value
		}
	}
	return l
}

// rateClass is a class of responses that share a rate limit.
type rateClass uint8

const (
	rateAnswer rateClass = iota
	rateNegative
	rateError
	numRateClasses
)

// limitAction is the rate limiter's decision about a response.
type limitAction uint8

const (
	limitSend limitAction = iota
	limitSlip
	limitDrop
)

// limiter is a fixed-size hash table of rate limits, by network and class. Each entry stores only the
// time at which its credit is fully restored (the generic cell rate algorithm). Once that time has
// passed, the entry is free, so no cleanup is needed. Goroutines that race for an entry can at worst
// lose a count.
type limiter struct {
	slots            []limitSlot // in buckets of limitSlotsPerBucket slots
	mask             uint64
	seed             [2]uint64 // random, so that attackers cannot force collisions
	nanosPerResponse [numRateClasses]int64
	signInterval     int64 // nanoseconds per signature for nonexistent names and wildcard matches
	signBudget       limitSlot
	slipInterval     uint32
	exemptNetworks   []netip.Prefix
	overLimitCount   atomic.Uint32
	stats            *LimitStats
	createdAt        time.Time // slots count nanoseconds from here
}

type limitSlot struct{ tag, creditRestoredAt atomic.Uint64 }

// LimitStats holds the counters of response rate limiting.
type LimitStats struct {
	Slipped   atomic.Uint64 `metric:"edge_dns_limited_slipped_total" help:"Answers truncated by rate limiting."`
	Dropped   atomic.Uint64 `metric:"edge_dns_limited_dropped_total" help:"Answers dropped by rate limiting."`
	Unproven  atomic.Uint64 `metric:"edge_dns_limited_unproven_total" help:"Answers truncated by the signing limit for nonexistent names."`
	Displaced atomic.Uint64 `metric:"edge_dns_limited_displaced_total" help:"Active rate limit entries evicted."`
}

// newLimiter returns a limiter, or nil if rate limiting is off.
func newLimiter(l ResponseLimits, stats *LimitStats) *limiter {
	if l = l.withDefaults(); l.Off {
		return nil
	}
	slots := limitSlotsMin
	for slots < l.Networks {
		slots *= 2
	}
	r := &limiter{
		slots: make([]limitSlot, slots), mask: uint64(slots/limitSlotsPerBucket - 1),
		slipInterval: uint32(l.Slip), stats: stats, signInterval: int64(time.Second) / int64(l.Proofs), createdAt: time.Now(),
	}
	for _, text := range l.Exempt {
		if p, err := geo.ParseNetwork(text); err == nil { // already validated
			r.exemptNetworks = append(r.exemptNetworks, p)
		}
	}
	for class, rate := range map[rateClass]int{rateAnswer: l.Answers, rateNegative: l.Empty, rateError: l.Errors} {
		r.nanosPerResponse[class] = int64(time.Second) / int64(rate)
	}
	var seed [16]byte
	_, _ = rand.Read(seed[:]) // never fails
	r.seed = [2]uint64{binary.LittleEndian.Uint64(seed[:8]) | 1, binary.LittleEndian.Uint64(seed[8:]) | 1}
	return r
}

// hash returns the table key for an address's network and a class. Only negative answers are also keyed
// by zone.
func (r *limiter) hash(to netip.Addr, class rateClass, zone uint32) uint64 {
	var network uint64
	family := uint64(4)
	if to = to.Unmap(); to.Is4() {
		a := to.As4()
		network = uint64(binary.BigEndian.Uint32(a[:]) >> (32 - limitPrefixBitsV4))
	} else {
		a := to.As16()
		network, family = binary.BigEndian.Uint64(a[:8])>>(64-limitPrefixBitsV6), 6
	}
	if class != rateNegative {
		zone = 0
	}
	h := mixHash(network^r.seed[0], (family<<40|uint64(class)<<32|uint64(zone))^r.seed[1])
	return mixHash(h^r.seed[1], r.seed[0])
}

// mixHash multiplies a and b, and XORs the halves of the 128-bit product.
func mixHash(a, b uint64) uint64 {
	high, low := bits.Mul64(a, b)
	return high ^ low
}

// check charges one response to the limit of its network and class, and returns what to do with it. All
// negative answers from one zone share a limit.
func (r *limiter) check(to netip.Addr, class rateClass, zone uint32, now time.Time) limitAction {
	if r == nil {
		return limitSend
	}
	if len(r.exemptNetworks) > 0 {
		to = to.Unmap()
		for _, p := range r.exemptNetworks {
			if p.Contains(to) {
				return limitSend
			}
		}
	}
	h := r.hash(to, class, zone)
	if r.allow(h, r.nanosPerResponse[class], r.nanos(now)) {
		return limitSend
	}
	if r.overLimitCount.Add(1)%r.slipInterval == 0 {
		r.stats.Slipped.Add(1)
		return limitSlip
	}
	r.stats.Dropped.Add(1)
	return limitDrop
}

// nanos converts a time to the slots' clock, which is monotonic.
func (r *limiter) nanos(now time.Time) int64 { return int64(max(now.Sub(r.createdAt), 0)) }

func (r *limiter) allow(h uint64, interval, now int64) bool {
	ways := r.slots[h&r.mask*limitSlotsPerBucket:][:limitSlotsPerBucket]
	tag := h | 1 // tag 0 marks an unused slot
	var slot *limitSlot
	for i := range ways {
		if ways[i].tag.Load() == tag {
			slot = &ways[i]
			break
		}
	}
	if slot == nil {
		slot = r.claimSlot(ways, tag, now)
	}
	return slot.allow(interval, now)
}

// allow spends one unit of the slot's credit, and reports whether there was any.
func (s *limitSlot) allow(interval, now int64) bool {
	for {
		was := s.creditRestoredAt.Load()
		full := max(int64(was), now)
		if full-now > int64(limitBurst)-interval && full > now {
			return false
		}
		if s.creditRestoredAt.CompareAndSwap(was, uint64(full+interval)) {
			return true
		}
	}
}

// claimSlot gives tag the slot in the bucket whose credit is restored soonest, so that the entries of
// flooding networks are kept. If two goroutines race to claim it for the same tag, the second does not
// reset the credit that the first has spent.
func (r *limiter) claimSlot(ways []limitSlot, tag uint64, now int64) *limitSlot {
	victim := &ways[0]
	for i := range ways {
		if ways[i].creditRestoredAt.Load() < victim.creditRestoredAt.Load() {
			victim = &ways[i]
		}
	}
	full := victim.creditRestoredAt.Load()
	if victim.tag.Swap(tag) == tag || int64(full) <= now {
		return victim // already claimed, or its credit is full
	}
	r.stats.Displaced.Add(1)
	victim.creditRestoredAt.CompareAndSwap(full, 0)
	return victim
}
