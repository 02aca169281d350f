// Package guest remembers what decides whether a guest fetch is due: the demand for each URL, pauses, refusals and
// turns. It does no I/O. Package cache starts the fetches, and judges their responses.
package guest

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zeebo/xxh3"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/cache/purged"
	"edgecdn/internal/reason"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// sightingsMax is the size of each of the two generations of sightings.
	sightingsMax = 1 << 16
	// RefusalsMax limits the refusals that one visitor's guest fetches get in a top folder. The origin logs each
	// with the visitor's address, and may ban it. One refusal is too few, because the address may be a proxy's.
	RefusalsMax = 3
	// refusalTime is how long a visitor's refusals count after the last one.
	refusalTime = time.Hour
	// causeTime is the shortest time for which a pause is remembered, so that Cache-Status can name its cause.
	causeTime = time.Minute
)

// A Log has the demand for each URL, its pause, and the refusals of each visitor.
type Log struct {
	purges  *purged.Table // only for its hashes
	refused *atomic.Uint64

	mu struct {
		sync.Mutex
		sightings Sightings
		pauses    deadlines[urlPause] // by URL
		refusals  deadlines[int]      // by visitorFolderHash
	}
}

// NewLog returns an empty Log, which counts in refused what it has no room for.
func NewLog(purges *purged.Table, refused *atomic.Uint64) *Log {
	return &Log{purges: purges, refused: refused}
}

// A urlPause is the time in which a URL has no guest fetch.
type urlPause struct {
	until time.Time
	cause reason.Reason // why the last guest fetch was not stored, or None
}

// RecordSighting records that r's URL has given a response with this fingerprint, and returns when it last did.
func (g *Log) RecordSighting(r *message.Request, fingerprint uint64) (last time.Time, known bool) {
	hash := g.purges.NameHashes(r).URL ^ fingerprint
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.mu.sightings.Swap(hash, time.Now())
}

// RecordDemand records that r's credentials have kept p out of the store. It reports whether that last happened so
// recently that a guest fetch pays: for a rare URL, it would only double the origin's load. prior is the stored
// response, or nil. The fingerprint of a 304 is 0.
func (g *Log) RecordDemand(r *message.Request, fingerprint uint64, p policy.Received, prior *policy.Response) bool {
	now := time.Now()
	p.Anonymous = true
	guests := p.Response(r.Route)
	window := 2 * guests.FreshFor(now.UnixNano())
	// A stale copy is useful too. If its validators brought a full response, it is older than what visitors have seen.
	outdated := prior != nil && len(prior.Validators()) > 0 && fingerprint != 0
	if prior == nil || prior.NeedsRenewalForErrors(now.UnixNano(), outdated) {
		window = max(window, time.Duration(guests.KeepUntil()-now.UnixNano()))
	}
	last, known := g.RecordSighting(r, fingerprint)
	return known && now.Sub(last) < window
}

// IsPaused reports whether r must not cause a guest fetch now, because of its URL or its visitor. That includes a host
// that has no room for the pause that the fetch may need.
func (g *Log) IsPaused(r *message.Request) bool {
	url, visitor, now := g.purges.NameHashes(r).URL, visitorFolderHash(r), time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if refusals, _ := g.mu.refusals.get(visitor, now); refusals >= RefusalsMax {
		return true
	}
	if pause, known := g.mu.pauses.get(url, now); known {
		return now.Before(pause.until)
	}
	if !g.mu.pauses.hasRoom(r.Route.Host, now) {
		g.refused.Add(1)
		return true
	}
	return false
}

// Pause stops the guest fetches of r's URL for a while.
func (g *Log) Pause(r *message.Request, duration time.Duration, cause reason.Reason) {
	url, now := g.purges.NameHashes(r).URL, time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.pauses.set(r.Route.Host, url, urlPause{now.Add(duration), cause}, now, max(duration, causeTime))
}

// visitorFolderHash hashes the client's address, the host and the top folder.
func visitorFolderHash(r *message.Request) uint64 {
	folder, _, nested := strings.Cut(strings.TrimPrefix(r.Path(), "/"), "/")
	if !nested {
		folder = ""
	}
	return xxh3.HashStringSeed(folder, xxh3.HashStringSeed(r.Host, share.ClientHash(r.Client.Addr())))
}

// CountRefusal records that the origin has refused a guest fetch with r's address.
func (g *Log) CountRefusal(r *message.Request) {
	visitor, now := visitorFolderHash(r), time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	refusals, _ := g.mu.refusals.get(visitor, now)
	if !g.mu.refusals.set(r.Route.Host, visitor, refusals+1, now, refusalTime) {
		g.refused.Add(1)
	}
}

// RefusalsLeft returns how many more refusals r's visitor may get in its top folder.
func (g *Log) RefusalsLeft(r *message.Request) int {
	visitor := visitorFolderHash(r)
	g.mu.Lock()
	defer g.mu.Unlock()
	refusals, _ := g.mu.refusals.get(visitor, time.Now())
	return RefusalsMax - refusals
}

// UnsharedCause explains why r's response is not shared. If the given reason comes from r's credentials, a guest's
// response could have been stored instead, so the result is the reason that prevented a recent guest fetch of the URL
// from being stored. Without such a fetch, the result is the given reason.
func (g *Log) UnsharedCause(r *message.Request, why reason.Reason) reason.Reason {
	markedByGuest := why == reason.SetCookie && cachekey.SendsCredentials(r)
	if !why.Has(reason.SparesGuests) && !markedByGuest {
		return why
	}
	url := g.purges.NameHashes(r).URL
	g.mu.Lock()
	defer g.mu.Unlock()
	pause, _ := g.mu.pauses.get(url, time.Now())
	return cmp.Or(pause.cause, why)
}

// Sightings maps hashes to times, and forgets the oldest. So a flood of URLs only shortens its memory. The zero value
// is ready to use.
type Sightings struct {
	current, previous map[uint64]time.Time
}

// Get returns the time of a hash.
func (s *Sightings) Get(hash uint64) (last time.Time, known bool) {
	last, known = s.current[hash]
	if !known {
		last, known = s.previous[hash]
	}
	return last, known
}

// Forget removes a hash.
func (s *Sightings) Forget(hash uint64) {
	delete(s.current, hash)
	delete(s.previous, hash)
}

// Swap records the time for a hash, and returns the one that it replaces.
func (s *Sightings) Swap(hash uint64, now time.Time) (last time.Time, known bool) {
	last, known = s.Get(hash)
	if s.current == nil || len(s.current) == sightingsMax {
		s.previous = s.current
		s.current = map[uint64]time.Time{}
	}
	s.current[hash] = now
	return last, known
}
