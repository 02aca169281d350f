//go:build !race

package route

// These tests start no goroutine, so the race detector would only slow them down.

import (
	"math/rand/v2"
	"net/url"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"golang.org/x/text/unicode/norm"
)

func randomPath(r *rand.Rand) (path string) {
	for range 1 + r.IntN(3) {
		path += pickOne(r, "/a", "/a", "/@b", "/%C3%BC", "/c.php")
	}
	return path
}

// addRandomRoute adds a route with a pattern that the host does not have yet.
func addRandomRoute(r *rand.Rand, h *Host, p Policy) {
	for {
		pattern := pickOne(r, randomPath(r), randomPath(r)+"/*", "/a/*", "/a/a/*", "/*")
		if !slices.ContainsFunc(h.Routes, func(p Path) bool { return p.Path == pattern }) {
			h.Routes = append(h.Routes, Path{pattern, p})
			return
		}
	}
}

func randomRestrictedHost(r *rand.Rand) Host {
	policies := []Policy{
		loginPolicy, otherLoginPolicy, publicPolicy, {Methods: []string{"POST"}}, {Methods: []string{"GET"}},
		{Access: Access{Allow: []string{}}}, {Access: Access{Allow: []string{"192.0.2.7"}}}, {Access: Access{Deny: []string{"192.0.2.7"}}},
		{Access: Access{Deny: []string{"192.0.2.1"}}}, {Access: Access{Deny: []string{}}}, {BodyBytes: 1},
	}
	h := Host{Names: []string{"*"}, Policy: pickOne(r, Policy{}, pickOne(r, policies...))}
	h.Origin = "web"
	for range r.IntN(5) {
		addRandomRoute(r, &h, pickOne(r, policies...))
	}
	for range r.IntN(3) {
		wildcard := pickOne(r, "/*"+randomPath(r), "/c.php*", "/a/*.*", "/*.php*", "/**/@b", "@b")
		patterns := Conditions{Path: []string{pickOne(r, randomPath(r), randomPath(r)+"/*", wildcard, wildcard)}}
		h.Rules = append(h.Rules, Rule{When: pickOne(r, When{Conditions: patterns}, When{Not: patterns}), Policy: pickOne(r, policies...)})
	}
	return h
}

func randomSpelling(r *rand.Rand) (sent string) {
	for name := range strings.SplitSeq(randomPath(r)[1:], "/") {
		other := strings.NewReplacer("@", "%40", "%C3%BC", "u%CC%88").Replace(name)
		sent += "/" + pickOne(r, name, name, name, name, other, strings.ToUpper(name), name+";x", name+";x%2Fy", ";/"+name, "x%5Cy/../"+name)
	}
	return sent + pickOne(r, "", "", "/")
}

func TestAddedRouteOpensNoPath(t *testing.T) {
	refusals := 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 1))
		h := randomRestrictedHost(r)
		before := newTable(t, h)
		addRandomRoute(r, &h, Policy{BodyBytes: 1})
		after, added := newTable(t, h), len(h.Routes)-1
		for range 40 {
			request := get(pickOne(r, randomPath(r), randomSpelling(r)))
			if was, _ := outcome(before, request); was != "open" {
				refusals++
				is, _ := outcome(after, request)
				if is == "open" && !(isRefusedAsBelow(before, request) && isBelowExactPattern(&h, h.Routes[added].Path)) {
					t.Fatalf("seed %d: the route %s opens %s", seed, h.Routes[added].Path, request.Target)
				}
			}
		}
	}
	if refusals < 10_000 {
		t.Errorf("only %d refusals were compared", refusals)
	}
}

// isBelowExactPattern reports whether a route's pattern names paths below an exact pattern of h.
func isBelowExactPattern(h *Host, pattern string) bool {
	var patterns []string
	for _, route := range h.Routes {
		patterns = append(patterns, route.Path)
	}
	for _, rule := range h.Rules {
		patterns = slices.Concat(patterns, rule.When.Path, rule.When.Not.Path)
	}
	return slices.ContainsFunc(patterns, func(exact string) bool { return strings.HasPrefix(pattern, exact+"/") })
}

// No combination of common path transformations at an origin turns an open path into a restricted one.
func TestNoOriginReadsAnOpenPathAsRestricted(t *testing.T) {
	parameters, slashes := regexp.MustCompile(";[^/]*"), regexp.MustCompile("/+")
	transforms := []func(string) string{
		func(p string) string { return parameters.ReplaceAllString(p, "") },
		func(p string) string { p, _ = url.PathUnescape(p); return p },
		norm.NFC.String,
		strings.ToLower,
		func(p string) string { return slashes.ReplaceAllString(p, "/") },
		func(p string) string { return strings.TrimSuffix(p, "/") },
	}
	escape, compared := strings.NewReplacer("\u00fc", "%C3%BC", "%c3%bc", "%C3%BC"), 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 2))
		table := newTable(t, randomRestrictedHost(r))
		for range 40 {
			sent := randomSpelling(r)
			if got, _ := outcome(table, get(sent)); got != "open" {
				continue
			}
			read := sent
			for _, transform := range transforms {
				if r.IntN(4) > 0 {
					read = transform(read)
				}
			}
			compared++
			if got, _ := outcome(table, get(escape.Replace(read))); got == "checked" {
				t.Fatalf("seed %d: %s is open, but an origin reads it as the restricted %s", seed, sent, read)
			}
		}
	}
	if compared < 10_000 {
		t.Errorf("only %d paths were compared", compared)
	}
}

