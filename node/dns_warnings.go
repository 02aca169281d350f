package node

// dns_warnings.go warns of cluster settings that lead to bad DNS answers.

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/dnsgeo"
)

// dnsProblems lists the reasons why this node's DNS may not send clients to their nearest PoP.
func (n *node) dnsProblems() (all []view.Problem) {
	if n.state.currentPhase() == phaseStarting {
		return nil
	}
	if cfg := n.reloader.Current(); cfg.MissingCoordinate() != "" {
		const detail = "it is read as 0: set both lat and lon"
		all = append(all, coordinateMissing.Problem(detail, time.Time{}, cfg.Node, cfg.MissingCoordinate()))
	}
	if n.dns != nil {
		for _, warning := range n.dns.SteeringWarnings() {
			all = append(all, steeringImprecise.Problem("", time.Time{}, warning))
		}
		all = append(all, emptyNameProblems(n.dns.EmptyNames())...)
	}
	return all
}

// emptyNameProblems reports the names that have no node left. With a fallback, that may be intended.
func emptyNameProblems(names []dnsgeo.EmptyName) (all []view.Problem) {
	const detail = "it has no node, or all are out, gone or stopped; see edge nodes, and the name's sites"
	for _, name := range names {
		kind := nameWithoutAddress
		if name.HasAddress {
			kind = nameOnFallback
		}
		all = append(all, kind.Problem(detail, time.Time{}, name.Name))
	}
	return all
}

// carrierNATPrefix is the range of carrier-grade NAT, which overlay networks use too (RFC 6598).
var carrierNATPrefix = netip.MustParsePrefix("100.64.0.0/10")

// isPrivate reports whether an address belongs to a network that the internet cannot reach.
// Loopback does not count: a cluster on it is a trial on one machine.
func isPrivate(a netip.Addr) bool {
	return a.IsPrivate() || a.IsLinkLocalUnicast() || carrierNATPrefix.Contains(a.Unmap())
}

// privateAddressWarning returns a warning if DNS would give out a private address of a node. Members do
// not report whether they set cluster.public, so a private address in the name server's own
// cluster.public marks the whole CDN as private.
func privateAddressWarning(own *cluster.Config, node string, addresses []netip.Addr) string {
	intended := slices.ContainsFunc(own.Public, func(text string) bool {
		a, err := netip.ParseAddr(text)
		return err == nil && isPrivate(a)
	})
	i := slices.IndexFunc(addresses, isPrivate)
	if intended || i < 0 {
		return ""
	}
	return fmt.Sprintf("answers contain the private address %s of node %s: set cluster.public to the address that clients use", addresses[i], node)
}

// configuredAddresses returns the addresses that DNS will give out for this node, as far as the
// configuration determines them.
func configuredAddresses(cfg *config.Config) (all []netip.Addr) {
	if !cfg.Cluster.Enabled() || len(cfg.Cluster.Public) > 0 || cfg.Cluster.Weight != nil && *cfg.Cluster.Weight == 0 {
		return nil
	}
	text := cmp.Or(cfg.Cluster.Advertise, cfg.Cluster.Listen)
	advertised, err := netip.ParseAddr(text)
	if withPort, _ := netip.ParseAddrPort(text); err != nil {
		advertised = withPort.Addr()
	}
	for _, listener := range clientListeners(cfg) {
		if listener.IP.IsUnspecified() {
			listener.IP = advertised
		}
		all = append(all, listener.IP)
	}
	return all
}
