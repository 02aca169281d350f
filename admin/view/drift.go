package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

const driftRemedy = "Deploy the same `hosts` on all nodes, or set `cluster.hosts_group` if the difference is intended."

var (
	// HostsDiffer is the warning about drift among the nodes without a group.
	HostsDiffer = addToTable(ProblemType{
		Code: "hosts-differ", Level: Warning, Area: AreaNodes, Title: "hosts configuration differs between nodes",
		Remedy: driftRemedy,
	})
	hostsDifferInGroup = addToTable(ProblemType{
		Code: "hosts-differ-in-group", Level: Warning, Area: AreaNodes,
		Title: "hosts configuration differs between nodes of group NAME", Remedy: driftRemedy,
	})
)

// IsDrift reports whether p says that configurations differ.
func (p *Problem) IsDrift() bool {
	return p.Code == HostsDiffer.Code || p.Code == hostsDifferInGroup.Code
}

// HostsVersion identifies a node's hosts configuration. Nodes of one Group should have the
// same Digest. The digest covers secrets, so it is sent only between nodes.
type HostsVersion struct{ Group, Digest string }

// driftProblems returns a warning for each group whose nodes have different hosts.
// Unreachable nodes and releases that send no digest are not compared.
func driftProblems(responses []response) (all []Problem) {
	groups := map[string]map[string][]string{} // node names by group and digest
	for _, a := range responses {
		if v := a.HostsVersion; v.Digest != "" {
			if groups[v.Group] == nil {
				groups[v.Group] = map[string][]string{}
			}
			groups[v.Group][v.Digest] = append(groups[v.Group][v.Digest], a.Name)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		if len(groups[group]) > 1 {
			all = append(all, driftProblem(group, slices.Collect(maps.Values(groups[group]))))
		}
	}
	return MarkSeen(all)
}

// driftProblem describes two or more sets of nodes, each with its own version.
func driftProblem(group string, sets [][]string) Problem {
	slices.SortFunc(sets, func(a, b []string) int { return cmp.Or(len(b)-len(a), cmp.Compare(a[0], b[0])) })
	p := HostsDiffer.Problem("", time.Time{})
	if group != "" {
		p = hostsDifferInGroup.Problem("", time.Time{}, group)
	}
	p.Nodes = slices.Concat(sets...)
	if majority := len(sets[0]); 2*majority > len(p.Nodes) {
		p.Nodes = p.Nodes[majority:]
		p.Detail = fmt.Sprintf("%d nodes agree, but not %s", majority, strings.Join(p.Nodes, ", "))
	} else {
		p.Detail = "no version has a majority:"
		for _, names := range sets {
			p.Detail += " [" + strings.Join(names, ", ") + "]"
		}
	}
	p.Detail += "; deploy the same hosts, or set cluster.hosts_group if this is intended"
	return p
}
