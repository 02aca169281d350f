package config

import (
	"fmt"

	"edgecdn/cluster"
	"edgecdn/origin"
)

// validateShield reports a shield that could never be asked.
func (c *Config) validateShield(o origin.Config, report func(path, problem string)) {
	switch {
	case o.Shield == "":
	case !cluster.IsSite(o.Shield):
		report("shield", fmt.Sprintf("%q is not the name of a site: write what its nodes have as cluster.site, such as fra", o.Shield))
	case !c.Cluster.On():
		report("shield", "needs a cluster: set cluster.listen, or leave shield out")
	case o.Directory != "":
		report("shield", "has no effect on a directory, which each node reads itself: leave it out")
	}
}
