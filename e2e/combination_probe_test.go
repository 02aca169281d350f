package e2e

// Probes are the fixed series of requests in the combination test. Random traffic finds bugs that
// depend on timing; probes ensure that each rule is tested with any seed.

import (
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// fixedConfigSite is a site whose settings are fixed, so that no other feature hides a broken rule.
type fixedConfigSite struct {
	name    string
	backend backend
	apply   func(dice, *comboSite)
}

// fixedConfigBaseFeatures are the comboFeatures that also apply to a fixedConfigSite.
var fixedConfigBaseFeatures = []string{"server", "directory", "published", "shield"}

func (r *comboRound) addFixedConfigSites() {
	for _, topic := range slices.Concat(cacheKeyFixedConfigSites, storageFixedConfigSites, accessFixedConfigSites, changeFixedConfigSites, fileFixedConfigSites, loginFixedConfigSites, journeyFixedConfigSites, shippedConfigSites(r)) {
		s := newComboSite(r, topic.name, topic.backend)
		d := newDice(r.seed, s.name)
		for _, f := range comboFeatures {
			if slices.Contains(fixedConfigBaseFeatures, f.name) && f.on&s.backend != 0 && d.withPercentChance(f.percent) {
				f.apply(d, s)
			}
		}
		if s.backend == onApplication {
			s.origin.add(`breaker: {"off": true}`)
		}
		topic.apply(d, s)
		r.fixedConfigSites = append(r.fixedConfigSites, s)
	}
}

// comboProbe describes one request. Its methods return a changed copy.
type comboProbe struct {
	visitorIndex int
	requestEdits []func(*comboVisit)
}

// The visitors, in the order of newComboVisitors. Each sends the credentials that it has.
var (
	memberA, memberB             = comboProbe{visitorIndex: 0}, comboProbe{visitorIndex: 1}
	guestC                       = comboProbe{visitorIndex: 2}
	visitorWithoutPassword       = comboProbe{visitorIndex: 4}
	visitorWithoutSignature      = comboProbe{visitorIndex: 5}
	visitorWithoutLogin          = comboProbe{visitorIndex: 6}
	visitorWithoutAllowedAddress = comboProbe{visitorIndex: 7}
	trustedProxy                 = comboProbe{visitorIndex: 8}

	sessionA, sessionB = memberA.with("Cookie", "session=$"), memberB.with("Cookie", "session=$")
)

func (p comboProbe) withEdit(f func(*comboVisit)) comboProbe {
	p.requestEdits = append(slices.Clip(p.requestEdits), f)
	return p
}

// with adds a header line for each value, in which $ is the visitor's marker.
func (p comboProbe) with(name string, values ...string) comboProbe {
	return p.withEdit(func(v *comboVisit) {
		for _, value := range values {
			v.header.Add(name, strings.ReplaceAll(value, "$", v.visitor.marker))
		}
	})
}

func (p comboProbe) withQuery(text string) comboProbe {
	return p.withEdit(func(v *comboVisit) { v.addQuery(strings.ReplaceAll(text, "$", v.visitor.marker)) })
}

func (p comboProbe) withMethod(name, body string) comboProbe {
	return p.withEdit(func(v *comboVisit) { v.method, v.body = name, body })
}

func (p comboProbe) withPath(path string) comboProbe {
	return p.withEdit(func(v *comboVisit) { v.path = path })
}

func (p comboProbe) withHost(name string) comboProbe {
	return p.withEdit(func(v *comboVisit) { v.host = name })
}

func (p comboProbe) withProtocol(protocol string) comboProbe {
	return p.withEdit(func(v *comboVisit) { v.client = v.clientOf(v.visitor, protocol) })
}

// mayFail allows the request to be refused, or to get a 404.
func (p comboProbe) mayFail() comboProbe { return p.withEdit(func(v *comboVisit) { v.mayFail = true }) }

func (p comboProbe) expectRefusal() comboProbe {
	return p.withEdit(func(v *comboVisit) { v.mustBeRefused = true })
}

// probesForHeaderValues returns one probe for each value of a header, alternating between two visitors.
func probesForHeaderValues(name string, values ...string) (all []comboProbe) {
	for i, value := range values {
		all = append(all, comboProbe{visitorIndex: i % 2}.with(name, strings.Split(value, "\n")...))
	}
	return all
}

// probesForQueries is like probesForHeaderValues, but for queries.
func probesForQueries(queries ...string) (all []comboProbe) {
	for i, query := range queries {
		all = append(all, comboProbe{visitorIndex: i % 2}.withQuery(query))
	}
	return all
}

// probe adds a resource with its probes. Each request must get the variant that it selects.
func (s *comboSite) probe(r comboResource, probes ...comboProbe) {
	r.probes, r.requireExactVariant = probes, r.reads != nil && r.expectedVariant == nil
	s.serve(r)
}

// sendInOrder is a script that sends each probe once.
func sendInOrder(probes ...comboProbe) func(*comboScenario) {
	return func(s *comboScenario) { s.send(probes...) }
}

// probe sends the probes of all sites, and repeats those of a fixedConfigSite after each change of its
// settings.
func (r *comboRound) probe() {
	scenarios := r.probeScenarios()
	runScenarios(scenarios, (*comboScenario).runProbes)
	for i := 0; r.applyChanges(i); i++ {
		noError(r.t, r.reloadNodes())
		runScenarios(scenarios, func(s *comboScenario) {
			if i < len(s.site.changesByReload) {
				s.runProbes()
			}
		})
	}
	if len(r.nodes) == 1 && r.nodeSettings[0]["store"] != nil { // the next process reads the responses from disk
		noError(r.t, r.restart(newDice(r.seed)))
		runScenarios(scenarios, func(s *comboScenario) { s.sendBackwards(s.resource.probes) })
	}
	r.fixedConfigSites = nil
}

func runScenarios(scenarios []*comboScenario, play func(*comboScenario)) {
	var playing errgroup.Group
	playing.SetLimit(2 * comboWorkers)
	for _, s := range scenarios {
		playing.Go(func() error { play(s); return nil })
	}
	playing.Wait()
}

// applyChanges makes the changes of one reload, and reports whether any fixedConfigSite has such a
// reload.
func (r *comboRound) applyChanges(reload int) (changed bool) {
	for _, site := range r.fixedConfigSites {
		if reload < len(site.changesByReload) {
			changed = true
			for _, change := range site.changesByReload[reload] {
				change()
			}
		}
	}
	return changed
}

// probeScenarios returns a scenario for each resource. On a site with random features, a visitor with
// all credentials is followed by a second visitor, at a URL that no other scenario requests.
func (r *comboRound) probeScenarios() (all []*comboScenario) {
	const firstNumber = 50_000 // above the numbers of the random scenarios
	for _, site := range slices.Concat(r.fixedConfigSites, r.sites) {
		for _, resource := range site.resources {
			d := newDice(r.seed, "probes", site.name, resource.path)
			s := &comboScenario{site: site, resource: resource, url: escapedPath(resource.path), number: firstNumber + len(all), dice: d,
				useHTTPS: d.withPercentChance(50), nodeIndex: d.IntN(len(r.nodes))}
			if slices.Contains(r.sites, site) {
				s.url += "?probe"
				resource.beforeProbes = probeAnyResource
			}
			all = append(all, s)
		}
	}
	return all
}

func probeAnyResource(s *comboScenario) {
	second := oneOf(s.dice, guestC, guestC, sessionB)
	if s.site.requiredRights(s.resource) != 0 {
		second = guestC
	}
	s.pathMayFail = s.resource.requiredRights.include(unobtainableRight) // a fallback page may be served instead
	s.send(sessionA, second)
}

// runProbes runs a resource's script, and then sends its probes to an empty cache in three ways: in
// order, backwards, and while the first is in flight. Scheme and query give each way its own cache key.
func (s *comboScenario) runProbes() {
	probes, url, node := s.resource.probes, s.url, s.nodeIndex
	if s.resource.beforeProbes != nil {
		s.resource.beforeProbes(s)
	}
	if probes == nil {
		return
	}
	s.send(probes...)
	s.nodeIndex = s.dice.IntN(len(s.site.round.nodes))
	s.send(probes...)

	s.useHTTPS, s.nodeIndex = !s.useHTTPS, node
	s.sendBackwards(probes)

	s.useHTTPS, s.url = !s.useHTTPS, url+"?together"
	s.sendWhileLeaderInFlight(probes[0], func() {}, probes[1:]...)
	s.url = url
}

func (s *comboScenario) clientOf(visitor *comboVisitor, protocol string) *client {
	return visitor.clients[s.nodeIndex*len(comboProtocols)+slices.Index(comboProtocols, protocol)]
}

func (s *comboScenario) newProbe(p comboProbe) *comboVisit {
	visitor, protocol := s.site.round.oracle.visitors[p.visitorIndex], "h1"
	if s.useHTTPS {
		protocol = oneOf(s.dice, "h1s", "h2", "h3")
	}
	v := s.plainVisit(visitor, s.clientOf(visitor, protocol))
	for _, edit := range p.requestEdits {
		edit(v)
	}
	if s.resource.prepareRequest != nil {
		s.resource.prepareRequest(s.dice, v)
	}
	v.unsignedTarget = v.target()
	v.addCredentials("")
	return v
}

// send sends one probe after the other, and returns the last response.
func (s *comboScenario) send(probes ...comboProbe) (last *comboResponse) {
	for _, p := range probes {
		last = s.newProbe(p).run()
	}
	return last
}

func (s *comboScenario) sendBackwards(probes []comboProbe) {
	for _, p := range slices.Backward(probes) {
		s.send(p)
	}
}

// collapseWindow is how long the origin delays a response, so that other requests join its fetch. Only
// coverage depends on it.
const collapseWindow = 40 * time.Millisecond

// sendWhileLeaderInFlight sends the leader. While the origin holds that request, it calls meanwhile and
// sends the followers.
func (s *comboScenario) sendWhileLeaderInFlight(leader comboProbe, meanwhile func(), followers ...comboProbe) {
	var all sync.WaitGroup
	arrived, release := make(chan struct{}), make(chan struct{})
	arrive := sync.OnceFunc(func() { close(arrived) })
	first := s.newProbe(leader)
	first.beforeOriginResponse = func() { arrive(); <-release }
	all.Go(func() { first.run(); arrive() })
	<-arrived
	meanwhile()
	for _, p := range followers {
		v := s.newProbe(p)
		all.Go(func() { v.run() })
	}
	<-time.After(collapseWindow)
	close(release)
	all.Wait()
}

// await repeats step until it returns true. On timeout it reports problem to the oracle and returns
// false.
func (s *comboScenario) await(problem string, step func() bool) bool {
	for end := time.Now().Add(waitTimeout); !step(); <-time.After(collapseWindow) {
		if time.Now().After(end) {
			s.site.round.oracle.addFinding(comboFinding{s.site, checkValidRequestsSucceed, s.url + ": " + problem, ""})
			return false
		}
	}
	return true
}

// isHit reports whether any node had a hit. Each node adds a line of its own.
func (r *comboResponse) isHit() bool {
	return strings.Contains(strings.Join(r.Header.Values("Cache-Status"), ","), "; hit")
}

// constantVariant returns a comboResource.expectedVariant function with a constant variant.
func constantVariant(variant string) func(*comboVisit) string {
	return func(*comboVisit) string { return variant }
}

func lacksSession(r *comboRequest) bool { return r.header.Get("Cookie") == "" }
