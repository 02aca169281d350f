package config

import (
	"fmt"

	"edgecdn/cluster"
	"edgecdn/origin"
)

// validateShield reports a shield setting that could never be used.
func (c *Config) validateShield(o origin.Config, report func(path, problem string)) {
	switch {
	case o.Shield == "":
	case !cluster.IsSite(o.Shield):
		report("shield", fmt.Sprintf("%q is not a valid PoP name: use the cluster.site of the shield's nodes, such as fra", o.Shield))
	case !c.Cluster.Enabled():
		report("shield", "requires a cluster: set cluster.listen, or remove shield")
	case o.Directory != "":
		report("shield", "has no effect on a directory, which each node reads locally: remove it")
	}
}
