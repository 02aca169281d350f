package cache

// usable.go answers one question: may this stored response serve this request? Freshness and purges are not part of
// it. Lookup asks too, so nothing here allocates.

import (
	"slices"

	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/internal/reason"
	"edgecdn/request/message"
)

// obsoleteReason returns why p, which is stored under key, must serve no request, or None. order is the purge order of
// its fetch. An earlier release may have stored one visitor's response. Revalidation would not detect that, because
// web servers derive ETags from a file's size and time.
func obsoleteReason(r *message.Request, key string, p *policy.Response, order uint64) reason.Reason {
	switch {
	case isRekeyed(r, order, p.IsResponse() && !p.Anonymous()):
		return reason.Rekeyed
	case p.IsResponse() && p.IsUnverified():
		return reason.Unverified
	case p.MayOutliveLink(key):
		return reason.SignedLink
	case p.RefusesRange():
		return reason.Status
	}
	return reason.None
}

// isRekeyed reports whether settings have changed since a fetch began at order, so that its response must not serve r.
// Some changes concern only a fetch that may have carried credentials; see route.SharingLimits.
func isRekeyed(r *message.Request, order uint64, withCredentials bool) bool {
	return cachekey.RulesChanged(r, order) || (withCredentials && order < r.Route.KeysSince.Members)
}

// unsuitableReason returns why p cannot serve r, although it may serve others, or None.
func (c *Cache) unsuitableReason(r *message.Request, conds *policy.Conditions, p *policy.Response) reason.Reason {
	switch why := c.forbiddenReason(r, conds, p); {
	case why != reason.None:
		return why
	case !conds.MetBy(p):
		return reason.Precondition
	case p.Sliced() && policy.MustDecompress(r, p):
		return reason.Coding // slices are not decompressed; the origin may have another coding
	}
	return reason.None
}

// unsuitableReason is Cache.unsuitableReason for the exchange's request. Another node gets a body as it is stored.
func (x *exchange) unsuitableReason(p *policy.Response) reason.Reason {
	why := x.cache.unsuitableReason(x.r, &x.conds, p)
	if why == reason.Coding && x.peerWriter != nil {
		return reason.None
	}
	return why
}

// forbiddenReason is the part of unsuitableReason that concerns r's credentials. It alone decides whether the origin's
// response to r says anything about p: preconditions and codings only concern what can be sent.
func (c *Cache) forbiddenReason(r *message.Request, conds *policy.Conditions, p *policy.Response) reason.Reason {
	if !conds.MayShare(p) {
		return reason.Authorization
	}
	return c.memberReason(r, p)
}

// memberReason returns why r may be from a member who must not get p, or None. Directories and buckets know no members.
func (c *Cache) memberReason(r *message.Request, p *policy.Response) reason.Reason {
	why := p.MemberReason(r)
	seesCredentials := func(origin string) bool { return c.credentialReason(r, origin, nil) != reason.None }
	if why == reason.None || seesCredentials(r.Route.Origin) || slices.ContainsFunc(r.Route.Fallbacks, seesCredentials) {
		return why
	}
	return reason.None
}
