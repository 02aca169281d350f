package admin

// tenant.go has the limits of a token with hosts.

import (
	"fmt"
	"net/http"
	"time"
)

// Each pair limits one token with hosts, and all such tokens together. The rest of each resource is the operator's.
const (
	streamsPerTenantMax, tenantStreamsMax   = 2, eventStreamsMax / 2
	requestsPerTenantMax, tenantRequestsMax = connectionsMax / 2, connectionsMax * 3 / 4
	explainsPerTenantMax, tenantExplainsMax = 2, 4 // package view runs 8
	queriesPerTenantMax, tenantQueriesMax   = 4, 8 // package history queues 16
)

// limitTenants returns a handler that responds with 429 to a token with hosts that gets no slot. what names the
// requests in the plural.
func (s *Server) limitTenants(slots *slots, what string, next http.HandlerFunc) http.HandlerFunc {
	const text = "too many concurrent %s: a token with hosts may have %d, and all such tokens together %d"
	return func(w http.ResponseWriter, r *http.Request) {
		if c := credentialOf(r); len(c.hosts) > 0 {
			if !slots.acquire(c) {
				s.stats.TokenLimited.Add(1)
				setRetryAfter(w, time.Second)
				writeProblem(w, http.StatusTooManyRequests, fmt.Sprintf(text, what, slots.perTokenMax, slots.totalMax))
				return
			}
			defer slots.release(c)
		}
		next(w, r)
	}
}

func (s *Server) refuseTenantStream(w http.ResponseWriter) {
	const text = "too many streams are open: a token with hosts may have %d, and all such tokens together %d"
	s.stats.ViewersRefused.Add(1)
	setRetryAfter(w, heartbeatInterval)
	writeProblem(w, http.StatusServiceUnavailable, fmt.Sprintf(text, streamsPerTenantMax, tenantStreamsMax))
}

// authorizeHost responds with 403 unless the request's token may see the requests of a canonical host.
func (s *Server) authorizeHost(w http.ResponseWriter, r *http.Request, host string) bool {
	c := credentialOf(r)
	if !c.coversHost(host) {
		s.forbid(w, []Scope{ScopeRequests}, fmt.Sprintf("the token %s may not see the host %.80q", c.name, host))
	}
	return c.coversHost(host)
}
