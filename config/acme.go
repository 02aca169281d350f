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