// namesPathBelow reports whether a route or rule names a script and further text, and matches path.
func namesPathBelow(h *Host, script, path string) bool {
	var patterns []string
	for _, route := range h.Routes {
		patterns = append(patterns, route.Path)
	}
	for _, rule := range h.Rules {
		patterns = slices.Concat(patterns, rule.When.Path, rule.When.Not.Path)
	}
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		folder, _, namesScript := strings.Cut(pattern, ".php/")
		whole := compileConditions(&Conditions{Path: []string{pattern}}, nil)
		ownScript := compileConditions(&Conditions{Path: []string{folder + ".php"}}, nil)
		return namesScript && whole.hasPath(path, nil) && ownScript.hasPath(script, nil)
	})
}

// PHP runs /c.php for /c.php/a. Only a pattern that names such a path can give it another access than the script's.
func TestNoOpenPathRunsARestrictedScript(t *testing.T) {
	compared := 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 5))
		host := randomRestrictedHost(r)
		table := newTable(t, host)
		for range 20 {
			script := pickOne(r, "", "/a", "/a/a", "/@b") + "/c.php"
			sent := script + randomPath(r)
			if got, _ := outcome(table, get(script)); got != "checked" || namesPathBelow(&host, script, sent) {
				continue
			}
			compared++
			if got, _ := outcome(table, get(sent)); got == "open" {
				t.Fatalf("seed %d: %s is open, but PHP runs the restricted %s; want a refusal", seed, sent, script)
			}
		}
	}
	if compared < 5000 {
		t.Errorf("only %d paths were compared, want at least 5,000", compared)
	}
}

// The second table shares the routes with another host, and drops each route as soon as it needs the next.
func TestSharedAndDroppedRoutesRestrictAlike(t *testing.T) {
	layouts := map[string]*Layout{"web": {Index: "index.html", Try: []string{"{path}", "{path}.php", "/a/c.php"}}}
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 6))
		h, neighbour := randomRestrictedHost(r), randomRestrictedHost(r)
		neighbour.Names = []string{"neighbour.test"}
		neighbour.Routes = h.Routes
		alone, crowded := newTable(t, h), newTable(t, neighbour, h)
		crowded.kept.limit = 1
		alone.SetLayouts(layouts)
		crowded.SetLayouts(layouts)
		for range 40 {
			target := pickOne(r, randomPath(r), randomSpelling(r))
			want, wanted := outcome(alone, get(target))
			got, route := outcome(crowded, get(target))
			if got != want || (route != nil && !(route.SameAs(wanted) && reflect.DeepEqual(route.Access, wanted.Access))) {
				t.Fatalf("seed %d: %s is %s, want %s with the same route", seed, target, got, want)
			}
		}
	}
}

// A request with escaped slashes is subject to the checks of both interpretations, and is cached only
// if they agree.
func TestEscapedSlashCannotBypassRestriction(t *testing.T) {
	served := 0
	for seed := range uint64(1500) {
		r := rand.New(rand.NewPCG(seed, 3))
		table := newTable(t, randomRestrictedHost(r))
		for range 20 {
			sent := ""
			for name := range strings.SplitSeq(randomPath(r)[1:], "/") {
				sent += pickOne(r, "/", "%2F") + name
			}
			sent = "/" + strings.TrimPrefix(strings.TrimPrefix(sent, "/"), "%2F")
			request := get(sent)
			_, got := outcome(table, request)
			if got == nil {
				continue
			}
			for _, slash := range []string{"/", url.PathEscape("|")} { // a separator, or a part of the name
				read := strings.ReplaceAll(sent, "%2F", slash)
				route := table.catchAll.find(read)
				want := interpretation{route, route.matchingRules(read, request)}.effectiveRoute()
				if !got.Bypass && (got.Pattern != want.Pattern || got.MatchedRules != want.MatchedRules) {
					t.Fatalf("seed %d: %s is cached, but %s has other settings", seed, sent, read)
				}
				has, needs := got.restrictions(0), want.restrictions(0)
				if has.refuses(request) {
					continue
				}
				if ask := needs.credentials.Ask; needs.refuses(request) || ask != nil && (got.Credentials.Ask == nil || got.Credentials.Ask.Origin != ask.Origin) {
					t.Fatalf("seed %d: %s escapes a restriction of %s", seed, sent, read)
				}
				if got.Bypass {
					served++
				}
			}
		}
	}
	if served < 1000 {
		t.Errorf("only %d paths with two readings were served", served)
	}
}
