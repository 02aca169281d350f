package e2e

// Sites whose files are missing, beside the generated sites of the combination test.
// See "A site's file is missing" in docs/guides/many-sites.md.

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// hashVariable holds the hash of the members' password. The nodes read its value from a file.
const hashVariable = "COMBO_HASH"

// missingFiles has a site for each way in which a file can be missing. The files share one folder.
type missingFiles struct {
	round                    *comboRound
	folder                   string
	closed, passwords, files *comboSite
	nodeIndex                int // of the node that starts without the folder
	scenarios                map[*comboSite][]*comboScenario
	scenarioCount            int
}

// lacksFiles reports whether the round has missingFiles. Of the fixed seeds, those without probes do.
func (r *comboRound) lacksFiles() bool { return r.seed%4 >= 2 }

func (r *comboRound) addMissingFiles() *missingFiles {
	users := strings.NewReplacer(`: "`, ":", `"`, "").Replace(userEntry("member", comboSecret))
	m := &missingFiles{round: r, scenarios: map[*comboSite][]*comboScenario{}}
	m.folder = siteDir(r.t, "users", users, "hash", strings.TrimPrefix(users, "member:"))
	m.nodeIndex = newDice(r.seed, "missing files").IntN(len(r.nodes))
	r.t.Setenv(hashVariable+"_FILE", filepath.Join(m.folder, "hash"))

	// A purge finds this site's responses only by key rules that the closed host no longer has.
	m.closed = newApplicationSite(r, "missing-variable")
	m.closed.hostRights = passwordRight
	m.closed.host.add(`access: {users: {member: "${%s}"}}`, hashVariable)
	m.closed.host.add(`cache: {key: {host: false, query: {sort: true}}}`)

	m.passwords = newApplicationSite(r, "missing-passwords")
	m.passwords.hostRights = passwordRight
	m.passwords.host.add(`access: {users_file: %q}`, filepath.Join(m.folder, "users"))

	m.files = newComboSite(r, "missing-directory", onDirectory)
	m.files.directory = filepath.Join(m.folder, "public")
	m.files.origin = yamlBlock{}.add(`directory: %q, cache_control: max-age=3600`, m.files.directory)
	m.files.host["origin"] = m.files.addOrigin("web", m.files.origin)
	noError(r.t, os.Mkdir(m.files.directory, 0o755))

	r.sitesWithFiles = []*comboSite{m.closed, m.passwords, m.files}
	for _, site := range r.sitesWithFiles {
		site.serve(comboResource{path: "/kept"}, comboResource{path: "/url"}, comboResource{path: "/prefix/page"})
		for _, resource := range site.resources {
			m.addScenario(site, resource)
		}
	}
	for _, site := range r.sites {
		m.addScenario(site, site.resources[0])
	}
	return m
}

func (m *missingFiles) addScenario(site *comboSite, resource *comboResource) {
	const firstNumber = 60_000 // above the numbers of the probes
	m.scenarioCount++
	number := firstNumber + m.scenarioCount
	m.scenarios[site] = append(m.scenarios[site], &comboScenario{
		site: site, resource: resource, url: escapedPath(resource.path) + "?missing=1&files=1",
		number: number, dice: newDice(m.round.seed, number), nodeIndex: m.nodeIndex,
	})
}

// each calls play for each scenario of the sites, and each protocol.
func (m *missingFiles) each(sites []*comboSite, play func(s *comboScenario, protocol string)) {
	var all []*comboScenario
	for _, site := range sites {
		all = append(all, m.scenarios[site]...)
	}
	runScenarios(all, func(s *comboScenario) {
		for _, protocol := range comboProtocols {
			play(s, protocol)
		}
	})
}

func sendMemberAndGuest(s *comboScenario, protocol string) {
	s.send(memberA.withProtocol(protocol), guestC.withProtocol(protocol))
}

