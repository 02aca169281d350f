package explain

import (
	"cmp"
	"time"

	"edgecdn/cache"
	"edgecdn/request/message"
)

// explainPrefetch says whether Chromium would get speculation rules with the response to r, and if not, why.
// It returns "" for a host that prefetches nowhere.
func (ex Explainer) explainPrefetch(r *message.Request, explained *cache.Explanation) string {
	if r.Route.HostPrefetch == "" {
		return ""
	}
	var until time.Time
	if ex.ServiceWorkers != nil {
		until = ex.ServiceWorkers.Until(r.Route.Host)
	}
	var obstacle string
	switch {
	case !r.Route.Prefetch.IsOn():
		obstacle = "cache.prefetch is off for this request"
	case !until.IsZero():
		obstacle = "a client has requested a service worker; without another such request, the rules return on " +
			until.UTC().Format(time.DateOnly)
	case explained.Copy == nil || explained.Action == cache.ActionFetch:
		obstacle = "only a cached page gets rules"
	default:
		obstacle = cmp.Or(r.PrefetchObstacle(), explained.PrefetchRulesObstacle)
	}
	if obstacle != "" {
		return "no rules: " + obstacle
	}
	return "Chromium prefetches this page's links on " + string(r.Route.Prefetch)
}
