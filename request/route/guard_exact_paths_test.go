package route

import (
	"errors"
	"net/netip"
	"strings"
	"testing"

	"edgecdn/request/pattern"
)

func TestPathsBelowAnExactRestrictionAreRefused(t *testing.T) {
	for name, host := range restrictedHosts("web", "/admin", "/a/Team") {
		below := "400"
		if strings.HasPrefix(name, "methods") {
			below = "open"
		}
		expectOutcomes(t, name, newTable(t, host), map[string]string{
			"checked": "/admin /admin?a=/b /a/Team",
			below: "/admin/users /admin/a/b/ /ADMIN/users /admin;x/users //admin//users /admin%2Fusers " +
				"/admin%5Cusers /%61dmin/users /a/team/x",
			"open": "/ /admin-help /administrator/a /a /a/b /b/admin/users",
		})
	}
}

func TestNamedPathsBelowAnExactRestriction(t *testing.T) {
	bypass := Policy{Cache: Cache{Bypass: new(true)}}
	forOffice, forGet := whenPath("/admin/*"), whenPath("/admin/*")
	forOffice.Clients = []string{"198.51.100.1"}
	forGet.Methods = []string{"GET"}
	for name, c := range map[string]struct {
		routes       []Path
		rules        []Rule
		open, closed string
	}{
		"the folder's route":    {routes: []Path{{Path: "/admin/*"}}, open: "/admin/users /admin/a/b"},
		"a public route":        {routes: []Path{{Path: "/admin/*", Policy: publicPolicy}}, open: "/admin/users"},
		"a public rule":         {rules: []Rule{{When: whenPath("/admin/*"), Policy: publicPolicy}}, open: "/admin/a"},
		"a route for the cache": {routes: []Path{{Path: "/admin/*", Policy: bypass}}, closed: "/admin/users"},
		"a rule for the cache":  {rules: []Rule{{When: whenPath("/admin/*"), Policy: bypass}}, closed: "/admin/users"},
		"a route for the cache inside an open route": {
			routes: []Path{{Path: "/admin/help/*"}, {Path: "/admin/help/a/*", Policy: bypass}},
			open:   "/admin/help/a/b", closed: "/admin/users",
		},
		"inner routes": {
			routes: []Path{{Path: "/admin/help"}, {Path: "/admin/assets/*"}},
			open:   "/admin/help /admin/assets/a", closed: "/admin/users /admin/help/a /admin/assets2",
		},
		"one of a rule's patterns": {
			rules: []Rule{{When: whenPath("/assets/*", "/admin/help/*"), Policy: publicPolicy}},
			open:  "/admin/help/a", closed: "/admin/users",
		},
		"extensions": {
			rules:  []Rule{{When: whenPath("*.json", "/**.xml"), Policy: bypass}},
			closed: "/admin/users.json /admin/users.xml",
		},
		"all paths":           {routes: []Path{{Path: "/*"}}, closed: "/admin/users"},
		"a name anywhere":     {rules: []Rule{{When: whenPath("admin"), Policy: bypass}}, closed: "/admin/users"},
		"another client":      {rules: []Rule{{When: forOffice, Policy: publicPolicy}}, closed: "/admin/users"},
		"a conditional limit": {rules: []Rule{{When: forGet, Policy: bypass}}, closed: "/admin/users"},
		"a conditional grant": {rules: []Rule{{When: forGet, Policy: publicPolicy}}, open: "/admin/users"},
	} {
		byRoute, byRule := simpleHost("web", "*"), simpleHost("web", "*")
		byRoute.Routes, byRoute.Rules = append([]Path{{Path: "/admin", Policy: loginPolicy}}, c.routes...), c.rules
		byRule.Routes = c.routes
		byRule.Rules = append([]Rule{{When: whenPath("/admin"), Policy: loginPolicy}}, c.rules...)
		want := map[string]string{"open": c.open, "400": c.closed}
		expectOutcomes(t, name+", by a route", newTable(t, byRoute), want)
		expectOutcomes(t, name+", by a rule", newTable(t, byRule), want)
	}
}

