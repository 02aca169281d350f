package route

// closed.go has what stands in for a host whose settings are not all known, because a variable's file is missing.

import (
	"maps"
	"slices"

	"edgecdn/request/access/signedurl"
)

// Closed returns a host that responds to every request for h with 503. If keepsSite is set, the node goes on keeping
// the host's published files up to date.
func (h *Host) Closed(keepsSite bool) Host {
	closed := Host{Names: h.Names, Rules: []Rule{{Respond: lacksFileResponse}}, FormerSecrets: new(Secrets)}
	if keepsSite {
		closed.Origin = Published
		closed.Previews = h.Previews
	}
	closed.PurgeFrom = h.purgersOfAllPaths()
	for p := range h.Policies {
		if p.Access.Signed != nil {
			verifier, _ := signedurl.Load(p.Access.Signed) // only the names of its parameters are used
			closed.FormerSecrets.add(Credentials{Signature: verifier}, "")
		}
	}
	return closed
}

// purgersOfAllPaths returns the known entries of purge_from that no route or rule takes away. A purge that one of them
// sends to the node's address is confirmed, so it must also cover a closed host.
func (h *Host) purgersOfAllPaths() (purgers []string) {
	for _, entry := range h.PurgeFrom {
		isKept := NetworkProblem(entry) == ""
		for p := range h.Policies {
			isKept = isKept && (p.PurgeFrom == nil || p == &h.Policy || slices.Contains(p.PurgeFrom, entry))
		}
		if isKept {
			purgers = append(purgers, entry)
		}
	}
	return purgers
}

// IsClosed reports whether h is a result of Closed.
func (h *Host) IsClosed() bool { return h.FormerSecrets != nil }

// KeepForClosed gives each closed host the rules that it had before, so that it keeps its stored responses. rules must
// describe hosts. Call it before UpdateSince.
func (rules KeyRules) KeepForClosed(hosts []Host, before KeyRules) {
	if !slices.ContainsFunc(hosts, func(h Host) bool { return h.IsClosed() }) {
		return
	}
	beforeTable, err := before.hostTable()
	if err != nil {
		return // UpdateSince reports it
	}
	for i := range hosts {
		if !hosts[i].IsClosed() {
			continue
		}
		if previous := beforeTable.host(exampleName(hosts[i].Names[0])); previous != nil {
			rules[i].takeOver(before[previous.index])
		}
	}
}

// takeOver replaces all of h but its names. It changes nothing if the former rules are invalid.
func (h *HostKeys) takeOver(former HostKeys) {
	former.Names = h.Names
	table, err := KeyRules{former}.table()
	if err != nil {
		return
	}
	former.former = table.host(exampleName(h.Names[0]))
	limits := former.Sharing // UpdateSince changes the maps
	former.Sharing = SharingLimits{maps.Clone(limits.Routes), maps.Clone(limits.Members), maps.Clone(limits.Logins)}
	if limits.Routes == nil {
		former.Sharing = h.Sharing
	}
	*h = former
}

// ForKeys returns the route whose key rules apply to the stored responses for a target of r. That is r, unless its host
// is closed. The result is only usable for building cache keys. It is nil if r is nil or the target is ambiguous.
func (r *Route) ForKeys(target string) *Route {
	if r == nil || r.ownerHost == nil || r.ownerHost.keys == nil || r.ownerHost.keys.former == nil {
		return r
	}
	former, _ := r.ownerHost.keys.former.match(target)
	return former
}
