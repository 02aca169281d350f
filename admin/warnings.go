package admin

// warnings.go says why a change may not do what its author means. The dashboard and the commands show these
// warnings, and have none of their own.

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"edgecdn/purge"
	"edgecdn/request/measure"
)

const (
	// OtherNamesHeader lists names that belong to the same hosts as those of a purge or measure, and that it omits.
	OtherNamesHeader = "Edge-Other-Names"
	// OtherNamesWarning precedes these names in a warning.
	OtherNamesWarning = "this does not cover the host's other names: "

	otherNamesMax        = 20
	unknownHostsShownMax = 3
)

// warnOfOtherNames warns of the first omitted names that the request's token covers. The response to a change also
// gets them in a header.
func (s *Server) warnOfOtherNames(w http.ResponseWriter, r *http.Request, named ...string) []string {
	var others []string
	for _, name := range named {
		for _, other := range s.sources.NamesOf(name) {
			isNew := len(others) < otherNamesMax && !slices.Contains(named, other) && !slices.Contains(others, other)
			if isNew && !strings.Contains(other, "*") && credentialOf(r).coversHost(other) {
				others = append(others, other)
			}
		}
	}
	if others == nil {
		return nil
	}
	if r.Method == http.MethodPost {
		w.Header().Set(OtherNamesHeader, strings.Join(others, ", "))
	}
	return []string{OtherNamesWarning + strings.Join(others, ", ")}
}

// withWarnings adds the warnings about a purge's targets, of which a stored receipt has only the first. An unknown
// host is not refused, because another node may serve it, or its responses may be left from an earlier configuration.
func (s *Server) withWarnings(w http.ResponseWriter, r *http.Request, receipt purge.Receipt, targets []purge.Target) purge.Receipt {
	var hosts []string
	for _, t := range targets {
		hosts = append(hosts, t.Host)
		if receipt.Kind == purge.URL && receipt.Warnings == nil && strings.Contains(t.Name, "*") {
			const text = "* is not a wildcard, so %.200s matches only that literal URL: for more, %s"
			receipt.Warnings = []string{fmt.Sprintf(text, t.String(), purge.InsteadOfPattern(t.Host, t.Name))}
		}
	}
	if receipt.Kind == purge.Host && len(targets) == receipt.TargetsTotal {
		receipt.Warnings = s.warnOfOtherNames(w, r, hosts...)
	}
	backend := s.sources.Operations()
	if backend == nil {
		return receipt
	}
	slices.Sort(hosts)
	if unknown := slices.DeleteFunc(slices.Compact(hosts), backend.Serves); len(unknown) > 0 {
		if len(unknown) > unknownHostsShownMax {
			unknown = append(unknown[:unknownHostsShownMax], "others of the purge")
		}
		receipt.Warning = "this node does not serve the host " + strings.Join(unknown, " or ") + ": check the spelling"
		receipt.Warnings = append(receipt.Warnings, receipt.Warning)
	}
	return receipt
}

// measureWarnings returns the warnings about a measure that is about to begin.
func (s *Server) measureWarnings(w http.ResponseWriter, r *http.Request, m measure.Measure) (warnings []string) {
	if m.Host != "" {
		warnings = s.warnOfOtherNames(w, r, m.Host)
	}
	if m.Agent != "" && !strings.Contains(m.Agent, "*") {
		const text = "only a User-Agent that is exactly %q is blocked: to block all that contain it, use *%[1]s*"
		warnings = append(warnings, fmt.Sprintf(text, m.Agent))
	}
	for _, old := range s.sources.Operations().Measures.Active() {
		if old.Target == m.Target && old.Except != "" && old.Except != m.Except {
			warnings = append(warnings, "this ends the exception for "+old.Except+": to keep it, name it again")
		}
	}
	return warnings
}

// warnings returns the warnings about a change, given the nodes before or after it.
func (c NodeChange) warnings(nodes []Node) []string {
	remains := func(n Node) bool {
		isRunning := n.Status == "alive" || n.Status == "suspect"
		return isRunning && !n.Out && !n.Gone && n.Name != c.Target && n.Site != c.Target
	}
	if c.Action != "out" || slices.ContainsFunc(nodes, remains) {
		return nil
	}
	return []string{"no running node remains in DNS, so visitors may get no address"}
}
