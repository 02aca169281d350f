package view

// problem_details.go joins what several nodes say about one problem, so that no node's words stand for another's.

import (
	"fmt"
	"slices"
	"strings"
)

const (
	detailsShownMax = 3
	clauseSeparator = "; "
)

// nodeDetail is a detail, and the nodes that report it.
type nodeDetail struct {
	text  string
	nodes []string
}

// joinDetails returns one detail for the reports of a problem. If they differ, it names the nodes of each,
// and gives only once the clauses that they all end with, such as a remedy.
func joinDetails(reports []Problem) string {
	var details []nodeDetail
	for _, p := range reports {
		i := slices.IndexFunc(details, func(d nodeDetail) bool { return d.text == p.Detail })
		if i < 0 {
			i = len(details)
			details = append(details, nodeDetail{text: p.Detail})
		}
		details[i].nodes = append(details[i].nodes, p.Nodes...)
	}
	if len(details) == 1 || details[0].nodes == nil {
		return details[0].text
	}
	ending := commonEnding(details)
	var clauses []string
	for _, d := range firstN(details, detailsShownMax) {
		clauses = append(clauses, fmt.Sprintf("on %s: %s", listNodes(d.nodes), strings.TrimSuffix(d.text, ending)))
	}
	if further := len(details) - detailsShownMax; further > 0 {
		clauses = append(clauses, fmt.Sprintf("%d more on other nodes", further))
	}
	return strings.Join(clauses, clauseSeparator) + ending
}

// commonEnding returns the clauses that all details end with, including the separator before them.
func commonEnding(details []nodeDetail) string {
	ending := details[0].text
	for {
		_, rest, found := strings.Cut(strings.TrimPrefix(ending, clauseSeparator), clauseSeparator)
		if !found {
			return ""
		}
		ending = clauseSeparator + rest
		if !slices.ContainsFunc(details, func(d nodeDetail) bool { return !strings.HasSuffix(d.text, ending) }) {
			return ending
		}
	}
}

func listNodes(names []string) string {
	const shownMax = 3
	if len(names) > shownMax {
		return fmt.Sprintf("%s and %d others", names[0], len(names)-1)
	}
	return strings.Join(names, ", ")
}
