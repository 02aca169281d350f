package config

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/dnsgeo"
)

// validateACME checks that DNS-01 can work. In a cluster, other nodes may have the zones.
func (c *Config) validateACME(report func(path, problem string)) {
	acme, hasDNS := &c.Server.TLS.ACME, c.DNS != nil && len(c.DNS.Listen) > 0
	if !hasDNS && c.Cluster.Enabled() {
		return
	}
	suffix := func(name string) string { return "." + strings.ToLower(strings.TrimSuffix(name, ".")) }
	holdsDelegate := func(z dnsgeo.Zone) bool { return strings.HasSuffix(suffix(acme.Delegate), suffix(z.Name)) }
	if acme.Delegate != "" && (!hasDNS || !slices.ContainsFunc(c.DNS.Zones, holdsDelegate)) {
		report("server.tls.acme.delegate", fmt.Sprintf("%q is not in a zone that this node serves: add it under dns.zones", acme.Delegate))
	}
	if hasDNS {
		return
	}
	const noDNS = "needs DNS-01, but this node has neither a DNS server nor a cluster: see dns"
	for i, name := range acme.Names {
		if acme.RequiresDNS(name) {
			report(fmt.Sprintf("server.tls.acme.names[%d]", i), fmt.Sprintf("%q %s", name, noDNS))
		}
	}
	if acme.Hosts && acme.Challenge != "" {
		report("server.tls.acme.challenge", noDNS)
	}
}

// warnUnorderedNames warns of the names under hosts that acme.names lacks. With certificate files, it is silent,
// because they may cover such names.
func (c *Config) warnUnorderedNames(d *decoder) {
	tls := &c.Server.TLS
	if len(c.Server.HTTPS) == 0 || !tls.ACME.Enabled() || tls.ACME.Hosts || len(tls.Certificates) > 0 {
		return
	}
	omitted := tls.ACME.Omits(c.Server.HostNames)
	if len(omitted) == 0 {
		return
	}
	names := fmt.Sprintf("%q", omitted[0])
	if len(omitted) > 1 {
		names += fmt.Sprintf(" and %d more", len(omitted)-1)
	}
	d.warn("server.tls.acme.names", "lacks "+names+": add each name that needs HTTPS, or write hosts: true")
}
