package admin

// view_api.go serves the cluster's traffic: the overview and the tail as server-sent events, and
// explanations of requests.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/authority"
	"edgecdn/internal/typed"
	"edgecdn/request/measure"
)

const (
	// pollOffset is the offset into each second at which streams query the nodes. The nodes read their
	// counters at the start of the second.
	pollOffset = 200 * time.Millisecond
)

// viewOrError returns the node's view. If it is unavailable, it writes an error response and returns
// nil.
func (s *Server) viewOrError(w http.ResponseWriter) *view.View {
	if s.purgesOrError(w) == nil { // both become available when the node starts serving
		return nil
	}
	return s.sources.View()
}

// watchOverview sends an overview each second.
func (s *Server) watchOverview(w http.ResponseWriter, r *http.Request) {
	params, ok := parseQuery(w, r, "lists", "host", "by_node")
	if !ok {
		return
	}
	q, scopes := view.OverviewQuery{Host: typed.Host(params.Get("host")), ByNode: params.Get("by_node") == "true"}, []Scope{ScopeRead}
	if lists := params.Get("lists"); lists != "" {
		if !s.authorize(w, r, credentialOf(r), ScopeRequests) {
			return
		}
		q.Lists, scopes = strings.Split(lists, ","), append(scopes, ScopeRequests)
	}
	if !checkListNames(w, q.Lists) {
		return
	}
	if v := s.viewOrError(w); v != nil {
		s.streamPolledEvents(w, r, scopes, true, func() any {
			return liveOverview{v.Overview(r.Context(), q), s.sources.Operations().Measures.Active()}
		})
	}
}

// checkListNames responds with 400 unless all names are those of top lists.
func checkListNames(w http.ResponseWriter, names []string) bool {
	for _, name := range names {
		if !slices.Contains(view.ListNames[:], name) {
			writeProblem(w, http.StatusBadRequest, fmt.Sprintf("list %.80q is not one of %s", name, strings.Join(view.ListNames[:], ", ")))
			return false
		}
	}
	return true
}

// tail sends recent requests and, with follow, new ones each second.
func (s *Server) tail(w http.ResponseWriter, r *http.Request) {
	params, ok := parseQuery(w, r, append([]string{"node", "recent", "follow"}, view.FilterNames...)...)
	if !ok {
		return
	}
	filter, err := view.ParseFilter(params.Get)
	filter.Path = strings.TrimPrefix(s.sources.WithoutToken(filter.Host+filter.Path), filter.Host)
	count := func(name, fallback string, limit int) int {
		n, parseErr := strconv.Atoi(cmp.Or(params.Get(name), fallback))
		if parseErr != nil || n < 0 || n > limit {
			err = fmt.Errorf("%s must be a number from 0 to %d", name, limit)
		}
		return n
	}
	recent, follow := count("recent", "20", view.RecentRequestsMax), count("follow", "0", view.FollowRequestsMax)
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	if filter.Host != "" && !s.authorizeHost(w, r, strings.ToLower(filter.Host)) {
		return
	}
	if hosts := credentialOf(r).hosts; len(hosts) > 0 {
		filter.AllowedHosts = hosts
	}
	v := s.viewOrError(w)
	if v == nil {
		return
	}
	tail, err := v.Tail(filter, typed.Text(params.Get("node")), recent, follow)
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	next := func() any { return tail.Poll(r.Context()) }
	if filter.AllowedHosts != nil && filter.ID != "" && follow == 0 {
		batch := tail.Poll(r.Context())
		if len(batch.Requests) == 0 {
			writeProblem(w, http.StatusNotFound, "no recent request of the token's hosts has this ID")
			return
		}
		next = func() any { return batch }
	}
	s.streamPolledEvents(w, r, []Scope{ScopeRequests}, follow > 0, next)
}

// streamPolledEvents sends the result of next as an event. If repeat is set, it does so every second,
// until the client disconnects or its token no longer has all the scopes and the same hosts.
func (s *Server) streamPolledEvents(w http.ResponseWriter, r *http.Request, scopes []Scope, repeat bool, next func() any) {
	if c := credentialOf(r); len(c.hosts) > 0 {
		if !s.tenantStreams.acquire(c) {
			s.refuseTenantStream(w)
			return
		}
		defer s.tenantStreams.release(c)
	}
	s.viewStreamLimit.serve(w, r, func(out *eventStream) {
		if slices.Contains(scopes, ScopeRequests) {
			s.audit.record(out.cred, r, "view requests", http.StatusOK, "shown")
		}
		lost := func(scope Scope) bool {
			current := s.reauthorize(out.cred, time.Now(), scope)
			return current == nil || !slices.Equal(current.hosts, out.cred.hosts)
		}
		for !slices.ContainsFunc(scopes, lost) {
			data, err := json.Marshal(next())
			if err != nil || !out.write("data: "+string(data)+"\n\n") || !repeat || !view.WaitForSecond(r.Context(), pollOffset) {
				return
			}
		}
	})
}

// readExplainQuery decodes the body of explain and probe, or responds with 400.
func readExplainQuery(w http.ResponseWriter, r *http.Request) (q view.ExplainQuery, ok bool) {
	if err := decodeForm(w, r, &q, `{"url":"https://www.example.com/"}`); err != nil {
		writeError(w, http.StatusBadRequest, err)
		return q, false
	}
	return q, true
}

// explain takes its query as a body, since its headers may hold cookies.
func (s *Server) explain(w http.ResponseWriter, r *http.Request) {
	q, ok := readExplainQuery(w, r)
	if !ok {
		return
	}
	v := s.viewOrError(w)
	if v == nil {
		return
	}
	parsed, err := q.Parse()
	if err != nil {
		writeError(w, http.StatusBadRequest, err)
		return
	}
	host, _ := authority.Parse(parsed.Authority, parsed.Scheme) // no token with hosts covers an invalid Host header
	if !s.authorizeHost(w, r, host) {
		return
	}
	explanation, _ := v.Explain(r.Context(), q) // q is valid
	if c := credentialOf(r); !c.hasAnyScope([]Scope{ScopeRead}) {
		explanation = explanation.For(view.Tenant{Name: c.name, Covers: c.coversHost})
	}
	writeJSON(w, http.StatusOK, explanation)
}

// liveOverview is an event of the live stream.
type liveOverview struct {
	*view.Overview
	Measures []measure.Measure `json:"measures,omitempty"`
}
