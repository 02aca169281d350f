package admin

// other_names.go tells the author of a purge or measure for one name that its host has more names.

import (
	"net/http"
	"slices"
	"strings"

	"edgecdn/purge"
)

// OtherNamesHeader lists names that belong to the same hosts as those of a purge or measure, and that it omits.
const OtherNamesHeader = "Edge-Other-Names"

const otherNamesMax = 20

// setOtherNames sets OtherNamesHeader to the first names that the request's token covers, if there are any.
func (s *Server) setOtherNames(w http.ResponseWriter, r *http.Request, named ...string) {
	if s.sources.NamesOf == nil {
		return
	}
	var others []string
	for _, name := range named {
		for _, other := range s.sources.NamesOf(name) {
			isNew := len(others) < otherNamesMax && !slices.Contains(named, other) && !slices.Contains(others, other)
			if isNew && !strings.Contains(other, "*") && credentialOf(r).coversHost(other) {
				others = append(others, other)
			}
		}
	}
	if others != nil {
		w.Header().Set(OtherNamesHeader, strings.Join(others, ", "))
	}
}

func hostsOf(targets []purge.Target) (hosts []string) {
	for _, t := range targets {
		hosts = append(hosts, t.Host)
	}
	return hosts
}
