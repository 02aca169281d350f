package measure

import (
	"net/http"
	"net/netip"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/glob"
	"edgecdn/request/access"
	"edgecdn/request/message"
)

const (
	agentBytesMax = 512             // how much of a User-Agent is matched
	retryAfterMax = 5 * time.Minute // maintenance often ends early
)

type matcher struct {
	Measure
	client, except netip.Prefix
}

// Apply refuses a routed request, or makes it bypass the cache, if a measure says so. It never blocks, and
// allocates only for a bypass.
func (s *Set) Apply(r *message.Request) (v access.Verdict) {
	all := *s.matchers.Load()
	if len(all) == 0 || r.IgnoresMeasures {
		return v
	}
	host, client := authority.WithoutPort(r.Host), r.Client.Addr().Unmap().WithZone("")
	agent, _ := r.Field("user-agent")
	agent = agent[:min(len(agent), agentBytesMax)]
	for i := range all {
		switch m := &all[i]; {
		case !m.matches(host, client, agent):
		case m.Kind == Block:
			return access.Verdict{Action: access.Deny, Status: http.StatusForbidden, Reason: "temporarily blocked"}
		case r.Route.IsPurge(r.Method): // applications purge while they are being deployed
		case m.Kind == Maintenance:
			v = access.Verdict{Action: access.Deny, Status: http.StatusServiceUnavailable, Reason: access.InMaintenance, RetryAfter: min(time.Until(m.Expires), retryAfterMax)}
		case m.Kind == Bypass && !r.Route.Bypass:
			r.Route = new(*r.Route)
			r.Route.Bypass, r.Route.BypassIsTemporary = true, true
		}
	}
	return v
}

func (m *matcher) matches(host string, client netip.Addr, agent string) bool {
	return (m.Host == "" || m.Host == host) && (m.Client == "" || m.client.Contains(client)) &&
		(m.Agent == "" || glob.Match(m.Agent, agent)) && !m.except.Contains(client) && m.isActive()
}
