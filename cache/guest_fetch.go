package cache

// guest_fetch.go runs the guest fetches that guest.go asks for. Their rules depend on the source of the TTL. A stated
// TTL may be a second, and the origin may depend on it, so those fetches keep up with it.
//
//	                          guessed TTL                stated TTL
//	the response must have    the same type and size     the same, or nearly; see likenessOf
//	a pause follows           each fetch                 only a response that is not stored
//	a failed revalidation     lets each client fetch     serves a stale response, like any fetch

import (
	"net/http"
	"slices"
	"time"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/internal/reason"
	"edgecdn/origin/proxy"
	"edgecdn/request/message"
)

const (
	// guestRetryInterval is the pause after a guest's response that could not be stored.
	guestRetryInterval = 5 * time.Second
	// guestInterval is the shortest time between two guest fetches of a response with a guessed TTL.
	guestInterval = time.Minute
	// guestRefusalInterval is the pause after a refusal. The origin logs each one with the visitor's address, and may
	// ban that address.
	guestRefusalInterval = time.Hour
)

// A guestFetch describes a fetch without the visitor's credentials.
type guestFetch struct {
	statedTTL bool
	want      likeness // of the visitor's response; the zero value for a revalidation
	part      *slice   // nil for the whole body
	viaOwner  bool     // another node may fetch; it would store the response without checking the likeness
	// afterSuccess is set if the origin has just served the visitor, so that a failure concerns only guests.
	afterSuccess bool
	awaited      bool // other visitors wait for the response
	hasTurn      bool // see guest.Trials
}

func (g *guestFetch) isRevalidation() bool { return g.want == likeness{} }

// accepts reports whether resp is what the visitor got.
func (g *guestFetch) accepts(resp *proxy.Response) bool {
	switch {
	case g.afterSuccess && policy.IsOriginError(resp.Code):
		return false
	case g.isRevalidation():
		return true
	case g.statedTTL:
		return resp.Code == http.StatusNotModified || likenessOf(resp).resembles(g.want)
	}
	return exactLikenessOf(resp) == g.want
}

// guestRequestFor is guestRequest for a response with these headers.
func guestRequestFor(r *message.Request, fields []message.Field) *message.Request {
	vary, _ := policy.VaryNames(fields)
	return guestRequest(r, vary)
}

// guestHeaders are the headers that a guest's request keeps, in addition to those that select the
// response. Any other header might identify the visitor. Next-Url is the referring path: without it, Next.js redirects
// the requests of its links, although Vary does not list it.
var guestHeaders = []string{
	"accept", "accept-encoding", "accept-language", "cdn-loop", "next-url", "origin", "referer", "user-agent", "via",
}

// guestRequest returns a GET with the same cache key as r. It drops the cookies and headers that do not
// select the response, except guestHeaders.
func guestRequest(r *message.Request, vary []string) *message.Request {
	guest, rt := r.Clone(), r.Route
	guest.Method, guest.AffinityCookies, guest.GuestFetch = http.MethodGet, "", true
	guest.Fields = slices.DeleteFunc(guest.Fields, func(f message.Field) bool {
		selects := cachekey.ListsHeader(rt.Key.Headers, f.Name) || cachekey.ListsHeader(vary, f.Name)
		return f.Name == "cookie" || !selects && !slices.Contains(guestHeaders, f.Name)
	})
	if keyed := cachekey.CookieHeader(r); keyed != "" {
		guest.Fields = append(guest.Fields, message.Field{"cookie", keyed})
	}
	return guest
}

