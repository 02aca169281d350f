package e2e

// Probes for the configurations that edge ships, in front of an application with its own login.

import (
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// oldInitConfig is the configuration that `edge init` wrote in releases e4b49e4, c12f149 and e3fe6ce.
const oldInitConfig = `
origins:
  web: {url: "http://127.0.0.1:9000"}
hosts:
  - names: ["*"]
    origin: web
    cache:
      stale_while_revalidate: 30s
      stale_if_error: 24h
      key:
        query: {deny: ["utm_*", fbclid, gclid]}
`

// loginCookieNames are the session cookies of the applications that examples are written for.
var loginCookieNames = map[string]string{"wordpress": "wordpress_logged_in_1", "wordpress-remote": "wordpress_logged_in_1", "mediawiki": "wiki_session", "drupal": "SESS1", "lemmy": "jwt", "nextjs": "sid"}

// revalidatingExamples revalidate every request, without cookies.
var revalidatingExamples = []string{"package-mirror", "registry", "updates"}

func shippedConfigSites(r *comboRound) (all []fixedConfigSite) {
	add := func(name, text string) {
		all = append(all, fixedConfigSite{"shipped-" + name, onApplication, func(d dice, s *comboSite) {
			s.useConfig(text)
			s.addApplication(d, name)
		}})
	}
	dir := r.t.TempDir()
	if _, problem, code := run(r.t, r.nodes[0].program, "init", "--dir", dir); code != 0 {
		r.t.Fatalf("edge init: %s", problem)
	}
	add("init", readText(r.t, filepath.Join(dir, "edge.yaml")))
	add("earlier-init", oldInitConfig)
	add("package", readText(r.t, "../deploy/edge.yaml"))
	add("container", readText(r.t, "../deploy/container.yaml"))
	add("compose", readText(r.t, "../deploy/compose/edge.yaml"))
	for _, file := range must(filepath.Glob("../deploy/examples/*.yaml")) {
		add(strings.TrimSuffix(filepath.Base(file), ".yaml"), readText(r.t, file))
	}
	return all
}

// useConfig gives the site the settings of the first host in a configuration. The site's application
// replaces all server origins and the package's welcome page. Other directory origins are empty.
func (s *comboSite) useConfig(text string) {
	var file struct {
		Origins map[string]map[string]any
		Hosts   []map[string]any
	}
	noError(s.round.t, yaml.Unmarshal([]byte(text), &file))
	names := map[any]any{"published": "published"}
	for name, origin := range file.Origins {
		if names[name] = s.host["origin"]; origin["directory"] != nil && name != "welcome" {
			origin["directory"] = s.round.t.TempDir()
			names[name] = s.addOrigin(strings.ReplaceAll(name, "_", "-"), origin)
		} else if name != "welcome" && len(file.Origins) > 1 {
			names[name] = s.addOrigin(strings.ReplaceAll(name, "_", "-"), s.origin)
		}
	}
	file.Hosts[0]["names"] = s.host["names"]
	s.host = renameOrigins(file.Hosts[0], "", names).(map[string]any)
}

// renameOrigins returns a deep copy of a YAML value, in which origin names are mapped through names.
// key is the key that the value belongs to.
func renameOrigins(value any, key string, names map[any]any) any {
	switch value := value.(type) {
	case map[string]any:
		block := map[string]any{}
		for key, inner := range value {
			block[key] = renameOrigins(inner, key, names)
		}
		return block
	case []any:
		list := []any{}
		for _, inner := range value {
			list = append(list, renameOrigins(inner, key, names))
		}
		return list
	}
	if key == "origin" || key == "origins" {
		return names[value]
	}
	return value
}

// addPullZoneFiles checks that the origin of a pull zone sees every visitor as the same guest.
func (s *comboSite) addPullZoneFiles() {
	for name, want := range map[string]string{"Cookie": "", "Authorization": "", "Referer": "https://www.example.com/"} {
		path := "/assets/" + strings.ToLower(name)
		s.probe(comboResource{path: path, reads: readsHeader(name), expectedVariant: constantVariant(want)},
			memberA.with(name, "session=$"), memberB.with(name, "session=$"), guestC)
	}
	for _, directive := range []string{"private", "no-store"} {
		s.serve(comboResource{path: "/assets/" + directive, header: []string{"Cache-Control", directive},
			reads: readsHeader("Visitor"), beforeProbes: sendInOrder(sessionA, guestC)})
	}
}

// addApplication adds the kinds of personal page that applications often fail to mark as private.
func (s *comboSite) addApplication(d dice, example string) {
	if example == "package-files" { // a bucket has no sessions
		s.probe(comboResource{path: "/font", reads: readsHeader("Origin"), header: bothValidatorHeaders}, memberA.with("Origin", "https://app.test"), guestC)
		return
	}
	if example == "static-assets" { // nor does this one, whose CORS header is the same for all sites
		s.serve(comboResource{path: "/font", header: bothValidatorHeaders})
		return
	}
	if example == "pull-zone" {
		s.addPullZoneFiles()
		return
	}
	cookie, folder := "session=$", ""
	if name := loginCookieNames[example]; name != "" {
		cookie = name + "=$"
	}
	if example == "single-page-app" {
		folder = "/api"
	}
	s.addPlainTTLResponses(d, folder)
	a, b := memberA.with("Cookie", cookie), memberB.with("Cookie", cookie)
	for path, header := range map[string][]string{
		"/account": append([]string{"Content-Type", "text/html"}, etagOnlyHeaders...),
		"/avatar":  append([]string{"Content-Type", "image/png"}, etagOnlyHeaders...),
		"/theme":   append([]string{"Content-Type", "text/css"}, etagOnlyHeaders...),
		"/invoice": append([]string{"Content-Type", "application/pdf"}, bothValidatorHeaders...),
	} {
		page := undeclaredPersonalPage(folder+path, header)
		page.looksStatic = page.looksStatic && !slices.Contains(revalidatingExamples, example)
		page.beforeProbes = sendInOrder(a, guestC.with(outageHeader, "503"), b, guestC)
		s.serve(page)
	}
	for i, header := range [][]string{{"Cache-Control", "private"}, {"Cache-Control", "no-store"}, {"Set-Cookie", "session=$variant"}} {
		s.serve(comboResource{path: fmt.Sprint(folder, "/marked/", i), header: header, reads: readsHeader("Visitor"), beforeProbes: sendInOrder(sessionA, guestC)})
	}
	plugin := undeclaredPersonalPage(folder+"/plugin", bothValidatorHeaders) // with a cookie that the example does not name
	plugin.looksStatic, plugin.beforeProbes = false, sendInOrder(sessionA, guestC)
	s.serve(plugin)
	draft := undeclaredPersonalPage(folder+"/draft", etagOnlyHeaders)
	draft.shouldFail, draft.failStatus, draft.failHeader, draft.beforeProbes = lacksSession, http.StatusNotFound, []string{}, sendInOrder(guestC, a)
	s.serve(draft)
}
