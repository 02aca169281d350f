package e2e

// A round of the combination test for a full disk, which does not store a large body on its first request.

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"
)

const (
	fullDiskBytes     = 64 << 20 // the least that edge accepts
	fullDiskBodyBytes = 1_100_000
)

// runFullDisk fills a node's disk, and then requests large protected and personal bodies: alone, together, and during
// a purge. The oracle accepts a stored body too, because the disk may find room.
func runFullDisk(t *testing.T, program string) {
	const seed = 1 // one node, with 8 MiB of memory and a disk
	t.Run("full disk", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		delete(r.nodeSettings[0], "store")
		r.nodeSettings[0].add(`store: {memory: {bytes: 8MiB}, disk: [{path: %q, bytes: %d}]}`,
			filepath.Join(r.nodes[0].dataDir, "cache"), fullDiskBytes)
		r.fixedConfigSites = []*comboSite{newFullDiskSite(r)}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := r.probeScenarios()
		scenarios[0].crawlUntilRefused()
		runScenarios(scenarios, (*comboScenario).sendFirstRequests)
		runScenarios(scenarios, (*comboScenario).purgeDuringFirstRequest)
		runScenarios(scenarios, (*comboScenario).prefetchAndRequestEarly)
		eventually(t, "no fill is counted", func() bool {
			return strings.Contains(r.nodes[0].metrics(t), "\nedge_cache_fills 0\n")
		})
		r.checkNodes()
	})
}

func newFullDiskSite(r *comboRound) *comboSite {
	s := newApplicationSite(r, "full")
	s.configurePath(false, "/users/*", s.accessCheckSettings("users"))
	s.host.add(`cache: {prefetch: press}`)
	visitor := readsHeader("Visitor")
	for _, resource := range []comboResource{
		{path: "/file", respond: sendWithoutRanges},
		{path: "/chunked", respond: sendWithTrailer},
		{path: "/users/file", requiredRights: passwordRight, header: []string{"Vary", "Visitor"}, reads: visitor},
		{path: "/inbox", header: []string{"Cache-Control", "private"}, reads: visitor, unstorable: true},
	} {
		resource.size = fullDiskBodyBytes
		s.probe(resource)
	}
	s.probe(comboResource{path: "/page", header: htmlHeader, size: fullDiskBodyBytes * 9 / 10})
	return s
}

// sendWithoutRanges keeps edge from storing the document in slices.
func sendWithoutRanges(w http.ResponseWriter, r *http.Request, doc *comboDocument) {
	r.Header.Del("Range")
	sendDocument(w, r, doc)
}

// crawlUntilRefused requests new URLs until the disk refuses one as a first request.
func (s *comboScenario) crawlUntilRefused() {
	const tries = 4 * fullDiskBytes / fullDiskBodyBytes
	for i := range tries {
		got := s.send(guestC.withQuery(fmt.Sprint("crawl=", i)))
		if strings.Contains(got.Header.Get("Cache-Status"), "first-request") {
			return
		}
	}
	s.site.round.t.Fatalf("the disk admitted %d first requests, want it to be full", tries)
}

// sendFirstRequests requests a new URL over each protocol, and then lets a crowd request one.
func (s *comboScenario) sendFirstRequests() {
	for protocol, probe := range map[string]comboProbe{
		"h1":  memberA.with("Range", "bytes=0-299"),
		"h1s": memberA.with("Accept-Encoding", "gzip"),
		"h2":  memberA.with("Range", "bytes=100-"),
		"h3":  memberA,
	} {
		s.send(probe.withProtocol(protocol).withQuery(protocol))
	}
	s.sendWhileLeaderInFlight(memberA, func() {}, memberB, guestC)
}

// purgeDuringFirstRequest sends a second request after a purge that has overtaken the first.
func (s *comboScenario) purgeDuringFirstRequest() {
	s.url += "?purged"
	s.sendWhileLeaderInFlight(memberA, func() { s.purgeBy("URL purge") }, memberA)
	s.send(memberA)
}

// prefetchAndRequestEarly sends prefetches and early requests for a new URL, which the disk may refuse to store.
func (s *comboScenario) prefetchAndRequestEarly() {
	s.url += "&later"
	s.useHTTPS = true
	s.wantRefusedPrefetch(memberA)
	s.send(memberA.early(), memberA.prefetching(), memberA.early(), memberA.prefetching(), guestC.prefetching().early())
	s.purgeBy("URL purge")
	s.wantRefusedPrefetch(memberA)
}