// startWithout fills a node's cache, starts the node again without the files, purges, and restores the files.
func (m *missingFiles) startWithout() {
	r := m.round
	m.each(r.sitesWithFiles, sendMemberAndGuest)
	r.stopAndStart(r.nodes[m.nodeIndex], m.remove)
	m.wantFailures()
	m.each(r.sites, sendMemberAndGuest)
	m.visitOtherNodes()
	for _, site := range r.sitesWithFiles {
		m.scenarios[site][1].purgeBy("URL purge")
		m.scenarios[site][2].purgeBy("prefix purge")
	}
	for _, s := range m.scenarios[m.files][1:] { // a directory's site still serves what is cached
		for _, protocol := range comboProtocols {
			s.wantStatus(memberA.withProtocol(protocol), http.StatusInternalServerError)
		}
	}
	m.restore()
	m.wantKeptResponses()
	m.each(r.sitesWithFiles, sendMemberAndGuest)
	r.coverage.get(fmt.Sprintf("missing files on %d nodes", len(r.nodes))).Add(1)
}

// removeEverywhere lets all nodes lack the files, until the returned function checks the sites and restores the files.
func (m *missingFiles) removeEverywhere() (restore func()) {
	m.remove()
	noError(m.round.t, m.round.reloadNodes())
	return func() {
		m.round.oracle.visitors = newComboVisitors(m.round.t, m.round.nodes) // without connections to an old process
		m.wantFailures()
		m.restore()
		m.each(m.round.sitesWithFiles, sendMemberAndGuest)
	}
}

func (m *missingFiles) remove() { m.moveFolder(m.folder, m.folder+".away") }

func (m *missingFiles) restore() {
	m.moveFolder(m.folder+".away", m.folder)
	noError(m.round.t, m.round.reloadNodes())
}

// moveFolder also tells the directory's site where to write its new versions.
func (m *missingFiles) moveFolder(from, to string) {
	noError(m.round.t, os.Rename(from, to))
	m.files.directory = filepath.Join(to, "public")
}

// wantFailures checks that the protected sites serve nobody, not even from the cache.
func (m *missingFiles) wantFailures() {
	m.each([]*comboSite{m.closed, m.passwords}, func(s *comboScenario, protocol string) {
		for _, p := range []comboProbe{memberA, guestC, memberB.with("Cache-Control", "only-if-cached")} {
			s.wantStatus(p.withProtocol(protocol), http.StatusServiceUnavailable)
		}
	})
}

// visitOtherNodes checks that the nodes which have read the files serve the protected sites, also if a URL's
// owner lacks the files.
func (m *missingFiles) visitOtherNodes() {
	const urls = 6 // so that the node probably owns some
	for _, site := range []*comboSite{m.closed, m.passwords} {
		s := m.scenarios[site][0]
		for i := range m.round.nodes {
			s.nodeIndex = i
			for url := 0; url < urls && i != m.nodeIndex; url++ {
				query := fmt.Sprint("url=", url)
				s.send(memberA.withQuery(query), guestC.withQuery(query))
			}
		}
		s.nodeIndex = m.nodeIndex
	}
}

// wantKeptResponses checks that responses without a purge are still cached. In a cluster, a busy node may fetch from
// the origin instead of an owner, so only a single node must have a hit.
func (m *missingFiles) wantKeptResponses() {
	if len(m.round.nodes) > 1 {
		return
	}
	for _, site := range m.round.sitesWithFiles {
		if got := m.scenarios[site][0].send(memberA); !got.isHit() {
			m.round.t.Errorf("%s: got %q once its file is back, want a hit", site.name, got.Header["Cache-Status"])
		}
	}
}

// stopAndStart stops a node cleanly, calls meanwhile, and starts the node with its cache.
func (r *comboRound) stopAndStart(n *clusterNode, meanwhile func()) {
	awaitMetric(r.t, n.node, 0, "edge_store_copies_pending")
	r.checkNodes()
	for _, v := range r.oracle.visitors {
		for _, c := range v.clients {
			c.CloseIdleConnections()
		}
	}
	n.signal(r.t, syscall.SIGTERM)
	if code := n.wait(r.t); code != 0 {
		r.t.Fatalf("%s exited with %d, want 0", n.name, code)
	}
	r.oracle.checkSignatures("the log of "+n.name, n.output.String(), "")
	meanwhile()
	n.start(r.t)
	r.t.Cleanup(n.killAll)
	awaitClusterByPurge(r.t, r.nodes, `{"hosts": ["unused.test"]}`)
	r.oracle.visitors = newComboVisitors(r.t, r.nodes)
}
