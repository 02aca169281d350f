package route

// closed.go has what stands in for a host whose settings are not all known, because a variable's file is missing.

import (
	"maps"
	"net/netip"
	"slices"
	"strings"

	"edgecdn/request/access/signedurl"
)

// Remains is what a closed host still knows of its settings, besides the fields of Host.
type Remains struct {
	// secrets are the credentials that clients still send, which must not reach the logs.
	secrets Secrets
	// verifiers serve only to recognize the parameters of signed links.
	verifiers []*signedurl.Verifier
	// possiblePurgers are the senders that purge_from may allow. Host.PurgeFrom has those that it certainly allows.
	possiblePurgers Addresses
}

// Closed returns a host that responds to every request for h with 503. If keepsSite is set, the node goes on keeping
// the host's published files up to date.
func (h *Host) Closed(keepsSite bool) Host {
	closed := Host{Names: h.Names, Rules: []Rule{{Respond: lacksFileResponse}}, Remains: new(Remains)}
	closed.Purge = new(true) // so that a PURGE reaches the rule: a 405 would tell the sender not to try again
	if keepsSite {
		closed.Origin = Published
		closed.Previews = h.Previews
	}
	closed.Remains.possiblePurgers = h.possiblePurgers()
	if h.hasOneKnownListOfTagHeaders() {
		closed.PurgeFrom = h.purgersOfAllPaths()
		closed.Cache.Groups = h.Cache.Groups
	}
	for p := range h.Policies {
		if p.Access.Signed != nil {
			verifier, _ := signedurl.Load(p.Access.Signed) // only the names of its parameters are used
			closed.Remains.secrets.add(Credentials{Signature: verifier}, "")
			closed.Remains.verifiers = append(closed.Remains.verifiers, verifier)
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

// possiblePurgers returns the host's purge_from. An entry whose variable is missing could be any address.
func (h *Host) possiblePurgers() Addresses {
	if slices.ContainsFunc(h.PurgeFrom, func(entry string) bool { return NetworkProblem(entry) != "" }) {
		return NewAddresses([]string{"0.0.0.0/0", "::/0"})
	}
	return NewAddresses(h.PurgeFrom)
}

// hasOneKnownListOfTagHeaders reports whether cache.groups is known and is the same for all paths. Those headers
// decide what a purge request selects.
func (h *Host) hasOneKnownListOfTagHeaders() bool {
	for p := range h.Policies {
		if p != &h.Policy && p.Cache.Groups != nil {
			return false
		}
	}
	return !slices.Contains(h.Cache.Groups, "")
}

// IsClosed reports whether h is a result of Closed.
func (h *Host) IsClosed() bool { return h.Remains != nil }

// MayOmitClosedHost reports whether PurgeNames omits a closed host whose purge_from may list the client.
func (t *Table) MayOmitClosedHost(name string, client netip.Addr) bool {
	return t.host(name) == nil && slices.ContainsFunc(t.addressPurges.closed, func(h *host) bool {
		return h.config.Remains.possiblePurgers.Contains(client) && !h.purgeFrom.Contains(client)
	})
}

// MayBeSignedLink reports whether a target of a closed host has a parameter of a signed link, such as the signature or
// the expiry. Only the host's routes can tell whether the parameter is part of the cache key. The Table may be nil.
func (t *Table) MayBeSignedLink(name, target string) bool {
	if t == nil {
		return false
	}
	h := t.host(strings.ToLower(name))
	if h == nil || !h.config.IsClosed() {
		return false
	}
	remains := h.config.Remains
	removesParameter := func(v *signedurl.Verifier) bool { return v.Unsigned(target) != target }
	if strings.Contains(target, "?") && slices.ContainsFunc(remains.verifiers, removesParameter) {
		return true
	}
	return string(signedurl.AppendMasked(nil, target, remains.secrets.Parameters)) != target
}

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
