package config

import (
	"fmt"
	"net/netip"
	"time"
)

// warnDrainDelay warns if a stopping node closes its ports while resolvers may still hold its
// address. It names the dynamic name with the longest TTL.
func (c *Config) warnDrainDelay(d *decoder) {
	if c.DNS == nil || len(c.DNS.Listen) == 0 || c.servesOnlyThisMachine() {
		return
	}
	var longest time.Duration
	var path string
	for i, zone := range c.DNS.WithDefaults().Zones {
		for j, name := range zone.Dynamic {
			if *name.TTL > longest {
				longest, path = *name.TTL, fmt.Sprintf("dns.zones[%d].dynamic[%d].ttl", i, j)
			}
		}
	}
	if delay := c.Server.Limits.DrainDelay; longest > delay {
		d.warn(path, fmt.Sprintf("%v is longer than server.limits.drain_delay (%v), so a stopping node refuses clients that still have its address: set drain_delay to %v",
			longest, delay, longest+5*time.Second))
	}
}

// servesOnlyThisMachine reports whether all of the node's public addresses are loopback addresses, as
// in a local trial.
func (c *Config) servesOnlyThisMachine() bool {
	for _, public := range c.Cluster.Public {
		if address, err := netip.ParseAddr(public); err != nil || !address.IsLoopback() {
			return false
		}
	}
	return len(c.Cluster.Public) > 0
}
