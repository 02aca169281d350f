package policy

// freshness.go says how long a response is fresh and how old it is
// (RFC 9111 4.2). Pure: the clock is an argument.

import (
	"strings"
	"sync/atomic"
	"time"

	"edgecdn/message"
	"edgecdn/route"
)

const (
	// heuristicShare of the time since Last-Modified is taken as lifetime where
	// the response gives none (RFC 9111 4.2.2), up to heuristicMax.
	heuristicShare = 10
	heuristicMax   = 24 * time.Hour
	// keepForValidation is how long a stale response with a validator is worth
	// its bytes.
	keepForValidation = 7 * 24 * time.Hour
)

// Received is a response as it came from the origin, to be judged.
type Received struct {
	Code       int
	Fields     []message.Field
	HasLength  bool       // it came with a Content-Length
	directives directives // what holds for us: a targeted field wins (effectiveDirectives)
	// targeted: control came from a targeted field, so that Expires does not count.
	targeted bool
	Local    bool // from an origin on this machine
	// FreshFor, unless 0, limits the freshness to what is left on the node that sent it.
	FreshFor time.Duration
	// Instants at which the request was sent and the header arrived.
	requestTime, responseTime time.Time
}

// Receive parses the header of a response that arrived now, to a request sent at sent.
func Receive(rt *route.Route, status int, fields []message.Field, sent, now time.Time) Received {
	p := Received{Code: status, Fields: fields, requestTime: sent, responseTime: now}
	p.readDirectives(rt)
	return p
}

// ExplicitlyFresh reports whether the response states a TTL that has not ended.
func (p *Received) ExplicitlyFresh() bool {
	lifetime, explicit := p.ownLifetime()
	return explicit && lifetime > p.initialAge()
}

// readDirectives settles the directives that hold for this cache. It takes Vary off where nobody
// listens to it.
func (p *Received) readDirectives(rt *route.Route) {
	p.directives, p.targeted = effectiveDirectives(p.Fields, rt.Targets)
	contentType, _ := message.Get(p.Fields, "content-type")
	ignored := rt.Ignores(p.Code, contentType)
	if ignored == 0 {
		return
	}
	p.directives.ignore(ignored)
	if ignored&route.IgnoreVary != 0 {
		p.Fields = message.Without(p.Fields, "vary")
	}
}

// date returns the Date field, or the arrival where there is none
// (RFC 9110 6.6.1).
func (p *Received) date() time.Time {
	if s, ok := message.Get(p.Fields, "date"); ok {
		if t, ok := message.ParseDate(s); ok {
			return t
		}
	}
	return p.responseTime
}

// initialAge is corrected_initial_age of RFC 9111 4.2.3.
func (p *Received) initialAge() time.Duration {
	apparent := min(max(0, p.responseTime.Sub(p.date())), deltaMax*time.Second)
	var ageValue time.Duration // what is not a number is ignored (RFC 9111 5.1)
	if s, ok := message.Get(p.Fields, "age"); ok {
		ageValue = parseDelta(firstOfList(s))
	}
	return max(apparent, ageValue+p.responseTime.Sub(p.requestTime))
}

// lifetime is the freshness lifetime of RFC 9111 4.2.1 for a shared cache, after
// the route's rules. explicit is false where it had to be guessed or there is none.
func (p *Received) lifetime(rt *route.Route) (d time.Duration, explicit bool) {
	contentType, _ := message.Get(p.Fields, "content-type")
	ruled, force, ok := rt.Lifetime(p.Code, contentType)
	if ok && force {
		return ruled, true
	}
	if d, explicit = p.ownLifetime(); explicit {
		return d, true
	}
	if ok {
		return ruled, true
	}
	return p.heuristic(), false
}

// forced says whether a rule of the route overrides what the response says of its reuse.
func (p *Received) forced(rt *route.Route) bool {
	contentType, _ := message.Get(p.Fields, "content-type")
	_, force, ok := rt.Lifetime(p.Code, contentType)
	return ok && force
}

