package e2e

// The combination test generates configurations that mix features, on one node for odd seeds and on three for even
// seeds. Visitors with unique markers and addresses use HTTP/1.1, 2 and 3 during purges, publishes, reloads and
// restarts. The test checks that:
//
//  1. No visitor's marker appears in another visitor's response or origin request.
//  2. Protected bytes reach nobody without credentials, under any spelling of the path, and a refused request does
//     not reach the origin.
//  3. A complete body is what the origin sent or what was published, and nothing purged is served after its receipt.
//  4. A request whose response is not storable reaches the origin exactly once, also through owners and shields.
//     With cache.key.only, one request without the cookies may precede it. A guest fetch may follow it.
//  5. Valid requests succeed, a static file that is requested only with cookies becomes a hit, and no node panics.
//  6. No valid signature appears in logs, API responses or another visitor's response, and a token with hosts sees
//     no other host.
//  7. At the end, nobody holds a share of any limit.
//  8. Bytes that the origin has sent only to a credential reach nobody else, unless the origin has permitted that.
//  9. A prefetch that edge has offered reaches no origin and no login service.
//  10. A download ends with the version that it began with, whatever is purged, and an aborted body is never mixed.
//
// Probes, which are fixed series of requests to sites with fixed settings, precede the random traffic. Two of the
// four fixed seeds have sites with missing files instead. The last rounds each fill one resource, such as the disk or
// the connections. In most of them, a site or a client takes its whole share, and another site must be served as
// usual. A round that needs a loop device, a control group or a mount namespace is skipped without it. The shares of
// purges, published sites, previews and an owner's memory are tested only in their packages.
//
// Without EDGE_FULL the test runs seed 1. With EDGE_FULL=1 it runs the four fixed seeds, and also fails if a feature
// or an outcome was never exercised. edge is then built with the tag poison, which overwrites released buffers; so
// return new pooled buffers with poison.Put. A seed fixes the configuration and the requests, but not their timing.
//
// To add a feature, add its settings and a resource that depends on them to comboFeatures:
//
//	{"key.headers", onApplication, 30, func(d dice, s *comboSite) { // on 30 % of the applications
//		s.host.add(`cache: {key: {headers: [Visitor]}}`)
//		s.serve(comboResource{path: "/tenant", reads: readsHeader("Visitor")})
//	}},
//
// A new key input, storing rule or access check also needs a probe: requests that differ only in what the new code
// looks at. They are sent in order, backwards and concurrently, and each must get its own variant. Remove the new code
// once, and check that EDGE_SEED=1 fails.
//
//	s.probe(comboResource{path: "/tenant", reads: readsHeader("X-Tenant")},
//		memberA.with("X-Tenant", "a"), memberB.with("X-Tenant", "b"), guestC)

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"edgecdn/internal/poison"
	"edgecdn/internal/testlevel"
	"edgecdn/internal/testseed"
)

const (
	comboSeeds       = 4  // seeds in the full run
	comboSites       = 16 // sites in a configuration
	comboWorkers     = 8  // concurrent scenarios
	comboConcurrency = 4  // concurrent visitors in a scenario
)

func TestCombinations(t *testing.T) {
	coverage := new(counterMap)
	if testseed.Replaying() {
		runCombination(t, comboProgram(t), testseed.For(t), coverage, time.Microsecond, true)
		return
	}
	if !testlevel.Full() { // one node, without a second compilation
		runCombination(t, filepath.Join(binDir, "edge"), 1, coverage, time.Microsecond, true)
		runDownloads(t, filepath.Join(binDir, "edge"))
		return
	}
	program := comboProgram(t)
	for seed := range uint64(comboSeeds) {
		// Probes vary little between seeds, so run them only on one single node and on the cluster with
		// two locations.
		runCombination(t, program, seed+1, coverage, time.Microsecond, seed == 0 || seed == 3)
	}
	runDownloads(t, program)
	runDiskHits(t, program)
	runFullDisk(t, program)
	runSpareHandlers(t, program, coverage)
	runDiskShares(t, program, coverage)
	runFrozenDisk(t, program)
	runMemoryFlood(t, program)
	runConnectionShares(t, program)
	runFullUplink(t, program)
	if !t.Failed() {
		wantComboCoverage(t, coverage, comboShares...)
	}
}

