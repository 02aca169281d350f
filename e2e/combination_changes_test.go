package e2e

// Probes for responses that must not be served after a purge, a write, a publish or a reload.

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

var changeFixedConfigSites = []fixedConfigSite{
	{"purges", onApplication, probePurges},
	{"shared-purges", onApplication, func(d dice, s *comboSite) {
		s.host.add(`cache: {key: {host: false}}`)
		probePurges(d, s)
	}},
	{"images", onApplication, probeImages},
	{"publishes", onPublished, probePublishes},
	{"new-checks", onApplication, probeAccessChecksAddedByReload},
	{"new-keys", onApplication, probeCacheKeysChangedByReload},
	{"new-site-checks", onPublished, probeRewriteTargetsProtectedByReload},
	{"moved-name", onApplication, probeMovedHostName},
	{"reused-name", onPublished, probeReusedHostName},
}

// probePurges stores a URL in many forms, and requests them all after each kind of purge.
func probePurges(_ dice, s *comboSite) {
	s.host.add(`cache: {key: {headers: [X-Tenant]}}, purge_from: [127.0.0.1]`)
	forms := []comboProbe{memberA.withProtocol("h1"), memberA.withProtocol("h2"), memberB.withProtocol("h3").with("X-Tenant", "b"), memberB.withProtocol("h1").with("X-Plan", "b"),
		memberA.withProtocol("h1").with("Accept-Encoding", "gzip"), memberA.withProtocol("h1").with("Connection", "X-Other")}
	play := func(scenario *comboScenario, forms []comboProbe, kinds ...string) {
		scenario.send(forms...)
		for _, kind := range kinds {
			scenario.purgeBy(kind)
			scenario.send(forms...)
		}
		url := scenario.url
		for i, kind := range kinds { // purge while a fetch is in flight
			scenario.url = fmt.Sprint(url, "?", i)
			scenario.sendWhileLeaderInFlight(forms[0], func() { scenario.purgeBy(kind) }, forms[:i%2]...)
			scenario.send(forms[0])
		}
	}
	s.serve(comboResource{path: "/news/today", header: []string{"Vary", "X-Plan"}, size: 3000, beforeProbes: func(scenario *comboScenario) {
		// One script covers all resources: concurrent purges for one would hide faults from another's
		// probes.
		play(scenario, forms, "URL purge", "prefix purge", "tag purge", "host purge", "soft purge")
		for _, r := range s.resources[1:] {
			switch scenario.resource, scenario.url = r, r.path; r.path {
			case "/plain":
				play(scenario, forms[:1], "URL purge", "tag purge", "write", "BAN of a tag", "PURGE of a pattern")
			case "/guessed": // a client's reload must get the new version without a purge
				scenario.send(forms[0])
				s.round.oracle.recordPurge(s, comboPurge{"reload", s.version.Add(1), func(v *comboVisit, _ *comboDocument) bool { return v.header.Get("Cache-Control") != "" }})
				scenario.send(forms[0].with("Cache-Control", "no-cache"))
			default:
				play(scenario, []comboProbe{memberA.with("Range", "bytes=0-299")}, "URL purge")
			}
		}
	}},
		comboResource{path: "/plain"},
		comboResource{path: "/guessed", header: bothValidatorHeaders},
		comboResource{path: "/video", header: []string{"Content-Type", "video/mp4"}, size: 1_100_000, mayAbort: true},
		comboResource{path: "/dated", header: []string{"Content-Type", "video/mp4", "Etag", "", "Last-Modified", pastHTTPDate}, size: 1_100_000, mayAbort: true})
}

// purgeBy calls purge and fails the test on an error. The kind "write" sends a POST instead, which
// immediately invalidates the URL on the node that receives it.
func (s *comboScenario) purgeBy(kind string) {
	if kind != "write" {
		if err := s.purge(s.dice, kind); err != nil {
			s.site.round.t.Error(err)
		}
		return
	}
	url, version := s.url, s.site.version.Add(1)
	s.send(memberB.withProtocol("h1").withMethod("POST", "a"))
	s.site.round.oracle.recordPurge(s.site, comboPurge{kind, version, func(v *comboVisit, _ *comboDocument) bool { return v.unsignedTarget == url }})
}

