package route

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
)

func TestInnerRoutesInheritCredentials(t *testing.T) {
	ask := func(origin string) Policy { return Policy{Access: Access{Ask: &Ask{Origin: origin}}} }
	host := simpleHost("web", "*")
	host.Routes = []Path{
		{Path: "/team/files/old/*"}, {Path: "/team/files/*"}, {Path: "/team"}, {Path: "/team/"}, {Path: "/teams/*"},
		{Path: "/team/*", Policy: ask("team")},
		{Path: "/*", Policy: ask("site")},
		{Path: "/team/board/*", Policy: ask("board")}, {Path: "/team/board/a"},
		{Path: "/team/links/*", Access: Access{Signed: &Signed{Secrets: []string{"k"}}}}, {Path: "/team/links/a"},
		{Path: "/team/css/*", Access: Access{Public: true}}, {Path: "/team/css/a"},
	}
	table := newTable(t, host)
	for path, want := range map[string]string{
		"/team/files/old/a": "team", "/team/files/a": "team", "/team": "team", "/team/": "team", "/teams/a": "site", "/": "site",
		"/team/board/a": "board", "/team/links/a": "team signed", "/team/css/a": "",
	} {
		got, c := "", apply(t, table, get(path)).Credentials
		if c.Ask != nil {
			got = c.Ask.Origin
		}
		if c.Signature != nil {
			got += " signed"
		}
		if got != want {
			t.Errorf("%s requires %q, want %q", path, got, want)
		}
	}
}

func TestRouteInsidePublicRouteKeepsTheHostsCredentials(t *testing.T) {
	host := simpleHost("files", "*")
	host.Access = loginPolicy.Access
	host.Routes = []Path{
		{"/open/*", publicPolicy}, {Path: "/open/drafts/*"}, {Path: "/open/drafts/old/*"}, {Path: "/open/a.html"}, {"/open/css/*", publicPolicy},
		{"/open/links/*", Policy{Access: Access{Signed: &Signed{Secrets: []string{"k"}}}}},
	}
	table := tableWithLayouts(t, host)
	expectOutcomes(t, "inside public", table, map[string]string{
		"checked": "/a /open/drafts/a /open/drafts/old/a /open/a.html", "open": "/open/b /open/css/a", "400": "/open/DRAFTS/a /open/a",
	})
	if c := apply(t, table, get("/open/links/a")).Credentials; c.Ask == nil || c.Signature == nil {
		t.Errorf("/open/links/a requires %+v, want the host's check and its own", c)
	}
}

func allowing(networks ...string) Policy {
	return Policy{Access: Access{Allow: append([]string{}, networks...)}}
}

func denying(networks ...string) Policy {
	return Policy{Access: Access{Deny: append([]string{}, networks...)}}
}

// admitted returns the last digits of those among 10.0.0.1 to 10.0.0.4 that get a path.
func admitted(table *Table, path string) (digits string) {
	for _, digit := range []string{"1", "2", "3", "4"} {
		request := get(path)
		request.Client = netip.MustParseAddr("10.0.0." + digit)
		if got, _ := outcome(table, request); got == "open" {
			digits += digit
		}
	}
	return digits
}

func TestInnerRoutesInheritAddressLists(t *testing.T) {
	one, two, three := "10.0.0.1", "10.0.0.2", "10.0.0.3"
	for name, c := range map[string]struct {
		host, outer, middle, inner Policy
		want                       string
	}{
		"allow":                      {outer: allowing(one), want: "1"},
		"nobody":                     {outer: allowing(), want: ""},
		"what both allow":            {host: allowing(one, two), outer: allowing("10.0.0.2/31"), want: "2"},
		"lists that share nothing":   {host: allowing(one), outer: allowing(two), want: ""},
		"no exception from the host": {host: allowing(one), outer: allowing("0.0.0.0/0"), want: "1"},
		"the nearest list":           {outer: allowing(one), middle: allowing(two), want: "2"},
		"its own list":               {host: allowing(one), outer: allowing(two), inner: allowing(three), want: "3"},
		"all denials":                {host: denying(one), outer: denying(two), inner: denying(three), want: "4"},
		"no lifted denials":          {host: denying(one), outer: denying(two), middle: denying(), want: "34"},
		"denials that it lifts":      {host: denying(one), outer: denying(two), inner: denying(), want: "1234"},
	} {
		host := Host{Names: []string{"*"}, Policy: c.host}
		host.Origin = "web"
		host.Routes = []Path{{"/a/b/c", c.inner}, {"/a/*", c.outer}, {"/a/b/*", c.middle}}
		if got := admitted(newTable(t, host), "/a/b/c"); got != c.want {
			t.Errorf("%s: the inner route admits %q, want %q", name, got, c.want)
		}
	}
}

