package node

import (
	"edgecdn/admin"
	"edgecdn/admin/view"
)

// problemSamples counts this node's problems by code.
func (n *node) problemSamples(emit emitter) {
	const help = "Problems of this node in edge status. " +
		"A code that is not critical has a series only while it has problems."
	type series struct{ code, level string }
	counts := map[series]int{}
	for _, t := range view.ProblemTypes() {
		if t.Level == view.Critical {
			counts[series{t.Code, t.Level}] = 0
		}
	}
	for _, p := range n.ownProblems() {
		counts[series{p.Code, p.Level}] += max(p.Omitted, 1)
	}
	for s, count := range counts {
		code := admin.Label{Name: "code", Value: s.code}
		emit.gauge("edge_problems", help, float64(count), code, admin.Label{Name: "level", Value: s.level})
	}
}