// TestSoakCombinations tries more seeds, with pauses between the requests.
func TestSoakCombinations(t *testing.T) {
	testlevel.RequireRelease(t)
	program := comboProgram(t)
	coverage := new(counterMap)
	first, count := testseed.Range(t, comboSeeds+1, 2)
	for seed := first; seed < first+count; seed++ {
		runCombination(t, program, seed, coverage, 4*time.Millisecond, true)
	}
	t.Logf("%d seeds from %d: %d requests", count, first, coverage.get("requests").Load())
	if !t.Failed() && count >= 4*comboSeeds {
		wantComboCoverage(t, coverage)
	}
}

// comboProgram returns EDGE_BIN, or else builds an edge that overwrites the buffers it releases.
func comboProgram(t *testing.T) string {
	if program := os.Getenv("EDGE_BIN"); program != "" {
		return program
	}
	program := filepath.Join(t.TempDir(), "edge")
	if out, err := build("edge", program, "-tags", "poison", "-ldflags", "-s -w"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return program
}

// comboRound is the run of one seed, which determines the configuration and all requests, but not
// their timing.
type comboRound struct {
	t                *testing.T
	seed             uint64
	coverage         *counterMap
	oracle           *comboOracle
	sites            []*comboSite // with random features
	fixedConfigSites []*comboSite // removed from the configuration after the probes
	sitesWithFiles   []*comboSite // see missingFiles
	nodes            []*clusterNode
	logs             *logCollector
	cacheSharing     bool
	customerTokens   []string // of each node

	nodeSettings    []yamlBlock  // of each node, without the sites
	reloadMu        sync.Mutex   // guards the settings of the sites
	restartMu       sync.RWMutex // a restart would cancel long admin requests
	adminRateTicker *time.Ticker // keeps admin requests below the token's rate limit
}

func newComboRound(t *testing.T, seed uint64, coverage *counterMap) *comboRound {
	return &comboRound{t: t, seed: seed, coverage: coverage, oracle: newComboOracle(coverage), adminRateTicker: time.NewTicker(20 * time.Millisecond)}
}

// runCombination runs a round, and starts at most one scenario per interval.
func runCombination(t *testing.T, program string, seed uint64, coverage *counterMap, interval time.Duration, probes bool) {
	t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
		r := newComboRound(t, seed, coverage)
		r.addNodes(program)
		for i := range comboSites {
			r.sites = append(r.sites, generateSite(r, i))
		}
		if probes {
			r.addFixedConfigSites()
		}
		var missing *missingFiles
		if r.lacksFiles() {
			missing = r.addMissingFiles()
		}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		restoreFiles := func() {}
		if missing != nil {
			missing.startWithout()
			restoreFiles = missing.removeEverywhere()
		}
		if probes {
			r.probe()
		}
		var playing errgroup.Group
		playing.SetLimit(comboWorkers)
		pace := time.Tick(interval)
		scenarios := r.scenarios()
		for i, scenario := range scenarios {
			if <-pace; slices.ContainsFunc(r.nodes, func(n *clusterNode) bool { return !n.running() }) {
				break
			}
			if playing.Go(scenario.run); i == len(scenarios)/2 {
				playing.Go(func() error { return r.restart(newDice(seed, "restart")) })
			}
		}
		noError(t, playing.Wait())
		restoreFiles()
		r.checkNodes()
		r.checkCustomer()
		r.checkOutput()
	})
}

// checkNodes fails the test if a node has crashed, has logged released memory, or has not released a share.
func (r *comboRound) checkNodes() {
	for _, n := range r.nodes {
		if !n.running() || metricSum(r.t, n.node, "edge_panics_total") > 0 {
			r.t.Errorf("%s crashed or panicked", n.name)
		}
		for line := range strings.Lines(readText(r.t, filepath.Join(n.dataDir, "access.log"))) {
			if strings.Contains(line, poison.Mark) {
				r.t.Fatalf("%s logged overwritten memory: %s", n.name, line)
			}
		}
		awaitEmptyLedgers(r.t, n.node)
	}
}

