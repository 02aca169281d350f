package admin

import (
	"fmt"
	"net/http"
	"strings"
	"time"

	"edgecdn/admin/history"
	"edgecdn/purge"
)

// recordPurge counts and audits an accepted purge. One of a host or of everything is also an event of the history.
func (s *Server) recordPurge(r *http.Request, p *purgeBody, id purge.ID, status int) {
	c := credentialOf(r)
	s.stats.PurgesAccepted.Add(1)
	s.audit.recordWithReason(c, r, p.describe(), status, "purge "+id.String(), p.Reason)
	if p.Kind == purge.All || p.Kind == purge.Host {
		s.sources.AddEvent(history.Purge, p.describe()+" by "+c.name, p.Reason)
	}
}

// serveHistory responds with the past traffic, problems and events of all nodes.
func (s *Server) serveHistory(w http.ResponseWriter, r *http.Request) {
	params, ok := parseQuery(w, r, "since", "until", "month", "lists", "host", "by_node")
	if !ok {
		return
	}
	since, until, err := history.Period{Since: params.Get("since"), Until: params.Get("until"), Month: params.Get("month")}.Resolve(time.Now().UTC())
	if err != nil {
		writeProblem(w, http.StatusBadRequest, err.Error())
		return
	}
	c := credentialOf(r)
	q := history.Query{Since: since, Until: until, Host: strings.ToLower(params.Get("host")), AllowedHosts: c.hosts, ByNode: params.Get("by_node") == "true"}
	if q.Host != "" && !c.coversHost(q.Host) {
		s.forbid(w, []Scope{ScopeHistory}, fmt.Sprintf("the token %s may not see the host %.80q", c.name, q.Host))
		return
	}
	if lists := params.Get("lists"); lists != "" {
		if q.Lists = strings.Split(lists, ","); !s.authorize(w, r, c, ScopeRequests, ScopeHistory) || !checkListNames(w, q.Lists) {
			return
		}
	}
	if s.viewOrError(w) == nil {
		return
	}
	if len(q.Lists) > 0 {
		s.audit.record(c, r, "view past requests", http.StatusOK, "shown")
	}
	writeJSON(w, http.StatusOK, s.sources.History().Report(r.Context(), q))
}
