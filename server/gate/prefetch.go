package gate

// prefetch.go serves edge's speculation rules, and keeps the prefetches that they cause away from everything but the
// store. Package cache names the rules in its pages, and decides which stored responses a prefetch may get.

import (
	"net/http"
	"strconv"

	"edgecdn/request/message"
	"edgecdn/request/route"
)

// The tag stands inside the rule, so that a browser which would not send the tag ignores the rule. The pattern is
// relative to the URL of the rules. With "relative_to", a page's <base> could point it at another origin.
const (
	rulesBeforeEagerness = `{"prefetch":[{"tag":` + message.PrefetchTag + `,"where":{"and":[{"href_matches":"/*"},` +
		`{"not":{"selector_matches":"` + unprefetchedLinks + `"}}]},"eagerness":`
	unprefetchedLinks = `[href*='?'],[rel~=nofollow],[download],[data-method],[data-turbo-method],` +
		`.no-prefetch,.no-prefetch a`
	rulesOnPress = rulesBeforeEagerness + `"conservative"}]}`
	rulesOnHover = rulesBeforeEagerness + `"moderate"}]}`
	noRules      = `{}`
)

// asksForPrefetchRules reports whether the request is for edge's rules. matched may be nil.
func (x *Exchange) asksForPrefetchRules(matched *route.Route) bool {
	req := &x.Request
	return matched != nil && matched.HostPrefetch != "" && req.Path() == message.PrefetchRulesPath &&
		(req.Method == http.MethodGet || req.Method == http.MethodHead)
}

// servePrefetchRules sets Reply to the rules. A browser requests them for each page, also for a page from its own
// cache, so they are empty once the offer has ended.
func (x *Exchange) servePrefetchRules() {
	req := &x.Request
	mode := route.Prefetch(req.Query())
	if !mode.IsOn() {
		mode = req.Route.HostPrefetch
	}
	body := rulesOnPress
	switch {
	case !x.mayOfferPrefetch("speculationrules"):
		body = noRules
	case mode == route.PrefetchOnHover:
		body = rulesOnHover
	}
	x.servedPrefetchRules = true
	x.Status, x.Reply.Status = http.StatusOK, http.StatusOK
	x.Reply.Fields = append(x.Reply.Fields,
		message.Field{Name: "content-type", Value: "application/speculationrules+json"},
		message.Field{Name: "cache-control", Value: "no-store"},
		message.Field{Name: "content-length", Value: strconv.Itoa(len(body))})
	if req.Method != http.MethodHead {
		x.Reply.Body = body
	}
}

// mayOfferPrefetch reports whether each prefetch of this client is known to arrive with its tag.
func (x *Exchange) mayOfferPrefetch(destination string) bool {
	req := &x.Request
	if !req.IsFromChromium(destination) || req.PrefetchObstacle() != "" {
		return false
	}
	return !x.listener.hooks.HasServiceWorker(req.Route.Host)
}

// endsPrefetchOffer reports whether the request installs or updates a service worker on a host that prefetches. Its
// response does not matter, because a browser keeps the worker that it has when an update fails.
func (x *Exchange) endsPrefetchOffer() bool {
	rt := x.routeBeforeRules
	return rt != nil && rt.HostPrefetch != "" && x.Request.FieldIs("service-worker", "script")
}

// noteServiceWorker ends the offer if the request calls for that, and is known to be no replay.
func (x *Exchange) noteServiceWorker() {
	if !x.Request.EarlyData && x.endsPrefetchOffer() {
		x.listener.hooks.NoteServiceWorker(x.routeBeforeRules.Host)
	}
}

// routeAllowsPrefetch reports whether the store alone may answer the request on its final route.
func (x *Exchange) routeAllowsPrefetch() bool {
	req := &x.Request
	rt := req.Route
	isPlainGet := req.Method == http.MethodGet && !req.HasBody
	return isPlainGet && rt.Prefetch.IsOn() && rt.Origin != "" && rt.Respond == nil && !rt.Credentials.Required()
}

// refusePrefetch makes the browser discard a prefetch. A click then sends an ordinary request.
func (x *Exchange) refusePrefetch() Decision {
	return x.Refuse(http.StatusPreconditionFailed, "only cached pages are prefetched")
}

// IsForPrefetching reports whether the request exists only because edge offers prefetching. No visitor has asked for
// its response, so it counts neither as a hit nor as a miss or an error.
func (x *Exchange) IsForPrefetching() bool { return x.Request.Speculative || x.servedPrefetchRules }

// recordPrefetching is recordExchange for a request for which IsForPrefetching holds.
func (s *Stats) recordPrefetching(x *Exchange) {
	s.recordBytes(x, s.hostOf(x))
	s.PrefetchBytes.Add(uint64(x.BodyBytesWritten))
	switch {
	case x.servedPrefetchRules:
	case x.Request.Outcome.Hit:
		s.PrefetchesServed.Add(1)
	default:
		s.PrefetchesRefused.Add(1)
	}
}
