package e2e

// A round of the combination test for disk hits. The other rounds mostly fit into the memory cache.

import (
	"fmt"
	"testing"
)

// runDiskHits requests more small, protected and personal bodies than one node's memory holds, so that many
// are served inline from disk. The oracle accepts either tier, because eviction and the page cache decide
// between them. TestInlineDiskHits in package cache asserts the tier.
func runDiskHits(t *testing.T, program string) {
	const seed = 1 // one node, with 8 MiB of memory and a disk
	t.Run("disk hits", func(t *testing.T) {
		r := newComboRound(t, seed, new(counterMap))
		r.addNodes(program)
		site := newDiskSite(r)
		r.fixedConfigSites = []*comboSite{site}
		defer r.report()
		r.startNodes()
		r.oracle.visitors = newComboVisitors(t, r.nodes)
		scenarios := r.probeScenarios()
		requestAll := func() {
			for _, protocol := range []string{"h1s", "h2", "h3"} {
				runScenarios(scenarios, func(s *comboScenario) {
					s.send(memberA.withProtocol(protocol), guestC.withProtocol(protocol), memberB.withProtocol(protocol).with("Range", "bytes=-300"))
				})
			}
		}
		requestAll()
		requestAll()
		// The sweep follows a single purge at once, but then pauses. These purges leave their responses on
		// disk, so only the check of each hit hides them.
		for _, s := range scenarios {
			s.send(memberA.withProtocol("h2"))
			s.purgeBy("tag purge")
			s.send(memberA.withProtocol("h2"))
		}
		scenarios[0].purgeBy("prefix purge")
		requestAll()
		noError(t, r.restart(newDice(seed)))
		requestAll()
		scenarios[0].purgeBy("host purge")
		requestAll()
		r.checkNodes()
	})
}

// newDiskSite returns a site with a variant of each resource for each visitor, and an access check on each folder.
func newDiskSite(r *comboRound) *comboSite {
	const resources, size = 60, 120_000
	s := newApplicationSite(r, "disk")
	s.configurePath(false, "/users/*", s.accessCheckSettings("users"))
	s.configurePath(false, "/signed/*", s.accessCheckSettings("signed"))
	for i := range resources {
		folder, needs := "users", passwordRight
		if i%2 == 1 {
			folder, needs = "signed", signatureRight
		}
		s.probe(comboResource{path: fmt.Sprintf("/%s/%d", folder, i), size: size, requiredRights: needs,
			header: []string{"Vary", "Visitor"}, reads: readsHeader("Visitor")})
	}
	return s
}
