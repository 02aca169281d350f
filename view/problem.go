package view

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

const problemsShownMax = 100

// Levels of problems, the worst first.
const (
	Critical = "critical" // clients get errors
	Degraded = "degraded" // something has failed, and clients are still served
	Warning  = "warning"  // an operator should act before clients notice
)

var severityLevels = []string{Critical, Degraded, Warning}

// Problem is a fault or warning that is shown to operators.
type Problem struct {
	Level string `json:"level"`
	// Area is "origins" or "nodes".
	Area string `json:"area"`
	// What summarises the problem. It is identical on all nodes that report it.
	What   string    `json:"what"`
	Detail string    `json:"detail,omitempty"`
	Since  time.Time `json:"since,omitzero"`
	// Nodes lists the nodes that report the problem, and Where describes them in words. Both are
	// omitted without a cluster.
	Nodes []string `json:"nodes,omitempty"`
	Where string   `json:"where,omitempty"`
}

// Problems returns the cluster's problems, worst first.
func (v *View) Problems(ctx context.Context) []Problem {
	return problemsOf(v.queryNodes(ctx, v.cfg.Members(), &query{Problems: true}))
}

func problemsOf(responses []response) []Problem {
	var all []Problem
	for _, a := range responses {
		for _, p := range a.Problems {
			if len(responses) > 1 {
				p.Nodes = []string{a.Name}
			}
			all = append(all, p)
		}
	}
	all = MergeProblems(append(all, driftProblems(responses)...))
	for i := range all {
		switch p := &all[i]; {
		case len(p.Nodes) > 3 || len(p.Nodes) == len(responses):
			p.Where = fmt.Sprintf("on %d of %d nodes", len(p.Nodes), len(responses))
		case len(p.Nodes) > 0:
			p.Where = "on " + strings.Join(p.Nodes, ", ")
		}
	}
	return all
}

// MergeProblems joins reports of the same problem and puts the worst first.
func MergeProblems(all []Problem) []Problem {
	all = mergeBy(all, func(p *Problem) string { return p.What }, func(sum, p *Problem) {
		sum.Nodes = append(sum.Nodes, p.Nodes...)
		if sum.Since.IsZero() || !p.Since.IsZero() && p.Since.Before(sum.Since) {
			sum.Since = p.Since
		}
	})
	slices.SortStableFunc(all, func(a, b Problem) int {
		return cmp.Compare(slices.Index(severityLevels, a.Level), slices.Index(severityLevels, b.Level))
	})
	return firstN(all, problemsShownMax)
}