// edge check recommends a public route for the paths below.
func TestPublicRouteBelowKeepsTheExactRestriction(t *testing.T) {
	below := Path{Path: "/admin/*", Policy: publicPolicy}
	byRoute, byRule := simpleHost("web", "*"), simpleHost("web", "*")
	byRoute.Routes = []Path{{Path: "/admin", Policy: loginPolicy}, below}
	byRule.Routes = []Path{below}
	byRule.Rules = []Rule{{When: whenPath("/admin"), Policy: loginPolicy}}
	want := map[string]string{"checked": "/admin", "400": "/admin/", "open": "/admin/users"}
	expectOutcomes(t, "by a route", newTable(t, byRoute), want)
	expectOutcomes(t, "by a rule", newTable(t, byRule), want)
}

func TestOtherRulesForExactPaths(t *testing.T) {
	except := func(w When, patterns ...string) When {
		w.Not.Path = patterns
		return w
	}
	form := Policy{Methods: []string{"POST"}, Access: Access{Deny: []string{"198.51.100.1"}}}
	for name, c := range map[string]struct {
		host         Access
		rule         Rule
		open, closed string
	}{
		"wildcards": {
			rule: Rule{When: whenPath("/users/*/keys", "/node/#", "/**/private"), Policy: loginPolicy},
			open: "/users/a/b /node/a/edit /private2/a", closed: "/users/a/keys/1 /node/1/edit /a/b/private/c",
		},
		"the most wildcards": {
			rule:   Rule{When: whenPath(strings.Repeat("/*", pattern.WildcardsMax) + "/a"), Policy: loginPolicy},
			closed: strings.Repeat("/b", pattern.WildcardsMax) + "/a/c",
		},
		"the most wildcards before a script": {
			rule:   Rule{When: whenPath(strings.Repeat("/*", pattern.WildcardsMax) + "/a.php"), Respond: &Respond{Status: 404}},
			closed: strings.Repeat("/b", pattern.WildcardsMax) + "/a.php/c",
		},
		"an exclusion": {
			rule: Rule{When: except(whenPath("/admin"), "/admin/help"), Policy: loginPolicy},
			open: "/admin/help", closed: "/admin/users",
		},
		"public everywhere else": {
			host: loginPolicy.Access, rule: Rule{When: except(When{}, "/admin"), Policy: publicPolicy},
			open: "/ /admin-help", closed: "/admin/users /Admin/users",
		},
		"both spellings of a page": {rule: Rule{When: whenPath("/a", "/a/"), Policy: loginPolicy}, closed: "/a/b"},
		"a page that is gone":      {rule: Rule{When: whenPath("/a"), Respond: &Respond{Status: 410}}, open: "/a/b"},
		"a form with a deny list":  {rule: Rule{When: whenPath("/a"), Policy: form}, open: "/a/b"},
	} {
		host := simpleHost("web", "*")
		host.Access, host.Rules = c.host, []Rule{c.rule}
		expectOutcomes(t, name, newTable(t, host), map[string]string{"open": c.open, "400": c.closed})
	}
}

func TestAllowedClientGetsThePathsBelow(t *testing.T) {
	const office = "198.51.100.1"
	host := simpleHost("web", "*")
	host.Routes = []Path{{Path: "/admin", Access: Access{Allow: []string{office}}}}
	table, request := newTable(t, host), get("/admin/users")
	if !isRefusedAsBelow(table, request) {
		t.Error("another client is not told that the path is below a restriction")
	}
	request.Client = netip.MustParseAddr(office)
	if got, _ := outcome(table, request); got != "open" {
		t.Errorf("for the office the path is %s, want open", got)
	}
}

func TestRewriteIntoAClosedFolderIsRefused(t *testing.T) {
	host := simpleHost("web", "*")
	host.Routes = []Path{
		{Path: "/admin", Policy: loginPolicy},
		{Path: "/en/*", Rewrite: &Rewrite{StripPrefix: "/en"}},
	}
	expectOutcomes(t, "rewrite", newTable(t, host), map[string]string{"400": "/en/admin/users", "open": "/en/a"})
}

func isRefusedAsBelow(table *Table, request *Request) bool {
	r, err := table.Match(request.Host, request.Target)
	if err == nil {
		_, err = r.Apply(request)
	}
	return errors.Is(err, errBelowRestriction)
}
