package view

// Queries between nodes are JSON over HTTP/1.1. They use separate connections, so that they never delay
// a purge. A node ignores unknown fields.

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"edgecdn/cluster"
)

var protocol = cluster.Protocol{
	Name: "edge-view/1", RequestBytesMax: 512 << 10, ResponseBytesMax: 8 << 20, ConnectionsMax: 8, WriteTimeout: 4 * queryTimeout,
}

const (
	queryTimeout   = 1500 * time.Millisecond
	peerQueriesMax = 64 // concurrent queries from all nodes
)

// query selects the parts to include in a response.
type query struct {
	Operations bool `json:",omitempty"`

	Problems bool           `json:",omitempty"`
	Overview *OverviewQuery `json:",omitempty"`
	Tail     *tailQuery     `json:",omitempty"`
	Explain  *ExplainQuery  `json:",omitempty"`
	DNS      bool           `json:",omitempty"`
	Reached  *reachedQuery  `json:",omitempty"`
}

// reachedQuery asks whether a fetch from an origin has succeeded recently. A duration needs no common clock.
type reachedQuery struct {
	Origin string
	Within time.Duration
}

type response struct {
	Member `json:"-"` // the responding node, or why it did not respond

	Operations *Operations `json:",omitempty"`

	Problems     []Problem         `json:",omitempty"`
	HostsVersion HostsVersion      `json:",omitzero"`
	Traffic      *traffic          `json:",omitempty"`
	State        *State            `json:",omitempty"`
	Endpoints    []Endpoint        `json:",omitempty"`
	Top          map[string][]Row  `json:",omitempty"`
	Tail         tailResponse      `json:",omitzero"`
	Explanation  NodeExplanation   `json:",omitzero"`
	DNSAnswers   map[string]uint64 `json:",omitempty"`
	Reached      bool              `json:",omitempty"`
}

// OwnProblems returns this node's problems, worst first.
func (v *View) OwnProblems() []Problem {
	return MergeProblems(MarkSeen(slices.Concat(v.episodes.current(v.cfg.Problems), v.history.errorProblems())))
}

// ReachedSince reports whether a node of a PoP has fetched from an origin since t.
func (v *View) ReachedSince(ctx context.Context, site, origin string, t time.Time) bool {
	members := slices.DeleteFunc(v.cfg.Members(), func(m Member) bool { return m.Site != site })
	responses := v.queryNodes(ctx, members, &query{Reached: &reachedQuery{origin, time.Since(t)}})
	return slices.ContainsFunc(responses, func(a response) bool { return a.Reached })
}

// respond builds this node's response to q.
func (v *View) respond(q *query) (a response) {
	if q.Operations {
		a.Operations = new(v.cfg.Operations())
	}
	if q.Problems {
		a.Problems = v.OwnProblems()
		a.HostsVersion = v.cfg.HostsVersion()
	}
	if q.Overview != nil {
		state, endpoints := v.cfg.State()
		a.Traffic, a.State, a.Endpoints = v.history.traffic(q.Overview.Host), &state, firstN(endpoints, endpointsShownMax)
		a.Top = map[string][]Row{}
		for list, name := range ListNames {
			if slices.Contains(q.Overview.Lists, name) {
				a.Top[name] = v.topRowsOf(list, q.Overview.Host)
			}
		}
	}
	if q.Tail != nil {
		if a.Tail = v.serveTail(q.Tail); a.Tail.Refused {
			v.stats.Refused.Add(1)
		}
	}
	if q.Explain != nil {
		a.Explanation = v.explainLocal(*q.Explain)
	}
	if q.DNS {
		a.DNSAnswers = v.cfg.DNSAnswers()
	}
	a.Reached = q.Reached != nil && v.cfg.ReachedSince(q.Reached.Origin, time.Now().Add(-q.Reached.Within))
	return a
}

// queryNodes returns a response for each member. Missing is set for members that do not respond in
// time.
func (v *View) queryNodes(ctx context.Context, members []Member, q *query) []response {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	responses := make([]response, len(members))
	var others []string
	for _, m := range members {
		if !m.Self && m.Missing == "" {
			others = append(others, m.Name)
		}
	}
	remote := make(chan []cluster.Result[response], 1)
	go func() { remote <- cluster.CallAll[response](ctx, v.client, others, cluster.Request{Body: q}) }()
	if i := slices.IndexFunc(members, func(m Member) bool { return m.Self }); i >= 0 {
		responses[i] = v.respond(q)
	}
	results := <-remote
	for i, m := range members {
		if k := slices.Index(others, m.Name); k >= 0 {
			if responses[i] = results[k].Value; results[k].Err != nil {
				v.stats.Unanswered.Add(1)
				m.Missing = "no answer"
			}
		}
		responses[i].Member = m
	}
	return responses
}

// Serve responds to the queries of other nodes until ctx ends.
func (v *View) Serve(ctx context.Context, network cluster.Network, log *slog.Logger) {
	cluster.NewServer(network, protocol, log).Serve(ctx, http.HandlerFunc(v.serveQuery))
}

func (v *View) serveQuery(w http.ResponseWriter, r *http.Request) {
	select {
	case v.querySlots <- struct{}{}:
		defer func() { <-v.querySlots }()
	default:
		v.stats.Refused.Add(1)
		http.Error(w, "concurrency limit reached", http.StatusServiceUnavailable)
		return
	}
	var q query
	if err := cluster.ReadJSON(r, &q); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	_ = json.NewEncoder(w).Encode(v.respond(&q)) // the caller counts the failure
}
