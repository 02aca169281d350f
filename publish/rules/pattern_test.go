//go:build !race

package rules

// These tests start no goroutine, so the race detector would only slow them down.

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// asRegexp translates a pattern to the regular expression that defines its meaning.
func asRegexp(text string) *regexp.Regexp {
	text = strings.TrimSuffix(text, "/")
	expression := strings.NewReplacer("*", "(.*)", "/:x", "/([^/]+)", ".", `\.`).Replace(text)
	if folder, ok := strings.CutSuffix(expression, "/(.*)"); ok {
		expression = folder + "(?:/(.*))?"
	}
	return regexp.MustCompile("^" + expression + "/?$")
}

func TestPatternsMatchLikeRegexps(t *testing.T) {
	r, matches := rand.New(rand.NewPCG(1, 1)), 0
	random := func(n int, from ...string) (text string) {
		for range r.IntN(n) {
			text += from[r.IntN(len(from))]
		}
		return text
	}
	for range 4000 {
		text := []string{"/", "*", "/:x", "/*"}[r.IntN(4)] + random(6, "/", "/a", ".a", "-", "*", "/*", "/:x")
		s, err := parseSource(text)
		if err != nil {
			t.Fatal(text, err)
		} else if s.pattern == nil {
			continue
		}
		expression := asRegexp(text)
		for range 50 {
			var got captures
			path := "/" + random(9, "/", "/a", "a", ".a", "-")
			want := expression.FindStringSubmatch(path)
			if ok := s.pattern.match(path, &got); ok != (want != nil) || ok && !slices.Equal(got[:len(want)-1], want[1:]) {
				t.Fatalf("%s on %s: %v %q, want %q", text, path, ok, got, want)
			} else if ok {
				matches++
			}
		}
	}
	if matches < 20_000 {
		t.Errorf("only %d matches were compared", matches)
	}
}

func TestMatchingIsLimited(t *testing.T) {
	var ordinary strings.Builder
	for i := range patternsMax {
		fmt.Fprintf(&ordinary, "/:locale/docs/:version/page-%d/* /:locale/%[1]d/:splat\n", i)
	}
	long := strings.Repeat("a/", 8000)
	s := parse(t, RedirectsFile, ordinary.String())
	path := fmt.Sprint("/fr/docs/2/page-", patternsMax-1, "/", long)
	if m, _ := s.Redirect(URL{Path: path}); s.PathTooCostly(path) || m.Location != fmt.Sprint("/fr/", patternsMax-1, "/", long) {
		t.Errorf("too long: %v, Location: %.40q", s.PathTooCostly(path), m.Location)
	}
	// Plain backtracking would never finish this.
	searching := "/" + strings.Repeat("*a/:x/", placeholdersMax/2) + "b /\n"
	if _, matched := parse(t, RedirectsFile, searching).Redirect(URL{Path: "/" + long}); matched {
		t.Error("matched")
	}
	if s = parse(t, RedirectsFile, strings.Repeat(searching, patternsMax)); !s.PathTooCostly(long) || s.PathTooCostly("/a/page") {
		t.Error("the length of paths is not limited as expected")
	}
}

func TestBytesEstimatesHeapUsage(t *testing.T) {
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // emptying a sync.Pool takes two cycles
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	accents := strings.Repeat("é", 1000)
	for _, c := range []struct {
		file, line string
		count      int
	}{
		{RedirectsFile, "/%d/:id/" + accents + " /" + accents + "\n", 250},
		{RedirectsFile, "/%d" + strings.Repeat("/:a/b", placeholdersMax) + " /\n", patternsMax},
		{RedirectsFile, "/%d /\n", exactRulesMax},
		{HeadersFile, "/%d" + accents + "\n", 500},
		{HeadersFile, "/%d\n" + strings.Repeat("a:\n", 1100), 50},
	} {
		var text []byte
		for i := range c.count {
			text = fmt.Appendf(text, c.line, i)
		}
		before := heap()
		s := parse(t, c.file, string(text))
		if used := heap() - before; used > s.Bytes() || s.Bytes() > 4*used || s.Bytes() > 8<<20 {
			t.Errorf("%.30q: %d bytes on the heap, %d counted", c.line, used, s.Bytes())
		}
		runtime.KeepAlive(text)
	}
}