// startGuestFetch starts a fill for a guest's request, unless one is running or has just ended. It reports false
// during a pause, or if the fetch must wait for its turn.
func (c *Cache) startGuestFetch(guest *message.Request, fetch guestFetch) bool {
	if c.retired.Load() || c.guests.IsPaused(guest) {
		return false
	}
	fd := c.objects.find(guest)
	if fetch.statedTTL && fd.resp != nil && fd.resp.Usable(time.Now().UnixNano()) == policy.UseFresh {
		fd.close()
		return true
	}
	if !fetch.isRevalidation() && !fetch.awaited {
		fetch.hasTurn = c.trials.Begin(guest, fetch, c.guests.RefusalsLeft(guest))
		if !fetch.hasTurn {
			fd.close()
			return false
		}
	}
	if !fetch.statedTTL {
		c.guests.Pause(guest, guestInterval, reason.None)
	}
	guest.FollowsSuccess = fetch.afterSuccess
	f := c.prepareFill(guest, fd, fetch.part)
	f.purpose = forGuest
	f.guest = &fetch
	if !fetch.viaOwner {
		f.upstream.hop = Hop{}
	}
	if c.fills.startBackground(f) {
		c.stats.GuestFetches.Add(1)
	} else {
		f.endTrial(false)
	}
	return true
}

// endTrial returns f's turn, if it has one, and starts the guest fetches that have waited for it.
func (f *fill) endTrial(succeeded bool) {
	if !f.guest.hasTurn {
		return
	}
	f.guest.hasTurn = false
	c, r := f.cache, f.request
	c.trials.End(r, succeeded)
	for {
		guest, fetch, ok := c.trials.Next(r, c.guests.RefusalsLeft(r))
		if !ok {
			return
		}
		c.startGuestFetch(guest, fetch)
	}
}

// fetchForGuest is the variant of fetch for a guest fetch. Clients may have joined the fill. A failure may affect only
// guests, so after one those clients send their own requests.
func (f *fill) fetchForGuest() {
	defer f.endTrial(false)
	if f.guest.statedTTL && f.guest.isRevalidation() && !f.guest.afterSuccess {
		f.fetch()
		return
	}
	resp, err := f.fetchResponse()
	if err == nil && !f.guest.statedTTL && isRefusal(resp.Code) {
		f.cache.guests.Pause(f.request, guestRefusalInterval, reason.None)
		f.countRefusal(resp.Code)
	}
	switch {
	case err != nil && f.guest.statedTTL:
		f.cache.guests.Pause(f.request, guestRetryInterval, reason.None)
	case err != nil:
	case f.guest.accepts(resp):
		f.endTrial(true) // the body may take long
		err = f.decideVerdict(resp)
	case f.guest.statedTTL:
		f.fwdStatus = resp.Code
		f.handToLeader(resp, reason.GuestsDiffer)
	default:
		f.handToLeader(resp, reason.Cookie)
	}
	if err != nil {
		f.announce(verdictUnstored)
	}
}

// pauseGuests pauses the guest fetches of f's URL, because one got a response with this status that was not stored.
// A failure that may concern everybody does not, because visitors do not wait for each other during a pause.
func (f *fill) pauseGuests(status int, why reason.Reason) {
	pause, cause := guestRetryInterval, reason.GuestsDiffer
	switch {
	case policy.IsOriginError(status) && !f.guest.afterSuccess:
		return
	case policy.IsOriginError(status):
	case status == http.StatusNotFound: // a replica may lack a new file
		pause = guestInterval
	case isRefusal(status):
		pause = guestRefusalInterval
	case why == reason.SetCookie: // each one opens a session at the origin
		pause = guestInterval
		cause = reason.GuestsGetCookie
	case why.Has(reason.Shareable | reason.Cacheable): // the obstacle is not the credentials
		cause = why
	}
	f.cache.guests.Pause(f.request, pause, cause)
	f.countRefusal(status)
}

// countRefusal counts a guest fetch's status against its visitor, unless the visitor would have got it too.
func (f *fill) countRefusal(status int) {
	if mayCauseBan(status) && (f.guest.afterSuccess || !isMissing(status)) {
		f.cache.guests.CountRefusal(f.request)
	}
}

// mayCauseBan reports whether an origin may hold a response with this status against the client.
func mayCauseBan(status int) bool { return isRefusal(status) || status == http.StatusTooManyRequests }

// isMissing reports whether a status says that a file, or a range of it, does not exist.
func isMissing(status int) bool {
	return status == http.StatusNotFound || status == http.StatusGone ||
		status == http.StatusRequestedRangeNotSatisfiable
}
