package e2e

// A round of the combination test for spare handlers. The other rounds never use up their handlers.

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
)

// runSpareHandlers requests protected bodies that are too large for inline hits, while the origin's whole
// share of the handlers waits for it. Stored ones must be served. Those that need a fetch or a check of a
// password must get 503. Another site must be served as usual.
func runSpareHandlers(t *testing.T, program string, coverage *counterMap) {
	const seed = 3 // one node
	const handlers, originShare = 64, 57
	t.Run("spare handlers", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		r.nodeSettings[0].add(`server: {limits: {handlers: %d}}`, handlers)
		neighbour := newNeighbourSite(r)
		r.fixedConfigSites = []*comboSite{newSpareSite(r), neighbour.comboSite}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := neighbour.findScenarios(r.probeScenarios())
		slow, public, protected := scenarios[0], scenarios[1], scenarios[2:]
		for _, s := range protected {
			for _, protocol := range comboProtocols {
				s.await("no hit", func() bool { return s.send(memberA.withProtocol(protocol)).isHit() })
			}
		}
		awaitMetric(t, r.nodes[0].node, 0, "edge_handlers")
		release := sync.OnceFunc(slow.holdHandlers(originShare))
		defer release()
		for _, s := range protected {
			for _, protocol := range comboProtocols {
				s.probeSpares(protocol)
			}
			s.purgeBy("tag purge")
			s.wantNoHandler(memberA)
		}
		if r.shareRefusals("handlers") == 0 {
			t.Error("no refusal was counted for a share of the handlers")
		}
		neighbour.visit("handlers")
		release()
		coverage.get("share of handlers").Add(1)
		floodSpares(slow, public, neighbour)
		coverage.get("share of spare handlers").Add(1)
		r.checkNodes()
	})
}

// floodSpares lets both sites hold their shares of the handlers, and one site also its share of the spare handlers.
// The other site's stored file must still be served.
func floodSpares(slow, public *comboScenario, neighbour *neighbourSite) {
	const handlers = 256 // fewer than 32 spare handlers are not divided
	const firstShare, secondShare, spareShare = 228, 25, 29
	r := slow.site.round
	r.nodeSettings[0].add(`server: {limits: {handlers: %d}}`, handlers)
	noError(r.t, r.reloadNodes())
	public.useHTTPS = true // as the paused readers do
	public.await("no hit", func() bool { return public.send(guestC).isHit() })
	neighbour.storeFile()
	awaitMetric(r.t, r.nodes[0].node, 0, "edge_handlers")
	defer slow.holdHandlers(firstShare)()
	defer neighbour.open.holdHandlers(secondShare)()

	readers := newPausedReaders(r, 64<<10)
	defer readers.resume()
	for i := range spareShare {
		readers.startAndAwait(public, proxiedClient(i))
	}
	awaitMetric(r.t, r.nodes[0].node, spareShare, "edge_handlers_spare")
	before := r.shareRefusals("handlers")
	for _, protocol := range comboProtocols {
		public.wantNoHandler(guestC.withProtocol(protocol))
	}
	if refused := r.shareRefusals("handlers") - before; refused != float64(len(comboProtocols)) {
		r.t.Errorf("%v refusals were counted for a share, want %d", refused, len(comboProtocols))
	}
	for _, protocol := range comboProtocols {
		neighbour.file.wantNoHandler(memberB.withProtocol(protocol)) // its variant is not stored
		awaitMetric(r.t, r.nodes[0].node, spareShare, "edge_handlers_spare")
		neighbour.file.send(memberA.withProtocol(protocol), guestC.withProtocol(protocol))
	}
}

// proxiedClient returns a probe that counts as another client for each number below 256.
func proxiedClient(number int) comboProbe {
	return trustedProxy.with("X-Forwarded-For", fmt.Sprint("198.51.100.", number))
}

// newSpareSite returns a site with a slow resource, a large public one, and a large one behind each access check.
func newSpareSite(r *comboRound) *comboSite {
	s := newApplicationSite(r, "spares")
	s.probe(comboResource{path: "/slow"})
	s.probe(comboResource{path: "/public", size: diskBodyBytes})
	for _, check := range []struct {
		name  string
		needs rights
	}{{"users", passwordRight}, {"signed", signatureRight}} {
		s.configurePath(false, "/"+check.name+"/*", s.accessCheckSettings(check.name))
		s.probe(comboResource{path: fmt.Sprintf("/%s/file", check.name), size: 2_000_000, requiredRights: check.needs,
			header: []string{"Vary", "Visitor"}, reads: readsHeader("Visitor")})
	}
	return s
}

// holdHandlers sends requests that the origin holds until release is called. They come from many clients,
// because one cannot use up its origin's share.
func (s *comboScenario) holdHandlers(count int) (release func()) {
	n := s.site.round.nodes[0].node
	want := metricSum(s.site.round.t, n, "edge_handlers") + float64(count)
	var all sync.WaitGroup
	released := make(chan struct{})
	for i := range count {
		v := s.newProbe(proxiedClient(i).withProtocol("h1").withMethod(http.MethodPost, "a"))
		v.beforeOriginResponse = func() { <-released }
		all.Go(func() { v.run() })
	}
	s.await("handlers remain free", func() bool { return metricSum(s.site.round.t, n, "edge_handlers") == want })
	return func() {
		close(released)
		all.Wait()
	}
}

func (s *comboScenario) probeSpares(protocol string) {
	member := memberA.withProtocol(protocol)
	s.send(member, member.with("Range", "bytes=100-"), member.withMethod(http.MethodHead, ""), guestC.withProtocol(protocol))
	s.wantNoHandler(memberB.withProtocol(protocol)) // its variant is not stored
	if s.resource.requiredRights.include(passwordRight) {
		s.wantNoHandler(guestC.withProtocol(protocol).with("Authorization", basicCredentials("member", "a guess")))
	}
}

// wantNoHandler sends a probe that must get 503 without reaching the origin.
func (s *comboScenario) wantNoHandler(p comboProbe) { s.wantStatus(p, http.StatusServiceUnavailable) }

// wantStatus sends a probe that must get an error without any document. If it reaches a server, the status is 500.
func (s *comboScenario) wantStatus(p comboProbe, status int) {
	v := s.newProbe(p.expectRefusal().with(outageHeader, "500"))
	if got := v.run(); got.StatusCode != status {
		s.site.round.t.Errorf("%s: got %d, want %d", v.describe(), got.StatusCode, status)
	}
}
