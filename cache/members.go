package cache

// members.go serves a request that is passed because it looks like a member's, although a guest's response is stored
// (policy/members.go). On some sites every visitor looks like that.

import (
	"net/http"
	"time"

	"edgecdn/cache/policy"
	"edgecdn/internal/reason"
	"edgecdn/origin/proxy"
)

// isOutage reports whether a passed request has found the origin down. A 500 may be the fault of one member's page.
func isOutage(resp *proxy.Response, err error) bool {
	return err != nil || resp.ProxyStatus != "" ||
		(resp.Code >= http.StatusBadGateway && resp.Code <= http.StatusGatewayTimeout)
}

// sendGuestsPage sends the page that only the name of a cookie has kept from the request, in place of failed, which may
// be nil. It reports whether it did.
func (x *exchange) sendGuestsPage(failed *http.Response) bool {
	fd, now := x.cache.objects.find(x.r), time.Now().UnixNano()
	defer fd.close()
	p := fd.resp
	if p == nil || p.Status() != http.StatusOK || p.Sliced() || !x.conds.MetBy(p) ||
		x.unsuitableReason(p) != reason.LoginCookie || (p.Usable(now) != policy.UseFresh && !p.UsableOnError(now)) {
		return false
	}
	if failed != nil {
		_ = failed.Body.Close()
	}
	x.cache.stats.StaleOnError.Add(1)
	x.fillFwd = x.r.Outcome.Fwd
	x.sendStored(&fd, now, reason.StaleIfError)
	return true
}

// renewGuestsPage revalidates the stale response that the request could not use, if the origin now permits sharing.
// Otherwise a URL that only members visit would keep the old header, and never get a hit again.
func (x *exchange) renewGuestsPage(resp *proxy.Response) {
	if resp.Verdict.Reason() != reason.None || !new(fullResponseHeader(resp)).Fresh(x.r.Route) {
		return
	}
	fd := x.cache.objects.find(x.r)
	fd.close()
	if fd.resp != nil && fd.resp.Usable(time.Now().UnixNano()) != policy.UseFresh {
		x.cache.revalidateAsGuest(x.r, fd.resp)
	}
}
