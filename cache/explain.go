package cache

// explain.go says what is stored for a request and what would happen to it. It follows
// handler.go and calls the same checks, but fetches nothing and counts no request.

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/cache/store"
	"edgecdn/route"
)

// Action is what the cache would do with a request.
type Action int

// The actions. The first two are hits.
const (
	ActionHit      Action = iota + 1
	ActionStale           // send a stale response and revalidate in the background
	ActionValidate        // ask the origin whether the stored response is still valid
	ActionFetch
	ActionRefuse // answer with an error
)

// Explanation is the result of Explain.
type Explanation struct {
	Action Action
	Why    string // a token, as in Cache-Status
	Key    string // "" if the request is not looked up
	Peer   string // the node that is asked before the origin, or ""
	// Vary names the request fields that select one of Variants responses.
	Vary     []string
	Variants int
	Copy     *Copy // nil if nothing is stored
}

// Copy describes a stored response. Times are in seconds.
type Copy struct {
	Tiers                     []string
	Status                    int
	Bytes, Age, TTL, Lifetime int64
	LifetimeFrom              string
	CacheControl, ETag        string
	Groups                    []string
}

// Explain says what would happen to r now. r must have its route.
func (c *Cache) Explain(r *Request) Explanation {
	r.dropListed()
	x := &exchange{cache: c, r: r, conds: conditionsOf(r.Fields)}
	e := Explanation{Action: ActionFetch}
	switch {
	case x.conds.upgrade:
		e.Why = "upgrade"
	case r.Route.Bypass:
		e.Why = string(FwdBypass)
	case hasGraphQLCookie(r):
		e.Why = "graphql-cookie"
	case r.Method == http.MethodPost && r.Route.GraphQL:
		e.Why = "graphql-post"
	case r.Method != http.MethodGet && r.Method != http.MethodHead:
		e.Why = string(FwdMethod)
	case r.HasBody || !keyable(r):
		e.Why = string(FwdRequest)
	case isGraphQL(r):
		if why := x.asGraphQLQuery(func() { x.explainLookup(&e) }); why != "" {
			e.Why = why
		}
	default:
		x.explainLookup(&e)
	}
	if e.Key != "" && e.Action > ActionStale && x.onlyIfCached() {
		e.Action, e.Why = ActionRefuse, "only-if-cached"
	}
	return e
}

func (x *exchange) explainLookup(e *Explanation) {
	c, r, now := x.cache, x.r, time.Now().UnixNano()
	e.Key = string(appendKey(nil, r))
	key, miss := e.Key, FwdURIMiss
	defer func() {
		if e.Action > ActionStale && c.hitForMissReason(key) == "" {
			e.Peer = c.nextHop(r, nil).Node
		}
	}()
	s := c.peek(r, key)
	if s.resp != nil && s.resp.varyBy != nil && s.unusable == "" {
		e.Vary, e.Variants = s.resp.varyBy, int(s.resp.variants)
		key, miss = string(appendVariant([]byte(key), r, s.resp)), FwdVaryMiss
		s = c.peek(r, key)
	}
	p := s.resp
	if p != nil && p.varyBy == nil {
		e.Copy = s.describe(r.Route, now)
	}
	if p == nil || s.unusable != "" {
		e.Why = cmp.Or(c.hitForMissReason(key), s.unusable, string(miss))
		return
	}
	switch use, fwd := x.use(p, now); {
	case x.unfit(p) != "":
		e.Why = x.unfit(p)
	case use == useValidate:
		if e.Why = string(fwd); p.has(flagNoCache) {
			e.Why = "no-cache"
		}
		if len(p.validators()) > 0 && !x.noStore() {
			e.Action = ActionValidate
		}
	case p.sliced && !x.hasSlices(key, p):
		e.Why = string(FwdPartial)
	case use == useStale:
		e.Action, e.Why = ActionStale, string(FwdStale)
	default:
		e.Action = ActionHit
	}
}

// hasSlices says whether a sliced response can begin without a fetch. A request that
// allows no fetch needs all its slices.
func (x *exchange) hasSlices(key string, p *response) bool {
	for number := range x.slicesOf(p) {
		if x.cache.peek(x.r, sliceKey(key, p, number)).resp == nil {
			return false
		}
		if !x.noStore() && !x.onlyIfCached() {
			break
		}
	}
	return true
}