// ownLifetime is the lifetime that the response itself gives, if it does.
func (p *Received) ownLifetime() (d time.Duration, ok bool) {
	switch {
	case p.directives.sMaxAge != absent:
		return p.directives.sMaxAge, true
	case p.directives.maxAge != absent:
		return p.directives.maxAge, true
	case p.targeted:
		return 0, false
	}
	s, ok := message.Get(p.Fields, "expires")
	if !ok {
		return 0, false
	}
	t, valid := message.ParseDateAt(s, p.responseTime)
	if !valid { // "0" above all (RFC 9111 5.3)
		return 0, true
	}
	return min(max(0, t.Sub(p.date())), deltaMax*time.Second), true
}

// heuristic is the lifetime guessed from Last-Modified (RFC 9111 4.2.2). There
// is no guess without it.
func (p *Received) heuristic() time.Duration {
	s, ok := message.Get(p.Fields, "last-modified")
	if !ok || p.Local || isPlaylist(p.Fields) || !heuristicallyCacheable(p.Code) && !p.directives.public {
		return 0
	}
	t, ok := message.ParseDate(s)
	if !ok {
		return 0
	}
	return min(heuristicMax, max(0, p.date().Sub(t)/heuristicShare))
}

// isPlaylist reports whether a response is an HLS or DASH playlist. One that has not changed
// since yesterday may go live at any moment.
func isPlaylist(fields []message.Field) bool {
	contentType, _ := message.Get(fields, "content-type")
	contentType = strings.ToLower(contentType)
	return strings.Contains(contentType, "mpegurl") || strings.Contains(contentType, "dash+xml")
}

// heuristicallyCacheable lists the status codes of RFC 9110 15.1.
func heuristicallyCacheable(status int) bool {
	switch status {
	case 200, 203, 204, 206, 300, 301, 308, 404, 405, 410, 414, 501:
		return true
	}
	return false
}

// Response turns a received response into a stored one: the instants are computed
// once, so that using it costs a comparison. It has its own copy of the fields, without Age.
func (p *Received) Response(rt *route.Route) *Response {
	lifetime, explicit := p.lifetime(rt)
	r := &Response{status: p.Code, fields: pack(message.Drop(append(make([]message.Field, 0, message.UsualFields), p.Fields...), "age"))}
	r.ageZero = p.responseTime.Add(-p.initialAge()).UnixNano()
	r.freshUntil = r.ageZero + int64(lifetime)
	if p.FreshFor != 0 {
		r.freshUntil = min(r.freshUntil, p.responseTime.Add(p.FreshFor).UnixNano())
	}
	c := &p.directives
	configuredWhile, configuredError := rt.StaleWhileRevalidate, rt.StaleIfError
	if c.sMaxAge != absent {
		// s-maxage forbids stale use (RFC 9111 5.2.2.10) unless the response
		// itself says otherwise: publishers write both and mean it.
		configuredWhile, configuredError = 0, 0
	}
	r.staleWhileRevalidate = int64(window(c.staleWhileRevalidate, configuredWhile))
	r.staleIfError = int64(window(c.staleIfError, configuredError))
	if c.noCache && !p.forced(rt) {
		r.flags |= flagNoCache
	}
	if c.mustRevalidate || c.proxyRevalidate {
		r.flags |= flagNeverStale
	}
	if c.sMaxAge != absent {
		r.flags |= flagSMaxAge
	}
	if c.public || c.sMaxAge != absent || c.mustRevalidate {
		r.flags |= flagAuthorized
	}
	if !explicit {
		r.flags |= flagHeuristic
	}
	// Of Cache-Control it holds for all who pass the response on, not for caches alone.
	if c.noTransform || parseDirectives(p.Fields, "cache-control").noTransform {
		r.flags |= flagNoTransform
	}
	r.index()
	return r
}

func window(said, configured time.Duration) time.Duration {
	if said != absent {
		return said
	}
	return configured
}

// StaleAt is the instant at which p goes stale: by its lifetime, or by a soft purge.
func (p *Response) StaleAt() int64 {
	if stale := atomic.LoadInt64(&p.stale); stale != 0 {
		return min(stale, p.freshUntil)
	}
	return p.freshUntil
}

