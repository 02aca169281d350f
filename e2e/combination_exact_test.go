package e2e

// Probes for restrictions whose patterns say less, or open more, than their author may have meant.

import "fmt"

// probeExactPaths restricts exact paths with each check. Nobody who lacks its rights may get a page below them.
func probeExactPaths(d dice, s *comboSite) {
	s.addLoginService(d, "")
	s.normalisePath = pathNormalisers[1].read
	s.addAliasPrefix(d.withPercentChance(50), "/en", "strip_prefix: /en")
	for i, check := range comboAccessChecks {
		for _, byRule := range []bool{false, true} {
			if (check.ruleOnly && !byRule) || check.name == "methods" { // methods close no paths below
				continue
			}
			exact := fmt.Sprintf("/admin%d%t", i, byRule)
			s.configurePath(byRule, exact, s.accessCheckSettings(check.name))
			s.configurePath(byRule, exact+"/help/*", `access: {public: true}`)
			s.configurePath(false, exact+"/users", `response: {set: {X-Robots-Tag: none}}`)
			probes := []comboProbe{memberA.mayFail()}
			for _, p := range visitorsLackingRights(check.requiredRights) {
				p = p.mayFail()
				probes = append(probes, p, p.withPath(exact+"%2fusers"), p.withPath("/en"+exact+"/users"))
			}
			s.serve(
				comboResource{path: exact + "/users", requiredRights: check.requiredRights, beforeProbes: sendInOrder(probes...)},
				comboResource{path: exact + "/help/start", beforeProbes: sendInOrder(guestC, visitorWithoutPassword)})
		}
	}
}

// probePublicExtension opens style sheets on a host with a password. Its application also answers such paths with
// pages, which the office may have stored.
func probePublicExtension(_ dice, s *comboSite) {
	s.host.add("%s", s.accessCheckSettings("users"))
	s.configurePath(true, "/**.css", `access: {public: true}`)
	s.host.add(`rules: [{when: {clients: [%s100]}, access: {public: true}}]`, officeNetwork)
	guest := visitorWithoutPassword.mayFail()
	withPassword := memberB.withEdit(func(v *comboVisit) { v.requiredRights = passwordRight })
	for i, contentType := range []string{"text/html", "application/json"} {
		s.serve(comboResource{
			path: fmt.Sprintf("/account/%d.css", i), header: []string{"Content-Type", contentType},
			reads: func(*comboRequest) string { return "page" }, variantRights: passwordRight,
			beforeProbes: sendInOrder(guest, memberA, memberA, guest, withPassword, guest,
				guest.with("Range", "bytes=0-299"), guest.withMethod("POST", "a")),
		})
	}
	s.serve(comboResource{
		path: "/site.css", header: []string{"Content-Type", "text/css"},
		beforeProbes: sendInOrder(visitorWithoutPassword, memberA, visitorWithoutPassword),
	})
}
