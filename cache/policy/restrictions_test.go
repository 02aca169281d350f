package policy

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"edgecdn/internal/testseed"
	"edgecdn/request/message"
)

var defaultTargets = []string{message.SurrogateControl, "cdn-cache-control"}

// misspell returns header lines with one item and some of the others, in random order, case and punctuation.
func misspell(rng *rand.Rand, name, item string, others ...string) (fields []message.Field) {
	oneOf := func(all ...string) string { return all[rng.IntN(len(all))] }
	items := []string{item}
	for range rng.IntN(4) {
		items = slices.Insert(items, rng.IntN(len(items)+1), oneOf(others...))
	}
	text := ""
	for i, item := range items {
		item = oneOf(item, item, strings.ToUpper(item), strings.ToUpper(item[:1])+item[1:])
		text += oneOf(item, item, item, item, `"`+item+`"`, "'"+item+"'", `"`+item, item+`"`, "“"+item+"”", "["+item+"]")
		if i < len(items)-1 || rng.IntN(4) == 0 {
			text += oneOf(",", ", ", ";", "; ", " ; ", " ", "\t", ",,", ": ", ". ", "|", "/", " & ", "\n", "\n")
		}
	}
	for line := range strings.SplitSeq(text, "\n") {
		fields = append(fields, message.Field{name, line})
	}
	return fields
}

func TestNoPunctuationHidesARestriction(t *testing.T) {
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	for _, restriction := range []struct {
		text    string
		applies func(directives) bool
	}{
		{"private", func(c directives) bool { return c.private }},
		{"private=true", func(c directives) bool { return c.private }},
		{"no-store", func(c directives) bool { return c.noStore }},
		{"no-store=1", func(c directives) bool { return c.noStore }},
		{"no store", func(c directives) bool { return c.noStore }},
		{"no_store", func(c directives) bool { return c.noStore }},
		{"nocache", func(c directives) bool { return c.noCache }},
		{"-private", func(c directives) bool { return c.private }},
		{"no-cache", func(c directives) bool { return c.noCache }},
		{"no-transform", func(c directives) bool { return c.noTransform }},
		{"must-revalidate", func(c directives) bool { return c.mustRevalidate || c.proxyRevalidate }},
		{"proxy-revalidate", func(c directives) bool { return c.proxyRevalidate }},
		{"s-maxage=0", func(c directives) bool { return c.statedTTL() == 0 }},
		{"s_maxage=0", func(c directives) bool { return c.statedTTL() == 0 }},
		{"s-max-age=0", func(c directives) bool { return c.statedTTL() == 0 }},
		{"must_revalidate", func(c directives) bool { return c.mustRevalidate || c.proxyRevalidate }},
		{"no-cache-no-store", func(c directives) bool { return c.noCache }},
		{"s-maxage: 0", func(c directives) bool { return c.statedTTL() == 0 }},
	} {
		for _, name := range append([]string{"cache-control"}, defaultTargets...) {
			for range 500 {
				fields := misspell(rng, name, restriction.text, "public", "max-age=60", `max-age="60"`, `note="a, b"`, "x=y")
				fields = append(fields, message.Field{"cache-control", "max-age=600"})
				if got, _ := effectiveDirectives(fields, defaultTargets); !restriction.applies(got) {
					t.Fatalf("%q gives %+v, want %s", fields, got, restriction.text)
				}
			}
		}
	}
}

func TestNoPunctuationHidesANameInVary(t *testing.T) {
	rng := rand.New(rand.NewPCG(testseed.For(t), 0))
	for _, name := range []string{"cookie", "x-user_2", "*"} {
		for range 1000 {
			fields := misspell(rng, "vary", name, "accept-encoding", "origin")
			names, ok := VaryNames(fields)
			if !ok {
				names = []string{"*"}
			}
			if !slices.Contains(names, name) {
				t.Fatalf("%q gives %q, want %s among them", fields, names, name)
			}
		}
	}
	if names, _ := VaryNames([]message.Field{{"vary", "X.Tenant"}}); !slices.Contains(names, "x.tenant") {
		t.Errorf("got %q, want the valid name x.tenant among them", names)
	}
}

func TestTTLOfOddHeaders(t *testing.T) {
	const restricted = -1
	for _, tt := range []struct {
		control, targeted string
		want              time.Duration
	}{
		{"max-age=600; public", "", 600},
		{"public; max-age=600;", "", 600},
		{"max-age=0, s-maxage=600", "", 600},
		{"max-age=600, max-age=0", "", 600},
		{`note="a; private no-store", max-age=600`, "", 600},
		{"max-age=600, x-private, private_key=1", "", 600},
		{`a="1, private, b="2", max-age=600`, "", restricted},
		{`max-age="600, private"`, "", restricted},
		{"private", "max-age=600", 600},
		{"private", "Max-Age=600", restricted},
		{"max-age=5", "Max-Age=600", 5},
		{"s-maxage=600", "Max-Age=0", 0},
		{"max-age=600", "public; max-age=0", 0},
		{"max-age=600, must-understand", "No-Store", restricted},
	} {
		fields := []message.Field{{"cache-control", tt.control}, {"cdn-cache-control", tt.targeted}}
		c, _ := effectiveDirectives(fields, defaultTargets)
		got := c.statedTTL() / time.Second
		if c.private || (c.noStore && !c.mustUnderstand) {
			got = restricted
		}
		if got != tt.want {
			t.Errorf("%q: a TTL of %d s, want %d", fields, got, tt.want)
		}
	}
}

func TestInvalidTargetedHeaderAllowsNoAuthorization(t *testing.T) {
	fields := []message.Field{{"cdn-cache-control", "Public, Must-Revalidate, S-Maxage=0"}}
	c, _ := effectiveDirectives(fields, defaultTargets)
	if c.public || c.mustRevalidate || c.sMaxAge != directiveAbsent {
		t.Errorf("got %+v, want no directive that allows sharing despite Authorization", c)
	}
}