func probePublishes(d dice, s *comboSite) {
	s.recordFeature("previews")
	addPreviews(d, s)
	s.host.add(`cache: {key: {host: false}}`)
	s.normalisePath = pathNormalisers[0].read
	s.configurePath(false, "/api", "origin: "+s.addOrigin("api", s.startServer(d, s.serveResource)))
	s.serve(comboResource{path: "/page.html", size: 3000}, comboResource{path: "/other.js", size: 3000}, comboResource{path: "/app.js", size: 3000})
	files := s.resources
	s.serve(comboResource{path: "/api", reads: func(r *comboRequest) string { return r.host }, requireExactVariant: true, beforeProbes: func(scenario *comboScenario) {
		scenario.send(memberA, memberB.withHost("other."+s.name+".test")) // previews never share cache entries, with any origin
		for i := range 2 {
			for _, r := range files {
				scenario.resource, scenario.url = r, r.path
				scenario.send(memberA.withProtocol("h1"), memberA.withProtocol("h2").with("Accept-Encoding", "br"), memberB.withProtocol("h2").with("Accept-Encoding", "br"))
			}
			if i == 0 {
				scenario.purgeBy("publish")
			}
		}
	}})
}

// protectAfterReload adds a resource that the first reload restricts: that reload calls change, and
// from then on the resource requires needs.
func (s *comboSite) protectAfterReload(r comboResource, needs rights, change func()) {
	s.serve(r)
	added := s.resources[len(s.resources)-1]
	s.onReload(0, func() {
		added.requiredRights = needs
		change()
	})
}

// onReload adds a change of the settings to one of the reloads, which are counted from 0.
func (s *comboSite) onReload(number int, change func()) {
	for len(s.changesByReload) <= number {
		s.changesByReload = append(s.changesByReload, nil)
	}
	s.changesByReload[number] = append(s.changesByReload[number], change)
}

func probeAccessChecksAddedByReload(d dice, s *comboSite) {
	s.addLoginService(d, "")
	for i, check := range comboAccessChecks {
		path, byRule := fmt.Sprint("/later/", i), check.ruleOnly || d.withPercentChance(50)
		s.protectAfterReload(comboResource{path: path, beforeProbes: sendInOrder(guestC, memberA, guestC)}, check.requiredRights, func() { s.configurePath(byRule, path, s.accessCheckSettings(check.name)) })
	}
	// The reload replaces a password that edge has cached, and a signing secret, in their files.
	users := strings.NewReplacer(`: "`, ":", `"`, "")
	dir := siteDir(s.round.t, "users", users.Replace(userEntry("member", comboSecret)), "secret", comboSecret)
	s.configurePath(d.withPercentChance(50), "/users", fmt.Sprintf(`access: {users_file: %q}`, filepath.Join(dir, "users")))
	s.configurePath(d.withPercentChance(50), "/secret", fmt.Sprintf(`access: {signed: {secret_file: %q}}`, filepath.Join(dir, "secret")))
	s.protectAfterReload(comboResource{path: "/users", requiredRights: passwordRight, beforeProbes: sendInOrder(memberA)}, passwordRight|unobtainableRight, func() {
		writeFile(s.round.t, filepath.Join(dir, "users"), users.Replace(userEntry("member", "new")))
	})
	s.protectAfterReload(comboResource{path: "/secret", requiredRights: signatureRight, beforeProbes: sendInOrder(memberA)}, signatureRight|unobtainableRight, func() {
		writeFile(s.round.t, filepath.Join(dir, "secret"), "a-new-secret")
	})
	// Visitors' connections stay open across the reload that starts to require client certificates.
	s.protectAfterReload(comboResource{path: "/certificate", beforeProbes: sendInOrder(guestC.withHost("staff." + s.hostname()).withProtocol("h2"))}, certificateRight, func() {
		file, _ := clientCertificate(s.round.t)
		s.otherHosts[0].add(`client_ca: %q`, file)
	})
	s.otherHosts = []yamlBlock{yamlBlock{}.add(`names: [staff.%s], origin: %s`, s.hostname(), s.host["origin"])}
}

