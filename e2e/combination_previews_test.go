package e2e

// Previews in the combination test. The site is a preview that shares its hosts entry with two other
// sites, whose content must never reach its visitors.

import "net/http"

func addPreviews(d dice, s *comboSite) {
	s.host.add(`names: ["*.%s.test"], previews: true, cache: {key: {host: %t}}`, s.name, d.withPercentChance(25))
}

// publishOtherVersions publishes production and another preview, and puts their pages into the caches.
func (s *comboSite) publishOtherVersions() {
	if !s.hasFeature("previews") {
		return
	}
	t := s.round.t
	for _, host := range []string{s.name + ".test", "other." + s.name + ".test"} {
		s.round.nodes[0].publish(t, 0, siteDir(t, "index.html", host, "page.html", host), "--spa", "--host", host)
		if s.hostRights != 0 {
			continue // the login service expects only the test's visitors
		}
		for _, n := range s.round.nodes {
			for _, protocol := range []string{"h1", "h2"} {
				c := newClient(t, n.node, protocol)
				req := c.request(t, http.MethodGet, "/page.html", nil)
				req.Host = host
				req.Header.Set("Accept", "text/html")
				if got := c.do(t, req); got.body != host {
					t.Errorf("%s on %s: %d %.80q", host, n.name, got.StatusCode, got.body)
				}
			}
		}
	}
}
