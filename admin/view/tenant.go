package view

// tenant.go reduces requests and explanations to what a token for some hosts may see. The node that is asked does
// this, after the other nodes have answered, so it does not depend on their release. The results are built field by
// field, so that a new field stays hidden until it is added here.

import (
	"regexp"
	"slices"
	"strings"

	"edgecdn/internal/authority"
)

const (
	// Hidden replaces the name of an origin or endpoint, which may be another site's, or of another token.
	Hidden = "(hidden)"
	// Tails for some hosts get at most half of a node's watches, and those for the same hosts an eighth. A watch
	// outlasts its stream, so the limits on streams do not suffice.
	tenantWatchesMax     = watchesMax / 2
	sameTenantWatchesMax = watchesMax / 8
)

// hasRoomFor reports whether a node with these watches accepts another with the filter f.
func hasRoomFor(f *Filter, watches []*watch) bool {
	tenants, same := 0, 0
	for _, w := range watches {
		if w.filter.AllowedHosts != nil {
			tenants++
		}
		if slices.Equal(w.filter.AllowedHosts, f.AllowedHosts) {
			same++
		}
	}
	withinShare := f.AllowedHosts == nil || (tenants < tenantWatchesMax && same < sameTenantWatchesMax)
	return withinShare && len(watches) < watchesMax
}

// forTenant returns a node's answer with only what a token for hosts may see.
func (a tailResponse) forTenant(hosts []string) tailResponse {
	own := tailResponse{Matched: a.Matched, Refused: a.Refused}
	for _, e := range a.Entries {
		if authority.MatchesAny(hosts, e.Host) {
			own.Entries = append(own.Entries, e.forTenant())
		}
	}
	return own
}

func (e *Entry) forTenant() Entry {
	own := Entry{
		Time: e.Time, ID: e.ID, Trace: e.Trace, Client: e.Client, Method: e.Method, Scheme: e.Scheme, Host: e.Host,
		Target: e.Target, Protocol: e.Protocol, Status: e.Status, Bytes: e.Bytes, MS: e.MS, Kind: e.Kind,
		Outcome: e.Outcome, Why: ReasonForTenant(e.Why), Aborted: e.Aborted, Agent: e.Agent,
		Referrer: e.Referrer, Origin: hide(e.Origin), FetchMS: e.FetchMS, Tries: e.Tries, Abandoned: e.Abandoned,
		Shared: e.Shared,
	}
	for _, try := range e.TryList {
		own.TryList = append(own.TryList, Attempt{Endpoint: Hidden, Status: try.Status, Error: try.Error, MS: try.MS})
	}
	return own
}

func hide(name string) string {
	if name == "" {
		return ""
	}
	return Hidden
}

// A Tenant is a token that may not read the configuration.
type Tenant struct {
	Name   string
	Covers func(host string) bool
}

// For returns what a tenant may see of the explanation of one of its URLs.
func (e *Explanation) For(t Tenant) *Explanation {
	own := &Explanation{Summary: e.Summary.forTenant(t)}
	for _, n := range e.Nodes {
		own.Nodes = append(own.Nodes, n.forTenant(t))
	}
	return own
}

// routeOrRule matches the part of a line of Rules that is the same wherever the host is written.
var routeOrRule = regexp.MustCompile(`^hosts\[\d+\]\.(\w+\[\d+\])`)

// forTenant omits Target, because a rewrite may add a folder of the origin or a secret.
func (n *NodeExplanation) forTenant(t Tenant) NodeExplanation {
	own := NodeExplanation{
		Node: n.Node, Hit: n.Hit, Action: actionForTenant(n.Action), Why: ReasonForTenant(n.Why), Reason: n.Reason,
		Remedy: n.Remedy, URL: n.URL, Route: n.Route, Status: n.Status, Location: n.Location, Bypass: n.Bypass,
		Note: noteForTenant(n.Note), Image: imageForTenant(n.Image), Vary: n.Vary, Variants: n.Variants,
		Prefetch: n.Prefetch, SeenAt: n.SeenAt, LastStatus: n.LastStatus,
	}
	if firstName, pattern, _ := strings.Cut(n.Route, " "); !t.Covers(firstName) {
		own.Route = pattern
	}
	for _, rule := range n.Rules {
		if found := routeOrRule.FindStringSubmatch(rule); found != nil {
			own.Rules = append(own.Rules, found[1])
		}
	}
	// Hosts may share their responses, which are then stored under one of their names.
	isOwnKey := len(n.Key) > 0 && t.Covers(hostOfURL(n.Key[0]))
	if isOwnKey {
		own.Key = n.Key[:1] // the other lines may hold values from the configuration
	} else if len(n.Key) > 0 {
		own.Key = []string{Hidden}
	}
	if n.Copy != nil {
		own.Copy = new(*n.Copy)
		if !isOwnKey {
			own.Copy.Groups = nil
		}
	}
	for _, p := range n.Purges {
		if p.Actor != t.Name {
			kind, _, _ := strings.Cut(p.What, " ")
			p = Purge{Time: p.Time, Actor: Hidden, What: kind, Soft: p.Soft}
		}
		own.Purges = append(own.Purges, p)
	}
	return own
}

func hostOfURL(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	host, _, _ := strings.Cut(rest, "/")
	return host
}
