package history

// A record says when each problem was first and last seen. No end needs to be written, so a killed
// process leaves no problem open.

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"edgecdn/admin/view"
)

const (
	problemCheckInterval = 10 * time.Second
	problemGapMax        = time.Minute // a problem that returns within this time is the same one
	problemsMax          = 500         // in a record or report
)

// Problem is a view.Problem with the times at which it was first and last seen.
type Problem struct {
	// Names the kind of problem, and never changes. The manual lists the codes. It is absent only if a problem of an
	// older release has an unknown title.
	Code string `json:"code,omitempty"`
	// What the problem is about, such as an origin and its endpoint. With code, it identifies the problem.
	Subjects []string  `json:"subjects,omitempty"`
	Level    string    `json:"level"`
	What     string    `json:"what"`
	Detail   string    `json:"detail,omitempty"`
	Since    time.Time `json:"since"` // When it was first seen in the period.
	Until    time.Time `json:"until"` // When it was last seen in the period.
	Ongoing  bool      `json:"ongoing,omitempty"`
	Nodes    []string  `json:"nodes"`
}

func (p *Problem) id() string { return view.ProblemID(p.Code, p.Subjects, p.What) }

// WatchProblems records the node's problems until ctx ends.
func (h *History) WatchProblems(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(problemCheckInterval):
			if h.cfg.Enabled() {
				h.checkProblems()
			}
		}
	}
}

// checkProblems records and returns the current problems.
func (h *History) checkProblems() (current []Problem) {
	now := utc(h.now().Unix())
	for _, p := range h.cfg.Problems() {
		seen := Problem{Code: p.Code, Level: p.Level, What: short(p.What), Detail: short(p.Detail), Since: now, Until: now}
		for _, subject := range p.Subjects {
			seen.Subjects = append(seen.Subjects, short(subject))
		}
		current = append(current, seen)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.problems = joinProblems(append(h.problems, current...))
	return current
}

func short(text string) string { return view.Printable(fmt.Sprintf("%.400s", text)) }

func joinNodes(a, b []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

// joinProblems joins the sightings of each problem, and sorts the result by time. Beyond problemsMax it
// keeps the most severe, and of those the latest.
func joinProblems(all []Problem) []Problem {
	byTime := func(a, b Problem) int { return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.What, b.What)) }
	slices.SortStableFunc(all, byTime)
	joined, latest := []Problem{}, map[[2]string]int{}
	for _, p := range all {
		if p.Code == "" { // written or sent by release 0.12 or an older one
			p.Code, p.Subjects = view.Recognize(p.What)
		}
		key := [2]string{p.Level, p.id()}
		i, seen := latest[key]
		if !seen || p.Since.Sub(joined[i].Until) > problemGapMax {
			latest[key], joined = len(joined), append(joined, p)
			continue
		}
		sum := &joined[i]
		if p.Until.After(sum.Until) {
			sum.Until = p.Until
		}
		sum.Ongoing = sum.Ongoing || p.Ongoing
		sum.Nodes = joinNodes(sum.Nodes, p.Nodes)
	}
	if len(joined) > problemsMax {
		severity := map[string]int{view.Critical: 2, view.Degraded: 1}
		slices.SortFunc(joined, func(a, b Problem) int { return cmp.Or(severity[b.Level]-severity[a.Level], b.Until.Compare(a.Until)) })
		joined = joined[:problemsMax]
		slices.SortFunc(joined, byTime)
	}
	return joined
}
