// Package view computes what operators see of a cluster's traffic: rates, problems, top lists,
// single requests, and why a URL is cached or not. The dashboard and the commands only display
// the results.
//
// Each node records its own traffic in a fixed amount of memory. Nodes exchange nothing until
// an operator opens a view. The operator's node then queries all others and merges their responses.
//
//	record.go request.go   the data recorded for each request
//	history.go top.go      counters for the last five minutes; the most frequent keys
//	interval.go            the top lists without decay, for package history
//	parameters.go          the query parameters that vary
//	uncacheable.go         totals of uncacheable responses by host and reason
//	query.go               queries between nodes
//	problem_type.go        the codes of problems
//	overview.go problem.go tail.go explain.go dns.go   the merged results
package view

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cluster"
)

// Config connects a View to its node. The functions must be safe for concurrent use.
type Config struct {
	// Members returns all nodes, this one included, sorted by name.
	Members func() []Member
	// Dial connects to another node's Serve. It is not called without a cluster.
	Dial cluster.DialFunc
	// Counters returns the node's totals, and calls host with each host's totals.
	Counters func(host func(name string, c HostCounters)) Counters
	// LatencyBounds holds the upper bounds of the histogram buckets in Counters, except the last.
	LatencyBounds []time.Duration
	// State returns the state of the node and of its origin endpoints.
	State func() (State, []Endpoint)
	// Problems returns this node's problems.
	Problems func() []Problem
	// ReachedSince reports whether this node's own fetch from an origin has succeeded since t.
	ReachedSince func(origin string, t time.Time) bool
	// Operations returns this node's part in measures and notifications.
	Operations func() Operations
	// HostsVersion identifies the active hosts configuration.
	HostsVersion func() HostsVersion
	// Fingerprint turns the digest of a HostsVersion into a hash that may be shown. It is nil without a cluster.
	Fingerprint func(digest string) string
	// DNSAnswers returns the number of this node's DNS answers that listed each PoP first.
	DNSAnswers func() map[string]uint64
	// Explain describes how this node would handle a request.
	Explain func(ExplainQuery) NodeExplanation
}

// Member is a node of the cluster.
type Member struct {
	Name  string `json:"name"`
	Self  bool   `json:"self,omitempty"`
	Site  string `json:"site,omitempty"`
	Place *Place `json:"place,omitempty"`
	// An operator has removed the node from DNS.
	Out bool `json:"out,omitempty"`
	// Why the node's data is missing: unreachable, left, older version or no answer.
	Missing string `json:"missing,omitempty"`
	// When the node was stopped, if it has left.
	LeftAt time.Time `json:"left_at,omitzero"`
}

// Place is a geographic location in degrees.
type Place struct {
	Lat float64 `json:"lat"`
	Lon float64 `json:"lon"`
}

// Stats counts the limits that were hit.
type Stats struct {
	Unanswered atomic.Uint64 `metric:"edge_view_unanswered_total" help:"Dashboard and CLI queries to peers that timed out."`
	Refused    atomic.Uint64 `metric:"edge_view_refused_total" help:"Dashboard and CLI queries refused (concurrency limit)."`
	Skipped    atomic.Uint64 `metric:"edge_view_skipped_total" help:"Matching requests omitted from live logs (rate limit)."`
}

// View records this node's traffic and queries the cluster for operators. It is safe for concurrent
// use.
type View struct {
	cfg          Config
	stats        Stats
	client       *cluster.Client
	querySlots   chan struct{} // semaphore for queries from other nodes
	explainSlots chan struct{} // semaphore for explanations

	recorder
	history  history
	episodes episodes // of Config.Problems

	mu         sync.Mutex
	lastSeries map[string]cachedSeries // by node; keeps a failed node's history in the plot
}

// New returns a View. It starts no goroutines.
func New(cfg Config) *View {
	v := &View{cfg: cfg, querySlots: make(chan struct{}, peerQueriesMax), explainSlots: make(chan struct{}, concurrentExplainsMax), lastSeries: map[string]cachedSeries{}}
	v.client = cluster.NewClient(cfg.Dial, protocol)
	v.recorder.init()
	return v
}

// Stats returns the counters.
func (v *View) Stats() *Stats { return &v.stats }

// Run reads the counters at the start of each second until ctx ends.
func (v *View) Run(ctx context.Context) error {
	defer v.client.Close()
	for WaitForSecond(ctx, 0) {
		v.history.add(v.cfg.Counters, &v.recorder)
		v.history.errorProblems() // it notices an end while nobody asks
		v.recorder.tick(time.Now())
	}
	return nil
}

// WaitForSecond waits until the next full second plus offset, so that nodes and viewers stay in sync.
// It returns false if ctx ends first.
func WaitForSecond(ctx context.Context, offset time.Duration) bool {
	const early = 10 * time.Millisecond // a timer may fire slightly early by the wall clock
	now := time.Now()
	next := now.Add(early - offset).Truncate(time.Second).Add(time.Second + offset)
	select {
	case <-ctx.Done():
		return false
	case <-time.After(next.Sub(now)):
		return true
	}
}
