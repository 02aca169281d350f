package node

// publish.go connects published sites to routes, origins, the cluster and the admin API.

import (
	"context"
	"encoding/json"
	"path/filepath"
	"strings"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
	"edgecdn/config"
	"edgecdn/publish"
	"edgecdn/request/route"
)

// openSites reads the published sites. The cluster is open but does not run yet.
func (n *node) openSites(cfg *config.Config) (err error) {
	self := publish.Node{
		Name: cfg.Node, Dir: filepath.Join(cfg.Data, "publish"),
		Host: n.routes.hostOf, IsPreview: n.routes.isPreview,
		ReadinessChanged: n.announcePhase, AwaitPredecessors: n.awaitPredecessors,
	}
	self.Writes = &n.dataWrites
	self.PreviousHosts = n.keyRules.PreviousHosts
	self.Draining = func() bool { return n.state.phaseName() == phaseDraining.String() }
	if n.cluster != nil {
		self.Cluster = siteCluster{n.cluster}
		n.cluster.Facts().Watch(cluster.KindPublished, func(all []cluster.Fact) {
			for _, f := range all {
				n.sites.RecordPeerHead(f.Key, siteHeadFromFact(f))
			}
		})
	}
	if n.sites, err = publish.Open(self, n.log); err != nil {
		return err
	}
	n.origin.ServePublished(n.sites)
	n.applySites(cfg, n.routes.current())
	return nil
}

// applySites configures the published sites and connects table to them. table must not be in use yet.
func (n *node) applySites(cfg *config.Config, table *route.Table) {
	var hosts [][]string
	var previewNames []string
	_, shadowed := cfg.Origins[route.Published]
	previewHosts := 0
	for i := range cfg.Hosts {
		if cfg.Hosts[i].Previews {
			previewHosts++
		}
		if h := &cfg.Hosts[i]; !shadowed && h.UsesPublished() && len(h.SiteNames()) > 0 {
			hosts, previewNames = append(hosts, h.Names), append(previewNames, h.PreviewNames()...)
		}
	}
	n.sites.Apply(cfg.Publish, hosts, previewNames...)
	n.sites.SetPreviewHosts(previewHosts)
	table.SetVersions(func(r *route.Route) func(string) string {
		if r.Preview {
			return n.sites.PreviewVersion
		}
		version := n.sites.CacheVersion(strings.ToLower(cfg.Hosts[r.HostIndex].SiteNames()[0]))
		if version == nil {
			return nil
		}
		return func(string) string { return version() }
	})
}

// sitesForAdmin returns nil while the node starts, and on a DNS-only node.
func (n *node) sitesForAdmin() *publish.Sites {
	if n.state.currentPhase() == phaseStarting {
		return nil
	}
	return n.sites
}

func (n *node) siteProblems() (all []view.Problem) {
	if n.sitesForAdmin() == nil {
		return nil
	}
	for _, site := range n.sites.Published() {
		st := site.Status()
		if st.Problem != "" {
			all = append(all, siteIncomplete.Problem(st.Problem, time.Time{}, st.Host))
		}
		for _, id := range st.Conflicts {
			all = append(all, siteConflict.Problem("it is kept; publish again, or choose a version with edge publish --rollback --to", time.Time{}, id.Short(), st.Host))
		}
	}
	return all
}

// sitesNotReadyReason returns why published sites keep the node from being ready, or "".
func (n *node) sitesNotReadyReason() string {
	if sites := n.sitesForAdmin(); sites != nil && !n.continuesReadyNode() {
		return sites.NotReady()
	}
	return ""
}

// warnOfUnreplicatedSites logs the sites that would be lost with this node's disk.
func (n *node) warnOfUnreplicatedSites(ctx context.Context) {
	for _, warning := range n.sites.LastCopyWarnings(ctx) {
		n.log.Warn("publish: " + warning)
	}
}

// siteCluster implements publish.Cluster.
type siteCluster struct{ *cluster.Cluster }

func (c siteCluster) Peers() (peers []publish.Peer) {
	for _, m := range c.Members() {
		if !m.Self && !m.DeclaredGone {
			peers = append(peers, publish.Peer{
				Name: m.Name, Reachable: m.Status == cluster.Alive, Dead: m.Status == cluster.Dead, OutOfService: m.OutOfService || m.Status == cluster.Left,
				Draining: m.Phase == cluster.Draining,
			})
		}
	}
	return peers
}

func (c siteCluster) Announce(site string, h publish.Head) error {
	value, _ := json.Marshal(h) // cannot fail
	return c.Facts().Set(cluster.KindPublished, site, value, time.Time{})
}

func (c siteCluster) Announced(site string) publish.Head {
	f, _ := c.Facts().Get(cluster.KindPublished, site)
	return siteHeadFromFact(f)
}

func (c siteCluster) TakeOut(node, actor string) error {
	return c.Facts().Set(cluster.KindOut, cluster.NodeOutOfServiceKey(node), []byte(actor), time.Time{})
}

// siteHeadFromFact returns the zero Head for a missing or malformed fact.
func siteHeadFromFact(f cluster.Fact) (h publish.Head) {
	if json.Unmarshal(f.Value, &h) != nil {
		return publish.Head{}
	}
	return h
}
