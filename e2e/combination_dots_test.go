package e2e

// Probes for paths with "/./", as apt sends them for a flat repository.

import "strings"

// withSingleDots returns a path with "/./" for its first slash, and with several for each.
func withSingleDots(path string) []string {
	return []string{"/." + path, strings.ReplaceAll(path, "/", "/././")}
}

// probeSingleDots checks that access checks, signatures, the cache key, purges and the origin see one path.
func probeSingleDots(d dice, s *comboSite) {
	s.normalisePath = decodedPath // the origin has nothing under a path with dots
	s.addLoginService(d, "")
	s.protectWithEveryCheck(func(folder string, needs rights) {
		path := folder + "/Release"
		probes := []comboProbe{memberA}
		for _, dotted := range withSingleDots(path) {
			if !needs.include(signatureRight) {
				probes = append(probes, memberA.withPath(dotted))
			}
			for _, p := range visitorsLackingRights(needs) {
				probes = append(probes, p.withPath(dotted))
			}
		}
		s.serve(comboResource{path: path, requiredRights: needs, beforeProbes: sendInOrder(probes...)})
	})

	const signed = "/signed/Release"
	s.configurePath(d.withPercentChance(50), "/signed/*", s.accessCheckSettings("signed"))
	linkTo := func(path string) comboProbe {
		signature := linkSignature(comboSecret, futureExpiry+" "+s.hostname()+path)
		return guestC.withQuery("expires=" + futureExpiry + "&sig=" + signature)
	}
	var probes []comboProbe
	for _, dotted := range withSingleDots(signed) {
		probes = append(probes, linkTo(signed).withPath(dotted), linkTo(dotted).withPath(dotted).expectRefusal())
	}
	s.serve(comboResource{path: signed, beforeProbes: sendInOrder(probes...)},
		comboResource{path: "/pool/tool+1.deb", beforeProbes: purgeEachSpelling})
}

// purgeEachSpelling checks that a purge of one usual spelling of a package's URL reaches the others.
func purgeEachSpelling(s *comboScenario) {
	var spellings []string
	var probes []comboProbe
	for _, path := range []string{s.resource.path, escapedPath(s.resource.path)} {
		for _, spelling := range append(withSingleDots(path), path) {
			spellings = append(spellings, spelling)
			probes = append(probes, memberA.withPath(spelling))
		}
	}
	s.send(probes...)
	s.await("a path with dots has its own cache key", func() bool {
		v := s.newProbe(memberA.withPath("/pool/./tool+1.deb"))
		return v.run().successful() && v.originRequestCount.Load() == 0
	})
	coversFile := func(_ *comboVisit, doc *comboDocument) bool { return doc.resource == s.resource }
	for _, spelling := range spellings {
		s.url = spelling
		s.purgeBy("URL purge")
		s.site.round.oracle.recordPurge(s.site, comboPurge{"URL purge", s.site.version.Load(), coversFile})
		s.send(probes...)
	}
}

// probeSingleDotsInFiles covers a host that has neither a server nor routes.
func probeSingleDotsInFiles(_ dice, s *comboSite) {
	const path = "/apt/Release"
	var probes []comboProbe
	for _, dotted := range withSingleDots(path) {
		probes = append(probes, guestC.withPath(dotted))
	}
	s.serve(comboResource{path: path, beforeProbes: sendInOrder(probes...)})
}