// peeked is a private copy of a stored header.
type peeked struct {
	resp     *response // nil if nothing is stored
	tiers    []string
	length   int64
	unusable string // purged, fenced or rekeyed
}

func (c *Cache) peek(r *Request, key string) (s peeked) {
	found := c.store.Peek(c.store.Hasher().Key(key))
	for _, stored := range found {
		defer stored.Close()
		s.tiers = append(s.tiers, stored.Tier())
	}
	if len(found) == 0 {
		return s
	}
	meta := found[0].Meta()
	shared, ok := found[0].Value().(*response)
	p, err := decode(slices.Clone(meta.Header))
	if !ok || err != nil {
		return s
	}
	s.resp, s.length, p.stale = p, meta.Length, atomic.LoadInt64(&shared.stale)
	switch m := c.purges.lookUp(meta, found[0].Seen()); {
	case rekeyed(r, meta.Order):
		s.unusable = "rekeyed"
	case m.checked == forgotten || m.hard != 0:
		s.unusable = "purged"
	case m.fenced:
		s.unusable = "fenced"
	case m.soft != 0:
		p.goStale(m.since)
	}
	return s
}

func (s *peeked) describe(rt *route.Route, now int64) *Copy {
	p, fields := s.resp, s.resp.fields.list()
	d := &Copy{Tiers: s.tiers, Status: p.status, Bytes: max(s.length, p.total), Age: p.age(now), TTL: p.ttl(now), ETag: p.etag}
	d.CacheControl = strings.Join(valuesOf(fields, "cache-control"), ", ")
	d.Groups, _ = groupsOf(fields, rt.Groups)
	said := received{status: p.status, fields: fields, responseTime: time.Unix(0, p.ageZero)}
	said.direct(rt)
	lifetime, _ := said.lifetime(rt)
	stored := time.Duration(p.freshUntil - p.ageZero)
	d.Lifetime, d.LifetimeFrom = int64(max(stored, 0)/time.Second), said.lifetimeSource(rt)
	switch {
	case stored == 0 && p.has(flagHeuristic):
		d.LifetimeFrom = "default: neither the origin nor the route gives one"
	case stored < lifetime-time.Second:
		d.LifetimeFrom = "a soft purge, or the configuration when it was stored"
	case stored > lifetime+time.Second:
		d.LifetimeFrom = "the configuration when it was stored"
	}
	return d
}

// lifetimeSource names what lifetime goes by.
func (p *received) lifetimeSource(rt *route.Route) string {
	field := "Cache-Control"
	for i, name := range rt.Targets {
		if _, targeted := effectiveControl(p.fields, rt.Targets[i:i+1]); targeted {
			field = name
			break
		}
	}
	_, own := p.ownLifetime()
	switch _, explicit := p.lifetime(rt); {
	case p.forced(rt):
		return "the route's freshness rule, which overrides the origin"
	case p.control.sMaxAge != absent:
		return "s-maxage in " + field
	case p.control.maxAge != absent:
		return "max-age in " + field
	case own:
		return "Expires"
	case explicit:
		return "the route's freshness rule, since the origin gives none"
	}
	return "a tenth of the time since Last-Modified"
}

// PurgeMatcher returns a function that says whether a purge names r's URL or one of groups.
func (c *Cache) PurgeMatcher(r *Request, groups []string) func(Purge) bool {
	meta := store.Meta{URL: c.names.url.Sum(string(appendURL(nil, r))), Host: c.names.host.Sum(hostName(r)), Groups: c.labels(r, nil)}
	return func(p Purge) (matches bool) {
		if p.Kind == PurgeGroup {
			return slices.Contains(groups, p.Name) && slices.Contains(c.hostNames(p.Host), hostName(r))
		}
		c.eachHash(p, func(hash uint64) {
			matches = matches || hash == meta.URL || hash == meta.Host || slices.Contains(meta.Groups, hash)
		})
		return matches || p.Kind == PurgeEverything
	}
}