// probeCacheKeysChangedByReload covers reloads that change the cache key, or that make shared pages
// personal.
func probeCacheKeysChangedByReload(_ dice, s *comboSite) {
	s.host.add(`cache: {key: {query: {deny: [id]}}}`)
	var reloaded bool
	s.onReload(0, func() {
		reloaded, s.host["cache"] = true, map[string]any{}
		s.configurePath(false, "/bypass", `cache: {bypass: true}`)
		s.configurePath(false, "/header", `cache: {key: {headers: [Visitor]}}`)
	})
	for _, path := range []string{"/bypass", "/header"} {
		s.serve(comboResource{path: path, reads: readsHeader("Visitor"), beforeProbes: func(scenario *comboScenario) {
			if reloaded {
				scenario.send(memberB)
			}
			scenario.send(memberA)
		}})
	}
	// While page is not in the key, a purge misses the response that was stored with it. That response
	// must not be served when page returns to the key.
	s.onReload(1, func() { s.host.add(`cache: {key: {query: {deny: [page]}}}`) })
	s.onReload(2, func() { s.host["cache"] = map[string]any{} })
	plays := 0
	s.serve(comboResource{path: "/list", beforeProbes: func(scenario *comboScenario) {
		scenario.url = "/list?page=2&sort=name"
		if plays++; plays == 3 {
			scenario.purgeBy("URL purge")
		}
		scenario.send(memberA)
	}})
}

// probeRewriteTargetsProtectedByReload stores rewrites, and then protects their targets with one check
// in each reload.
func probeRewriteTargetsProtectedByReload(d dice, s *comboSite) {
	noError(s.round.t, os.WriteFile(filepath.Join(s.directory, "_redirects"), []byte("/mirror/* /:splat 200!"), 0o644))
	for i, check := range []comboAccessCheck{comboAccessChecks[0], oneOf(d, comboAccessChecks[1], comboAccessChecks[5], comboAccessChecks[6]), comboAccessChecks[4]} {
		path := fmt.Sprintf("/later/%d.txt", i)
		s.serve(comboResource{path: path, beforeProbes: sendInOrder(guestC, guestC.withPath("/mirror"+path).mayFail())})
		entry := yamlBlock{}.add(`response: {set: {X-Robots-Tag: none}}`)
		list := "routes"
		if entry["path"] = path; d.withPercentChance(50) {
			list = "rules"
			delete(entry.add(`when: {path: [%s]}`, path), "path")
		}
		s.host.merge(map[string]any{list: []any{entry}})
		s.onReload(i, func() {
			s.resources[i].requiredRights = check.requiredRights
			entry.add("%s", check.settings)
		})
	}
}

// probeMovedHostName moves a name from a public entry of hosts to one with a password.
func probeMovedHostName(_ dice, s *comboSite) {
	name := "docs." + s.hostname()
	s.host.add(`names: [%s]`, name)
	s.protectAfterReload(comboResource{path: "/plan", beforeProbes: sendInOrder(guestC.withHost(name), memberA.withHost(name), guestC.withHost(name))}, passwordRight, func() {
		s.host["names"] = []any{s.hostname()}
		s.otherHosts = []yamlBlock{yamlBlock{}.add(`names: [%s], origin: %s, %s`, name, s.host["origin"], s.accessCheckSettings("users"))}
	})
}

// probeReusedHostName removes a name from a private site, and later gives it to a new, public host.
func probeReusedHostName(_ dice, s *comboSite) {
	name := "docs." + s.hostname()
	s.hostRights = passwordRight
	s.host.add(`names: [%s], %s`, name, s.accessCheckSettings("users"))
	s.serve(comboResource{path: "/plan.txt", beforeProbes: sendInOrder(memberA, memberA.withHost(name).mayFail(), guestC.withHost(name).mayFail())})
	s.onReload(0, func() { s.host["names"] = []any{s.hostname()} })
	s.onReload(1, func() { s.otherHosts = []yamlBlock{yamlBlock{}.add(`names: [%s], origin: published`, name)} })
}