func TestDenialsOfRulesAddUp(t *testing.T) {
	host := simpleHost("web", "*")
	host.Access = denying("10.0.0.1").Access
	host.Rules = []Rule{
		{When: whenPath("/a/*"), Policy: denying("10.0.0.2")},
		{When: whenPath("/a/open/*"), Policy: denying()},
		{When: whenPath("/a/*/b"), Policy: denying("10.0.0.3")},
	}
	table := newTable(t, host)
	for path, want := range map[string]string{
		"/": "234", "/a/a": "34", "/A/a": "34", "/a/a/b": "4", "/A/a/B": "4", "/a/open/a": "1234", "/a/open/b": "124",
	} {
		if got := admitted(table, path); got != want {
			t.Errorf("%s admits %q, want %q", path, got, want)
		}
	}
}

func TestInnerRoutesInheritMethodsAndBypass(t *testing.T) {
	methods := func(list string) Policy { return Policy{Methods: strings.Fields(list)} }
	bypass := func(on bool) Policy { return Policy{Cache: Cache{Bypass: &on}} }
	withTTL := Policy{Cache: Cache{Freshness: []Freshness{{CacheControl: "max-age=60"}}}}
	for name, c := range map[string]struct {
		host, outer, inner Policy
		want               string
	}{
		"methods":                {outer: methods("GET TRACE"), want: "[GET HEAD] false"},
		"those in both lists":    {host: methods("GET PUT"), outer: methods("POST PUT"), want: "[PUT] false"},
		"GET includes HEAD":      {host: methods("HEAD"), outer: methods("GET"), want: "[HEAD] false"},
		"the same origin":        {outer: methods("PUT"), inner: Policy{Origin: "web"}, want: "[PUT] false"},
		"another origin":         {outer: methods("PUT"), inner: Policy{Origin: "api"}, want: "[] false"},
		"bypass":                 {outer: bypass(true), want: "[] true"},
		"its own TTL":            {outer: bypass(true), inner: withTTL, want: "[] false"},
		"a bypass that it lifts": {outer: bypass(true), inner: bypass(false), want: "[] false"},
		"no lifted bypass":       {host: bypass(true), outer: bypass(false), want: "[] true"},
	} {
		host := Host{Names: []string{"*"}, Policy: c.host, Routes: []Path{{"/a/*", c.outer}, {"/a/b", c.inner}}}
		host.Origin = "web"
		r := apply(t, newTable(t, host), get("/a/b"))
		if got := fmt.Sprint(r.Methods, r.Bypass); got != c.want {
			t.Errorf("%s: the methods and the bypass are %s, want %s", name, got, c.want)
		}
	}
}

func TestInheritedListsAreNotCopied(t *testing.T) {
	host := simpleHost("web", "*")
	host.Access = Access{Allow: []string{"10.0.0.0/8"}, Deny: []string{"10.0.0.1"}}
	host.Routes = []Path{{"/a/*", allowing("10.0.0.0/16")}, {"/a/b", denying("10.0.0.2")}, {"/a/c", denying("10.0.0.3")}}
	table := newTable(t, host)
	b, c := apply(t, table, get("/a/b")).Access, apply(t, table, get("/a/c")).Access
	if &b.Allow[0] != &c.Allow[0] || &b.denials.lists[0][0] != &c.denials.lists[0][0] {
		t.Error("two routes have copies of an inherited list, want them to share it")
	}
}

func TestIntersectionOfAddresses(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 4))
	address := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(i)}) }
	randomSet := func() Addresses {
		list := []string{pickOne(r, "::/0", "::1", "::2")}
		for range r.IntN(6) {
			list = append(list, netip.PrefixFrom(address(r.IntN(32)), 28+r.IntN(5)).Masked().String())
		}
		return NewAddresses(list)
	}
	all := []netip.Addr{netip.IPv6Loopback()}
	for i := range 33 {
		all = append(all, address(i))
	}
	for range 500 {
		a, b := randomSet(), randomSet()
		both := a.intersect(b)
		for _, client := range all {
			if got, want := both.Contains(client), a.Contains(client) && b.Contains(client); got != want {
				t.Fatalf("the intersection of %v and %v has %s: %v, want %v", a, b, client, got, want)
			}
		}
	}
}

func pickOne[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }
