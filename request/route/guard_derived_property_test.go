//go:build !race

package route

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
)

var (
	precompressed = []string{".gz"}
	// fileLayouts has directories, a published site, and servers with a try list.
	fileLayouts = []Layout{
		{Index: "index.html", Compressed: precompressed},
		{Index: "index.html", Compressed: precompressed, Try: []string{"{path}", "{path}.html", "/app.html"}},
		{Index: "index.html", Compressed: precompressed, Try: []string{"{path}.html", "{path}/"}},
		{Index: "index.html", Compressed: precompressed, Try: []string{"{path}", "/a{path}"}},
		{Index: "index.html", SecondIndex: "index.htm", Try: []string{"{path}", "{path}.html"}},
		{Server: true},
		{Server: true, Try: []string{"{path}", "{path}.html", "{path}/index.html"}},
		{Server: true, Try: []string{"/a{path}", "/a{path}/index.html"}},
	}
	siteFolders = []string{"", "/a", "/b", "/a/b", "/b/a", "/a/a"}
	siteEndings = []string{"", "/", ".html", ".html.gz", "/index", "/index.html", "/index.htm", "/index.html.gz"}
)

// sitePaths returns the paths that clients request.
func sitePaths() (paths []string) {
	for _, prefix := range []string{"", "/en"} {
		for _, folder := range siteFolders {
			for _, ending := range siteEndings {
				if path := prefix + folder + ending; strings.HasPrefix(path, "/") {
					paths = append(paths, path)
				}
			}
		}
	}
	return paths
}

func randomSitePattern(r *rand.Rand) string {
	folder := pickOne(r, siteFolders[1:]...)
	return pickOne(r, folder+"/*", folder+pickOne(r, siteEndings...), pickOne(r, "/", "/index.html"))
}

// randomSite returns a host with restrictions, exceptions to them, and rewrites.
func randomSite(r *rand.Rand) Host {
	restrictions := []Policy{
		loginPolicy, {Methods: []string{"POST"}},
		{Access: Access{Allow: []string{"192.0.2.1"}}}, {Access: Access{Deny: []string{"192.0.2.7"}}},
	}
	others := []Policy{publicPolicy, {Access: Access{Allow: []string{"192.0.2.7"}}}, {BodyBytes: 1}}
	policies := slices.Concat(others, restrictions)
	h := Host{Names: []string{"*"}, Policy: pickOne(r, Policy{}, Policy{}, pickOne(r, restrictions...))}
	h.Origin = "files"
	h.Rewrite = pickOne(r, nil, nil, nil, &Rewrite{AddPrefix: "/a"},
		&Rewrite{StripPrefix: "/b"}, &Rewrite{StripPrefix: "/b", AddPrefix: "/a"})
	for range r.IntN(4) {
		pattern := randomSitePattern(r)
		if !slices.ContainsFunc(h.Routes, func(p Path) bool { return p.Path == pattern }) {
			h.Routes = append(h.Routes, Path{pattern, pickOne(r, policies...)})
		}
	}
	for range r.IntN(3) {
		patterns := Conditions{Path: []string{pickOne(r, randomSitePattern(r), randomSitePattern(r), "*.html")}}
		h.Rules = append(h.Rules, pickOne(r,
			Rule{When: When{Conditions: patterns}, Policy: pickOne(r, policies...)},
			Rule{When: When{Conditions: patterns}, Respond: &Respond{Status: 403}},
			Rule{When: When{Not: patterns}, Policy: pickOne(r, restrictions...)}))
	}
	rewrite := pickOne(r, &Rewrite{StripPrefix: "/en"}, &Rewrite{StripPrefix: "/en", AddPrefix: "/a"},
		&Rewrite{To: "/{1}"}, &Rewrite{To: "/a/{1}.html"}, &Rewrite{To: "/b/{1}/"})
	rewriting := pickOne(r, Policy{Rewrite: rewrite},
		Policy{Origin: "app", Fallback: Fallback{Origin: "files", Rewrite: rewrite}})
	if r.IntN(2) == 0 {
		h.Routes = append(h.Routes, Path{"/en/*", rewriting})
	} else {
		h.Rules = append(h.Rules, Rule{When: whenPath("/en/*"), Policy: rewriting})
	}
	return h
}

// filesServed returns each file that the origin serves for a path if no earlier candidate exists. It leaves out
// the fixed entries of a try list, for which only some restrictions count.
func filesServed(l *Layout, r *Route, path string) (files []string) {
	path = r.TargetAt("files", path)
	exactOnly := r.ExactPathOnly && slices.Contains(l.Try, PathPlaceholder)
	for _, entry := range l.tryList() {
		before, after, derived := strings.Cut(entry, PathPlaceholder)
		if !derived || (exactOnly && entry != PathPlaceholder) {
			continue
		}
		file := before + TryStem(path, after) + after
		if strings.HasSuffix(file, "/") {
			if l.SecondIndex != "" && !exactOnly {
				files = append(files, file+l.SecondIndex)
			}
			file += l.Index
		}
		if strings.HasSuffix(file, "/.html") {
			continue // a hidden file, and no page
		}
		for _, suffix := range l.Compressed {
			file = strings.TrimSuffix(file, suffix) // a copy with the same content
		}
		files = append(files, file)
	}
	return files
}

// opensDeliberately reports whether the configuration gives the path open an access of its own,
// which the path restricted lacks.
func opensDeliberately(h *Host, open, restricted string) bool {
	namesOnlyOpen := func(patterns ...string) bool {
		c := compileConditions(&Conditions{Path: patterns}, nil)
		return c.hasPath(open, nil) && !c.hasPath(restricted, nil)
	}
	for _, route := range h.Routes {
		if route.Access.definesAllowedClients() && namesOnlyOpen(route.Path) {
			return true
		}
	}
	for _, rule := range h.Rules {
		ownAccess := rule.Access.definesAllowedClients() && namesOnlyOpen(rule.When.Path...)
		if ownAccess || namesOnlyOpen(rule.When.Not.Path...) {
			return true
		}
	}
	return false
}

// pathsByFile returns the open and the restricted paths that lead to each file.
func pathsByFile(table *Table, l *Layout) (open, restricted map[string][]string) {
	open = map[string][]string{}
	restricted = map[string][]string{}
	for _, path := range sitePaths() {
		got, route := outcome(table, get(path))
		if got == "400" {
			continue
		}
		// A restriction protects neither the target of its own route's rewrite, nor the original of a copy.
		protects := !strings.HasPrefix(path, "/en") && !strings.HasSuffix(path, ".gz")
		for _, file := range filesServed(l, route, path) {
			if got == "open" {
				open[file] = append(open[file], path)
			} else if protects {
				restricted[file] = append(restricted[file], path)
			}
		}
	}
	return open, restricted
}

// No try list, index file or rewrite serves a file for an open path if another path to that file is restricted,
// unless the configuration opens that file deliberately.
func TestNoOpenPathLeadsToARestrictedFile(t *testing.T) {
	compared := 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 3))
		host := randomSite(r)
		layout := pickOne(r, fileLayouts...)
		table := newTable(t, host)
		table.SetLayouts(map[string]*Layout{"files": &layout, "app": {Server: true}})
		open, restricted := pathsByFile(table, &layout)
		for file, paths := range restricted {
			compared++
			for _, path := range paths {
				deliberate := func(other string) bool { return opensDeliberately(&host, other, path) }
				if len(open[file]) > 0 && !slices.ContainsFunc(open[file], deliberate) {
					t.Fatalf("seed %d: %s is restricted, but %s serves its file %s; want a refusal",
						seed, path, open[file][0], file)
				}
			}
		}
	}
	if compared < 10_000 {
		t.Errorf("only %d restricted files were compared, want at least 10,000", compared)
	}
}

// singledOut reports whether a route or rule limits the clients of the path restricted, but not of the path open.
func singledOut(h *Host, restricted, open string) bool {
	limits := func(a Access, patterns ...string) bool {
		c := compileConditions(&Conditions{Path: patterns}, nil)
		hasLimit := a.addsCredentials() || a.Allow != nil || a.Deny != nil
		return hasLimit && c.hasPath(restricted, nil) && !c.hasPath(open, nil)
	}
	return slices.ContainsFunc(h.Routes, func(p Path) bool { return limits(p.Access, p.Path) }) ||
		slices.ContainsFunc(h.Rules, func(r Rule) bool { return limits(r.Access, r.When.Path...) })
}

// The last entry of a try list is served for no open path if a restriction singles that page out.
func TestNoOpenPathGetsARestrictedLastEntry(t *testing.T) {
	compared := 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 6))
		host := randomSite(r)
		for p := range host.Policies {
			p.Methods = nil // like respond, they only block direct requests
		}
		host.Rules = slices.DeleteFunc(host.Rules, func(r Rule) bool { return reflect.ValueOf(r.Policy).IsZero() })
		page := pickOne(r, siteFolders...) + "/index.html"
		layout := Layout{Index: "index.html", Try: []string{"{path}", "{path}.html", page}}
		table := newTable(t, host)
		table.SetLayouts(map[string]*Layout{"files": &layout, "app": {Server: true}})
		_, restricted := pathsByFile(table, &layout)
		for _, path := range sitePaths() {
			got, route := outcome(table, get(path))
			for _, other := range restricted[page] {
				if got != "open" || !singledOut(&host, other, path) || namesOpenPath(&host, path) {
					continue
				}
				compared++
				if !route.NoFixedTry {
					t.Fatalf("seed %d: %s is restricted, but %s may get its file %s; want it skipped",
						seed, other, path, page)
				}
			}
		}
	}
	if compared < 3000 {
		t.Errorf("only %d paths were compared, want at least 3,000", compared)
	}
}

// namesOpenPath reports whether a route or rule gives exactly this path an access of its own, or a rule excepts it.
func namesOpenPath(h *Host, path string) bool {
	for _, rule := range h.Rules {
		excepted := compileConditions(&Conditions{Path: rule.When.Not.Path}, nil)
		named := rule.Access.definesAllowedClients() && slices.Contains(rule.When.Path, path)
		if named || excepted.hasPath(path, nil) {
			return true
		}
	}
	return slices.ContainsFunc(h.Routes, func(p Path) bool { return p.Path == path && p.Access.definesAllowedClients() })
}
