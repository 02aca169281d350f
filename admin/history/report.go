package history

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
)

var protocol = cluster.Protocol{Name: "edge-history/1", RequestBytesMax: 512 << 10, ResponseBytesMax: 16 << 20, WriteTimeout: 2 * queryTimeout}

// Report is the history of all nodes that answered.
type Report struct {
	// Start of the totals: that of the query, extended to whole records.
	Since time.Time `json:"since"`
	Until time.Time `json:"until"`
	Counts
	// Body bytes sent to other nodes. 0 with host, or for a token that is limited to hosts.
	PeerBytes uint64 `json:"peer_bytes"`
	Hosts     []Host `json:"hosts"`
	Nodes     []Node `json:"nodes"`
	// Up to 400 equal steps. A day that is reduced to its totals is spread evenly.
	Series Series           `json:"series"`
	Top    map[string][]Row `json:"top"`
	// What all nodes fetched from each origin; too low if there are gaps. Absent with host, and for a token that is
	// limited to hosts.
	Origins []Origin `json:"origins,omitzero"`
	// The nodes whose figures are missing from origins for some or all of the time between since and until.
	OriginGaps []OriginGap `json:"origin_gaps,omitempty"`
	// Oldest first. Absent for a token that is limited to hosts.
	Problems []Problem `json:"problems,omitzero"`
	// What changed, oldest first. Absent for a token that is limited to hosts.
	Events []Event `json:"events,omitzero"`
}

// Series is the traffic in equal steps.
type Series struct {
	Start       time.Time `json:"start"`
	StepSeconds int64     `json:"step_seconds"`
	Points      []Counts  `json:"points"`
}

// Node is one node's part of a Report.
type Node struct {
	Name string `json:"name"`
	// Why the node is not included.
	Missing    string `json:"missing,omitempty"`
	Unreadable uint64 `json:"unreadable_records,omitempty"` // Records that the node had to skip.
	// The start of the node's first record, if the period begins earlier.
	RecordsSince time.Time `json:"records_since,omitzero"`
	Counts
	// Body bytes sent to other nodes. 0 with host, or for a token that is limited to hosts.
	PeerBytes uint64 `json:"peer_bytes"`
	Hosts     []Host `json:"hosts,omitempty"` // Only with by_node.
}

// Report queries all nodes and adds up their answers. The times of q must come from Period.Resolve.
func (h *History) Report(ctx context.Context, q Query) *Report {
	members := h.cfg.Members()
	answers := make([]answer, len(members))
	var calls sync.WaitGroup
	for i, m := range members {
		calls.Go(func() { answers[i] = h.ask(ctx, m, &q) })
	}
	calls.Wait()
	report, s := &Report{Top: map[string][]Row{}}, newScan(&q)
	for i, a := range answers {
		node := Node{Name: members[i].Name, Missing: a.Missing, Unreadable: a.Unreadable, PeerBytes: a.PeerBytes}
		node.RecordsSince = a.RecordsSince
		for _, host := range a.Hosts {
			node.add(host.Counts)
		}
		if q.ByNode {
			node.Hosts = a.Hosts
		}
		if a.Missing == "" {
			s.addAnswer(node.Name, &a)
		}
		report.add(node.Counts)
		report.Nodes = append(report.Nodes, node)
	}
	sum := s.sum.toRecord()
	report.Since, report.Until, report.Series = utc(sum.Start), utc(sum.End), Series{utc(s.period.Start), s.period.step(), s.series}
	report.Hosts, report.PeerBytes = append([]Host{}, sum.hosts...), sum.peerBytes
	if len(q.AllowedHosts) == 0 {
		report.Problems, report.Events = sum.problems, sum.events
	}
	if q.seesOrigins() {
		report.Origins = append([]Origin{}, sum.originUsage.Origins...)
		report.OriginGaps = report.originGaps(answers)
	}
	for name, list := range s.top {
		report.Top[name] = list.keepFirst(keysPerReport)
	}
	return report
}

func (s *scan) addAnswer(node string, a *answer) {
	for i := range a.Problems {
		a.Problems[i].Nodes = []string{node}
	}
	for i := range a.Events {
		a.Events[i].Nodes = []string{node}
	}
	s.sum.add(&record{span: a.Covered, hosts: a.Hosts, peerBytes: a.PeerBytes, problems: a.Problems, events: a.Events})
	if a.Origins != nil {
		s.sum.addOrigins(a.Origins)
	}
	for i := range min(len(s.series), len(a.Series)) {
		s.series[i].add(a.Series[i])
	}
	for name, list := range s.top {
		for _, row := range a.Top[name] {
			if len(s.query.AllowedHosts) > 0 {
				row = row.forTenant(name)
			}
			list.add(row)
		}
	}
}

// forTenant returns what a token for some hosts may see of a row of a list.
func (r Row) forTenant(list string) Row {
	r.Why = view.ReasonForTenant(r.Why)
	if list == "reasons" {
		r.Key = view.ReasonForTenant(r.Key)
	}
	return r
}

func (h *History) ask(ctx context.Context, m view.Member, q *Query) (a answer) {
	if m.Self {
		return h.answerLocally(ctx, q)
	}
	if m.Missing != "" {
		return answer{Missing: m.Missing}
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout+2*time.Second) // lets the node report its own timeout
	defer cancel()
	if err := h.client.Call(ctx, m.Name, cluster.Request{Body: q, Idempotent: true}, &a); err != nil {
		return answer{Missing: "no answer"}
	}
	return a
}

// Serve answers the queries of other nodes until ctx ends.
func (h *History) Serve(ctx context.Context, network cluster.Network) {
	cluster.NewServer(network, protocol, h.cfg.Log).Serve(ctx, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q Query
		if err := cluster.ReadJSON(r, &q); err != nil || !intervalsOf(q.Since, q.Until).valid() {
			http.Error(w, "invalid query", http.StatusBadRequest)
			return
		}
		_ = json.NewEncoder(w).Encode(h.answerLocally(r.Context(), &q)) // the caller reports the failure
	}))
}
