package config

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/dnsgeo"
	"edgecdn/request/route"
)

// validateAsk checks that a server approves the names on demand. Files would approve every name or none.
func (c *Config) validateAsk(report func(path, problem string)) {
	ask := c.Server.TLS.ACME.Ask
	if ask == nil || ask.Origin == "" {
		return
	}
	const path = "server.tls.acme.ask.origin"
	o := c.Origins[ask.Origin]
	if problem := c.originChecker()(ask.Origin); problem != "" {
		report(path, problem)
	} else if ask.Origin == route.Published || o.Directory != "" || o.S3 != nil {
		report(path, fmt.Sprintf("%q serves files, which cannot approve names: use the application's server", ask.Origin))
	}
}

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
	if (acme.Hosts || acme.Ask != nil) && acme.Challenge != "" {
		report("server.tls.acme.challenge", noDNS)
	}
}

// warnUnorderedNames warns of the names under hosts that acme.names lacks. With certificate files or ask, it is
// silent, because they may cover such names.
func (c *Config) warnUnorderedNames(d *decoder) {
	tls := &c.Server.TLS
	mayCoverOthers := tls.ACME.Hosts || tls.ACME.Ask != nil || len(tls.Certificates) > 0
	if len(c.Server.HTTPS) == 0 || !tls.ACME.Enabled() || mayCoverOthers {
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