// SentAge is the age that an answer tells. What a soft purge made stale, before its lifetime
// was over, is as old as any lifetime that it gives, so that caches behind this one do not
// take it for fresh.
func (p *Response) SentAge(rt *route.Route, now int64) int64 {
	age := p.Age(now)
	if now < p.StaleAt() {
		return age
	}
	said := Received{Code: p.status, Fields: p.fields.list(), responseTime: time.Unix(0, p.ageZero)}
	said.directives, said.targeted = effectiveDirectives(said.Fields, rt.Targets)
	lifetime, _ := said.lifetime(rt)
	if p.StaleAt() >= p.ageZero+int64(lifetime) {
		return age
	}
	for _, name := range []string{"cache-control", "cdn-cache-control"} {
		said.directives, said.targeted = parseDirectives(said.Fields, name), false
		own, _ := said.ownLifetime()
		lifetime = max(lifetime, own, said.directives.maxAge)
	}
	return max(age, int64((lifetime+time.Second-1)/time.Second))
}

// MarkStale notes a soft purge.
func (p *Response) MarkStale(at int64) {
	for {
		was := atomic.LoadInt64(&p.stale)
		if was != 0 && was <= at || atomic.CompareAndSwapInt64(&p.stale, was, at) {
			return
		}
	}
}

// KeepUntil is the instant from which a stored response is of no use.
func (p *Response) KeepUntil() int64 {
	until := p.freshUntil + max(p.staleWhileRevalidate, p.staleIfError, 0)
	if p.etag != "" || p.lastModified != 0 {
		until = max(until, p.freshUntil+int64(keepForValidation))
	}
	return until
}

// Use is what may be done with a stored response now.
type Use int

const (
	UseFresh Use = iota // as it is
	UseStale            // as it is, while it is validated in the background
	UseValidate
)

// Usable judges a stored response for a plain request (RFC 9111 4.2.4, RFC 5861 3).
func (p *Response) Usable(now int64) Use {
	switch {
	case p.has(flagNoCache):
		return UseValidate
	case now < p.StaleAt():
		return UseFresh
	case !p.has(flagNeverStale) && now < p.StaleAt()+p.staleWhileRevalidate:
		return UseStale
	}
	return UseValidate
}

// usableFor judges a stored response for a request whose directives are honoured
// (RFC 9111 5.2.1). fwd is the reason where it must be validated.
func (p *Response) usableFor(c directives, pragma bool, now int64) (u Use, fwd message.Fwd) {
	u = p.Usable(now)
	left := time.Duration(p.StaleAt() - now)
	switch {
	case c.noCache || pragma && c == parseDirectives(nil, ""):
		return UseValidate, message.FwdRequest
	case c.maxAge != absent && time.Duration(p.Age(now))*time.Second > c.maxAge,
		c.minFresh != absent && left < c.minFresh:
		return UseValidate, message.FwdRequest
	case u == UseValidate && -left <= c.maxStale && !p.has(flagNeverStale|flagNoCache|flagSMaxAge):
		return UseFresh, message.FwdRequest
	case u == UseStale && c.maxAge != absent && -left > c.maxStale:
		return UseValidate, message.FwdRequest // nothing stale unless max-stale says so (RFC 9111 5.2.1.1)
	case u == UseValidate:
		return u, message.FwdStale
	}
	return u, message.FwdRequest
}

// UsableOnError says whether a stale response may stand in for a failed fetch
// (RFC 5861 4).
func (p *Response) UsableOnError(now int64) bool {
	return !p.has(flagNoCache) && !p.has(flagNeverStale) && now < p.StaleAt()+p.staleIfError
}

func firstOfList(s string) string {
	for i := range len(s) {
		if s[i] == ',' {
			s = s[:i]
			break
		}
	}
	for s != "" && (s[0] == ' ' || s[0] == '\t') {
		s = s[1:]
	}
	for s != "" && (s[len(s)-1] == ' ' || s[len(s)-1] == '\t') {
		s = s[:len(s)-1]
	}
	return s
}

func (p *Received) HasStrongETag() bool {
	tag, _ := message.Get(p.Fields, "etag")
	return validETag(tag) && !strings.HasPrefix(tag, "W/")
}
