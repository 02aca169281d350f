package config

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"
)

// warningsOfRoutes returns the warnings of a configuration with the given routes.
func warningsOfRoutes(t *testing.T, routes string) []Problem {
	t.Helper()
	const text = "server: {http: [':80']}\norigins: {web: {url: 'http://192.0.2.1'}}\n" +
		"hosts: [{names: [a.test], origin: web, routes: [%s]}]\n"
	c, err := Parse("edge.yaml", fmt.Appendf(nil, text, routes), environment(""))
	if err != nil {
		t.Fatal(err)
	}
	return c.Warnings()
}

func TestOmittedWarningsAreCounted(t *testing.T) {
	for routeCount, want := range map[int]string{
		problemsMax:     "matches only this exact path",
		problemsMax + 7: "edge.yaml: and 7 more",
	} {
		var routes strings.Builder
		for i := range routeCount {
			fmt.Fprintf(&routes, "{path: /%d/},", i)
		}
		got := warningsOfRoutes(t, routes.String())
		wantCount := min(routeCount, problemsMax+1)
		if len(got) != wantCount || !strings.Contains(got[wantCount-1].String(), want) {
			t.Errorf("%d routes: got %v, want %d warnings that end with %q", routeCount, got, wantCount, want)
		}
	}
}

func TestLongWarningIsTruncated(t *testing.T) {
	file := "/a" + strings.Repeat("/ää", warningBytesMax/2) // the limit falls within a character
	got := warningsOfRoutes(t, "{path: /a, fallback: {page: "+file+"}}")
	if len(got) != 1 {
		t.Fatalf("got %v, want one warning", got)
	}
	text, truncated := strings.CutSuffix(got[0].Text, "...")
	if !truncated || len(text) > warningBytesMax || !utf8.ValidString(text) {
		t.Errorf("got %q, want at most %d bytes of UTF-8 and three dots", got[0].Text, warningBytesMax)
	}
}
