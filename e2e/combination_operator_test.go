package e2e

// The operator of the combination test: starts the nodes, then purges, publishes, reloads and restarts.

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

// addNodes generates one node for an odd seed and three for an even one.
func (r *comboRound) addNodes(program string) {
	d, size := newDice(r.seed, "nodes"), 1
	if r.seed%2 == 0 {
		size, r.cacheSharing = 3, r.seed%6 != 0
	}
	r.logs = startLogCollector(r.t)
	for i := range size {
		n := &clusterNode{node: newNode(r.t), name: fmt.Sprint("n", i), listen: freeAddress(r.t), client: http.DefaultClient}
		n.program, n.args = program, []string{"serve", "--config", filepath.Join(r.t.TempDir(), "edge.yaml")}
		r.nodes = append(r.nodes, n)
		settings := yamlBlock{}.add(`node: %s, data: %q, log: {level: info}, admin: {listen: %q}, server: {http: [%q], https: [%q], access_log: {path: %q}}`,
			n.name, n.dataDir, n.admin, n.http, n.https, filepath.Join(n.dataDir, "access.log"))
		r.addAdminTokens(n, settings)
		settings.add(`server: {access_log: {send: [{origin: logs, path: /%s, headers: {X-Node: %[1]s}}]}}`, n.name)
		// Clients keep spare connections, and do not repeat a POST if edge closes one as they use it.
		settings.add(`server: {limits: {header_timeout: 1h, idle_timeout: 1h}, forwarded: {trust: [%s]}}`, proxyAddress)
		if d.withPercentChance(60) || r.seed == 1 {
			settings.add(`store: {memory: {bytes: 8MiB}, disk: [{path: %q, bytes: 256MiB}]}`, filepath.Join(n.dataDir, "cache"))
		}
		if size > 1 { // with timeouts that keep nodes healthy on a busy machine
			location := "fra"
			if i > 0 && r.seed%4 == 0 {
				location = "ams"
			}
			settings.add(`cluster: {listen: %q, secrets: [%s], preset: wan, share: %t, share_timeout: 20s, site: %s}`, n.listen, comboSecret, r.cacheSharing, location)
		}
		if i > 0 {
			settings.add(`cluster: {seeds: [%q]}`, r.nodes[0].listen)
		}
		r.nodeSettings = append(r.nodeSettings, settings)
	}
}

// configuration returns the configuration file of a node with these sites.
func (r *comboRound) configuration(node int, sites ...*comboSite) string {
	file, origins := maps.Clone(r.nodeSettings[node]), map[string]yamlBlock{}
	// The development CA is limited to the domains of the first 100 names, and is replaced if a reload adds
	// one to them. This name makes it cover all.
	hosts := []yamlBlock{yamlBlock{}.add(`names: [test], origin: published`)}
	for _, s := range sites {
		hosts = append(append(hosts, s.host), s.otherHosts...)
		maps.Copy(origins, s.origins)
	}
	origins["logs"] = yamlBlock{}.add(`url: %q`, r.logs.URL)
	file["hosts"], file["origins"] = hosts, origins
	return string(must(yaml.Marshal(file)))
}

func (r *comboRound) allSites() []*comboSite {
	return slices.Concat(r.sites, r.fixedConfigSites, r.sitesWithFiles)
}

func (r *comboRound) writeConfiguration(node int) error {
	file := r.nodes[node].args[2]
	text := r.configuration(node, r.allSites()...)
	return errors.Join(os.WriteFile(file+".new", []byte(text), 0o600), os.Rename(file+".new", file))
}

func (r *comboRound) startNodes() {
	for i, n := range r.nodes {
		noError(r.t, r.writeConfiguration(i))
		n.convertsImages = true
		n.start(r.t)
		r.t.Cleanup(n.killAll)
	}
	awaitCluster(r.t, r.nodes)
	for _, s := range r.allSites() {
		noError(r.t, s.updateContent(r.nodes[0]))
		s.publishOtherVersions()
	}
}

// awaitCluster waits until every node is serving, and its purge receipts list all nodes.
func awaitCluster(t *testing.T, nodes []*clusterNode) {
	t.Helper()
	awaitClusterByPurge(t, nodes, `{"all": true}`)
}

// awaitClusterByPurge is like awaitCluster, but sends the given purge.
func awaitClusterByPurge(t *testing.T, nodes []*clusterNode, purge string) {
	t.Helper()
	for _, n := range nodes {
		eventuallyWithin(t, 4*waitTimeout, n.name+" knows all nodes", func() bool {
			receipt, complete := n.purgeAndWait(t, purge, "1s")
			return complete && len(receipt.Nodes) == len(nodes) && n.phase(t) == "serving"
		})
	}
}

// postAdmin calls the admin API, which must respond with 200.
func (r *comboRound) postAdmin(n *clusterNode, path, body string) error {
	<-r.adminRateTicker.C
	if status, text := n.adminRequest(r.t, "POST", path, body); status != http.StatusOK {
		return fmt.Errorf("POST %s %s on %s: status %d: %s", path, body, n.name, status, text)
	}
	return nil
}

// updateContent replaces the content of a site by a new version.
func (s *comboSite) updateContent(through *clusterNode) error {
	s.version.Add(1)
	if s.directory == "" {
		return nil
	}
	if err := s.writeFiles(); err != nil || s.backend != onPublished {
		return err
	}
	out, err := exec.Command(through.program, "publish", s.directory, "--data", through.dataDir, "--host", s.hostname()).CombinedOutput()
	if err != nil {
		return fmt.Errorf("edge publish: %w: %s", err, out)
	}
	return nil
}