// report prints the first findings of each check on each site, and the configuration of those sites.
func (r *comboRound) report() {
	var sites []*comboSite
	printed := map[string]int{}
	findings := r.oracle.finish()
	for _, f := range findings {
		if key := f.site.name + f.check; printed[key] < 3 {
			printed[key]++
			r.t.Errorf("%s: %s %s\n%s\nfeatures: %s", f.check, f.site.name, f.problem, f.details, strings.Join(f.site.features, ", "))
		}
		if !slices.Contains(sites, f.site) {
			sites = append(sites, f.site)
		}
	}
	if sites == nil {
		sites = r.sites
	}
	if r.t.Failed() {
		r.t.Logf("%d findings on %d nodes. Repeat with: EDGE_SEED=%d go test ./e2e -run TestCombinations\n%s",
			len(findings), len(r.nodes), r.seed, r.configuration(0, sites...))
	}
}

// comboScenario is a series of requests for one URL.
type comboScenario struct {
	site        *comboSite
	resource    *comboResource
	url         string // path and query
	pathMayFail bool   // the path may be refused or not found

	useHTTPS  bool // probes use HTTPS
	nodeIndex int  // index of the node that gets the probes

	number, visits int
	dice           dice
}

// scenarios returns, in random order, a scenario for each accessible resource, and for many spellings
// of each protected resource's path.
func (r *comboRound) scenarios() (all []*comboScenario) {
	d := newDice(r.seed, "scenes")
	for _, site := range r.sites {
		for _, resource := range site.resources {
			add := func(url string, misspelled bool) {
				all = append(all, &comboScenario{site: site, resource: resource, url: url, pathMayFail: misspelled, number: len(all), dice: newDice(r.seed, len(all))})
			}
			path := escapedPath(resource.path)
			if !resource.requiredRights.include(unobtainableRight) {
				add(oneOf(d, append(resource.aliases, path)...)+oneOf(d, "", "?page=2&id=7"), false)
			}
			if resource.requiredRights == 0 {
				continue
			}
			var paths []string
			for _, spell := range pathSpellings {
				paths = append(paths, spell(path))
			}
			for _, prefix := range append(site.aliasPrefixes, "") {
				paths = append(paths, prefix+path)
				for range 4 {
					first, second := oneOf(d, pathSpellings...), oneOf(d, pathSpellings...)
					paths = append(paths, prefix+first(path), second(prefix+first(path)))
				}
			}
			slices.Sort(paths)
			for _, p := range slices.Compact(paths) {
				add(p, true)
			}
		}
	}
	d.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

func (s *comboScenario) run() error {
	if s.pathMayFail {
		if s.dice.withPercentChance(20) { // may cache the response
			s.sendConcurrently(1, func(r rights) bool { return r == allRights })
		}
		s.sendConcurrently(1, func(r rights) bool { return !r.include(s.resource.requiredRights) })
		return nil
	}
	anyone := func(rights) bool { return true }
	s.sendConcurrently(comboConcurrency, anyone)
	var operator errgroup.Group
	switch d := newDice(s.dice.Uint64()); {
	case d.withPercentChance(2):
		operator.Go(func() error { return s.reload(d) })
	case d.withPercentChance(25) && !s.resource.unstorable:
		operator.Go(func() error { return s.purge(d, s.site.choosePurge(d)) })
	}
	s.sendConcurrently(comboConcurrency, anyone)
	err := operator.Wait()
	s.sendConcurrently(comboConcurrency, anyone)
	return err
}

// sendConcurrently sends concurrent requests from visitors whose rights satisfy fit, and checks the
// responses.
func (s *comboScenario) sendConcurrently(requests int, fit func(rights) bool) {
	visitors := slices.DeleteFunc(slices.Clone(s.site.round.oracle.visitors), func(v *comboVisitor) bool { return v.address == proxyAddress || !fit(v.rights) })
	var all sync.WaitGroup
	for range requests {
		v := s.newVisit(oneOf(s.dice, visitors...))
		all.Go(func() { v.run() })
	}
	all.Wait()
}
