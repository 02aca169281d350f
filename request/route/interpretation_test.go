package route

import (
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
)

func TestEscapedSlashIsRestricted(t *testing.T) {
	for name, host := range restrictedHosts("web", "/@acme/*", "/projects/acme/*", "/a/b") {
		expectOutcomes(t, name, newTable(t, host), map[string]string{
			"checked": "/@acme%2fui /@acme%2Fui/-/ui.tgz /projects/acme%2Fweb/issues /projects%2Facme%2Fweb /a%2Fb",
			"400":     `/@ACME%2fui /%40acme%2fui /@%61cme%2fui /%2F@acme/ui //@acme%2fui /@acme%5Cui /@acme;a%2fui /@acme%2f../ui`,
			"open":    "/@angular%2fcore /@acme%252fui /projects/other%2Fweb",
		})
	}
}

func TestEscapedSlashUsesStricterInterpretation(t *testing.T) {
	strip := func(prefix string, p Policy) Policy {
		p.Rewrite = &Rewrite{StripPrefix: prefix}
		return p
	}
	host := simpleHost("web", "*")
	host.Routes = []Path{
		{"/team/*", loginPolicy}, {"/team/open/*", publicPolicy}, {"/team/board/*", otherLoginPolicy}, path("/team/files/*", "files"),
		{"/npm/*", strip("/npm", Policy{})}, {"/npm/@acme/*", strip("/npm", loginPolicy)}, {"/app/*", strip("/app", loginPolicy)},
	}
	host.Rules = []Rule{
		{When: whenPath("/projects/*/keys"), Policy: loginPolicy}, {When: whenPath("/projects/open/*"), BodyBytes: 1},
		{When: whenPath("/team/shared/*"), Policy: publicPolicy},
	}
	table := newTable(t, host)
	expectOutcomes(t, "readings", table, map[string]string{
		"checked": "/team/open%2Fa /team/shared%2Fa /team/files%2Fa /npm/@acme%2fui /projects/a%2Fb/keys /projects%2Fa%2Fkeys",
		"400":     "/team/board%2Fa /app%2Fa /projects/open%2Fb/keys",
		"open":    "/team/open/a%2Fb /projects/open%2Fb",
	})
	for target, want := range map[string]struct {
		origin string
		bypass bool
	}{"/team/files%2Fa": {"files", true}, "/team/files/a%2Fb": {"files", false}, "/team/open%2Fa": {"web", true}, "/team/a": {"web", false}} {
		if r := apply(t, table, get(target)); r.Origin != want.origin || r.Bypass != want.bypass {
			t.Errorf("%s: origin %s, bypass %v", target, r.Origin, r.Bypass)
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