// choosePurge returns a kind of purge that suits the site.
func (s *comboSite) choosePurge(d dice) string {
	switch {
	case s.backend == onPublished:
		return "publish"
	case s.backend == onApplication && d.withPercentChance(25):
		return "tag purge"
	case d.withPercentChance(50):
		return "URL purge"
	case d.withPercentChance(60):
		return "prefix purge"
	}
	return oneOf(d, "host purge", "full purge")
}

// purge updates the site, and removes at least the scenario's URL from the caches.
func (s *comboScenario) purge(d dice, kind string) error {
	s = new(*s) // copy it: scripts move on to other URLs
	site, round, host := s.site, s.site.round, s.site.hostname()
	round.restartMu.RLock()
	defer round.restartMu.RUnlock()
	site.contentMu.Lock()
	defer site.contentMu.Unlock()
	n := oneOf(d, round.nodes...)
	if err := site.updateContent(n); err != nil {
		return err
	}
	p := comboPurge{name: kind, version: site.version.Load(), covers: func(*comboVisit, *comboDocument) bool { return true }}
	var body, token string
	if site.hasFeature(folderTokens) && d.withPercentChance(50) { // the operator pastes a viewer's link
		token = site.tokenFor(comboSecret, round.oracle.visitors[0], host, "/")
	}
	switch kind {
	case "publish":
		p.covers = func(_ *comboVisit, doc *comboDocument) bool { return doc.resource != fallbackPage }
	case "tag purge":
		body = fmt.Sprintf(`{"groups": {"host": %q, "names": [%q]}}`, host, escapedPath(s.resource.path))
		p.covers = func(_ *comboVisit, doc *comboDocument) bool { return doc.resource == s.resource }
	case "URL purge", "soft purge":
		mode := "hard"
		if kind == "soft purge" {
			mode = "soft"
		}
		body = fmt.Sprintf(`{"urls": [%q], "mode": %q}`, "https://"+host+token+s.url, mode)
		p.covers = func(v *comboVisit, _ *comboDocument) bool { return !v.mayFail && v.unsignedTarget == s.url }
	case "purge of the start page":
		body = fmt.Sprintf(`{"urls": [%q]}`, "https://"+host+startPage.path)
		p.covers = func(_ *comboVisit, doc *comboDocument) bool { return doc.resource == startPage }
	case "prefix purge":
		prefix := "/" + strings.FieldsFunc(s.url, func(c rune) bool { return c == '/' || c == '?' })[0]
		body = fmt.Sprintf(`{"prefixes": [%q]}`, host+token+prefix)
		p.covers = func(v *comboVisit, _ *comboDocument) bool { return strings.HasPrefix(v.path+"/", prefix+"/") }
	case "BAN of a tag", "PURGE of a pattern":
		request := "PURGE /.*\nHost: " + host
		if kind == "BAN of a tag" {
			request = "BAN /\nHost: " + host + "\nCache-Tag: (^|,)first(,|$)|(^|,)(other|" + escapedPath(s.resource.path) + ")(,|$)|(^|,)last(,|$)"
			p.covers = func(_ *comboVisit, doc *comboDocument) bool { return doc.resource == s.resource }
		}
		if resp, text := n.send(round.t, request); resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%q on %s: %s: %s", request, n.name, resp.Status, text)
		}
		body = `{"hosts": ["unused.test"]}` // only to wait: a node's purges are applied in order
	case "host purge":
		body = fmt.Sprintf(`{"hosts": [%q]}`, host)
	case "full purge":
		body = `{"all": true}`
	}
	if body != "" {
		if err := round.postAdmin(n, "/v1/purges?wait=all&timeout=30s", body); err != nil {
			return err
		}
	}
	round.oracle.recordPurge(site, p)
	return nil
}

// reload changes a setting of the site that affects no check, on one node after the other.
func (s *comboScenario) reload(d dice) error {
	round := s.site.round
	round.restartMu.RLock()
	defer round.restartMu.RUnlock()
	round.reloadMu.Lock()
	defer round.reloadMu.Unlock()
	s.site.host.add(oneOf(d, `response: {set: {X-Revision: r%d}}`, `request: {set: {X-Revision: r%d}}`, `cache: {stale_if_error: 1h%ds}`), s.number)
	if s.site.backend&onServer != 0 && d.withPercentChance(50) {
		s.site.origin.add(`header_timeout: 1m%ds`, s.number)
	}
	return round.reloadNodes()
}

func (r *comboRound) reloadNodes() error {
	for i, n := range r.nodes {
		if err := errors.Join(r.writeConfiguration(i), r.postAdmin(n, "/v1/reload", "")); err != nil {
			return err
		}
	}
	r.coverage.get("reload").Add(1)
	return nil
}

// restart replaces the process of a random node. It does not wait for the old process to drain.
func (r *comboRound) restart(d dice) error {
	r.restartMu.Lock()
	defer r.restartMu.Unlock()
	n := oneOf(d, r.nodes...)
	if metricSumIn(r.t, n.adminText(r.t, "/metrics"), "edge_panics_total") > 0 {
		return fmt.Errorf("%s panicked", n.name)
	}
	if out, err := exec.Command(n.program, "restart", "--data", n.dataDir).CombinedOutput(); err != nil {
		return fmt.Errorf("edge restart: %w: %s", err, out)
	}
	for _, v := range r.oracle.visitors {
		for _, c := range v.clients {
			if strings.HasPrefix(c.name, "h1") { // if edge closed them first, that could race with a POST
				c.CloseIdleConnections()
			}
		}
	}
	r.coverage.get("restart").Add(1)
	return nil
}
