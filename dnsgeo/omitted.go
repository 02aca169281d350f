package dnsgeo

// omitted.go omits the nodes that this name server no longer reaches, and reports the nodes that are not in its
// answers and the names that have none left.

import (
	"net/netip"
	"slices"
	"strings"

	"edgecdn/dnsgeo/geo"
)

// omitUnreachable excludes the nodes that this name server no longer reaches, unless they are over a third of those
// in its answers: its own route is then the likelier fault. Name servers do not vote, because a majority that is
// cut off would remove the only node that clients can reach.
func (f *fleet) omitUnreachable() {
	inAnswers := 0
	var lost []*fleetNode
	for i := range f.nodes {
		m := &f.nodes[i]
		if m.exclusionReason != "" {
			continue
		}
		inAnswers++
		if m.Unreachable.IsValid() {
			lost = append(lost, m)
		}
	}
	if 3*len(lost) > inAnswers {
		return
	}
	for _, m := range lost {
		m.exclusionReason = "this name server cannot reach its public address " + m.Unreachable.String()
	}
}

// Omitted returns why each node that is not in the answers is left out, by its name.
func (r *Responder) Omitted() map[string]string {
	reasons := map[string]string{}
	for _, m := range r.snap.Load().fleet.nodes {
		if m.exclusionReason != "" {
			reasons[m.Name] = m.exclusionReason
		}
	}
	return reasons
}

// addOmitted adds the omitted nodes of a name that the choice has not mentioned, such as a PoP's only node.
func (r *reasonList) addOmitted(f *fleet, d *dynamicName) {
	for _, m := range f.nodes {
		if m.exclusionReason == "" || !d.usesSite(f.sites[m.siteIndex].name) {
			continue
		}
		subject := "node " + m.Name
		if !slices.ContainsFunc(r.list, func(known Reason) bool { return known.Subject == subject }) {
			r.add(subject, "not in answers: %s", m.exclusionReason)
		}
	}
}

// EmptyName is a dynamic name that has no node, or only nodes that are taken out.
type EmptyName struct {
	Name string
	// HasAddress is set if when_down still gives clients an address.
	HasAddress bool
}

// EmptyNames returns the dynamic names that have no node left. It ignores the nodes' health, so that a drain does not
// change the result. It returns none until the responder answers queries, because it may not know its peers before.
func (r *Responder) EmptyNames() (all []EmptyName) {
	if !r.answering.Load() {
		return nil
	}
	s := r.snap.Load()
	for _, d := range s.zones.dynamicNames {
		if s.fleet.hasNodeFor(d) {
			continue
		}
		anyClient := netip.PrefixFrom(netip.IPv4Unspecified(), 0)
		c := pickNodes(&geo.Location{}, anyClient, s.fleet, d, bothFamilies, nil)
		addresses := len(s.fleet.addresses(&c, ipv4)) + len(s.fleet.addresses(&c, ipv6))
		all = append(all, EmptyName{Name: strings.TrimSuffix(d.name, "."), HasAddress: addresses > 0})
	}
	return all
}

// hasNodeFor reports whether a name has a node with an address that is not taken out.
func (f *fleet) hasNodeFor(d *dynamicName) bool {
	return slices.ContainsFunc(f.nodes, func(m fleetNode) bool {
		return !m.isTakenOut() && len(m.Addresses) > 0 && d.usesSite(f.sites[m.siteIndex].name)
	})
}
