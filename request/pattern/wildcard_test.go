package pattern

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestPathPatterns(t *testing.T) {
	tests := []struct {
		pattern, path string
		want          string // the captures, or "no" for a mismatch
	}{
		{"/a", "/a", ""}, {"/a", "/a/", "no"}, {"/a", "/A", "no"},
		{"/a/*", "/a", "||"}, {"/a/*", "/a/b/c", "|b/c|"}, {"/a/*", "/ab", "no"}, {"/*", "/x/y", "|x/y|"},
		{"/crates/*/*/download", "/crates/serde/1.0.0/download", "|serde|1.0.0|"},
		{"/crates/*/*/download", "/crates/a/b/c/download", "no"},
		{"/cgi*", "/cgi-bin", "|-bin|"}, {"/cgi*", "/cgi-bin/x", "no"},
		{"/**/", "/post/12/", "|post/12|"}, {"/**/", "/", "||"}, {"/**/", "/post", "no"},
		{"/**/uploads/**.php", "/uploads/x.php", "||x|"}, {"/**/uploads/**.php", "/wp-content/uploads/2020/x.php", "|wp-content|2020/x|"},
		{"/**/uploads/**.php", "/wp-content/myuploads/x.php", "no"},
		{"/**/files/*", "/a/files", "|a||"}, {"/**/files/*", "/a/files/b/c", "|a|b/c|"}, {"/**/files/*", "/a/filesystem", "no"},
		{"/node/#", "/node/12", "|12|"}, {"/node/#", "/node/12a", "no"}, {"/node/#", "/node/", "no"},
		{"/#/#-*.html", "/2024/05-news.html", "|2024|05|news|"},
		{"/a**b/c", "/axx/yyb/c", "|xx/yy|"}, {"/static/**", "/static/", "||"}, {"/static/**", "/static", "no"},
		{"/**x*y", "/x/xay", "|x/|a|"},
	}
	for _, test := range tests {
		w := CompilePath(test.pattern)
		var found Captures
		got := "no"
		if w.Match(test.path, &found) {
			got = strings.Join(found.all(test.path), "|")
			if w.WildcardCount() > 0 {
				got = "|" + got + "|"
			}
		}
		if got != test.want {
			t.Errorf("%s on %s: %s, want %s", test.pattern, test.path, got, test.want)
		}
	}
}

func (c *Captures) all(s string) (texts []string) {
	for i := range c.n {
		texts = append(texts, c.Text(s, i))
	}
	return texts
}

func TestSegmentAndValuePatterns(t *testing.T) {
	for _, test := range []struct {
		compile     func(string) Pattern
		pattern, on string
		want        bool
	}{
		{CompileSegment, "*.jpg", "A.JPG", true}, {CompileSegment, ".*", ".git", true}, {CompileSegment, ".*", "git", false},
		{CompileSegment, "wp-*.php", "wp-login.php", true}, {CompileSegment, "wp-*.PHP", "wp-login.phps", false},
		{CompileValue, "*bytespider*", "Mozilla/5.0 (compatible; Bytespider)", true}, {CompileValue, "*a/b*", "x, a/b;q=1", true},
		{CompileValue, "beta", "Beta", true}, {CompileValue, "v#", "v12", true}, {CompileValue, "v#", "v", false}, {CompileValue, "*", "", true},
		{CompilePath, "/up/**.php", "/up/a.PhP", true}, {CompilePath, "/up/**.php", "/UP/a.php", false},
		{CompileValue, "", "", true}, {CompileValue, "", "a", false},
	} {
		if w := test.compile(test.pattern); w.Match(test.on, nil) != test.want {
			t.Errorf("%s on %s: %v", test.pattern, test.on, !test.want)
		}
	}
}

// bruteForceMatch is the reference matcher: it tries every possible length for each wildcard.
func bruteForceMatch(parts []part, s string, at int) bool {
	if len(parts) == 0 {
		return at == len(s)
	}
	switch p := parts[0]; p.kind {
	case literal:
		return p.isPrefixOf(s[at:]) && bruteForceMatch(parts[1:], s, at+len(p.text))
	case number:
		n := countDigits(s[at:])
		return n > 0 && bruteForceMatch(parts[1:], s, at+n)
	case anySubpath:
		return at == len(s) || s[at] == '/'
	case anySegments:
		if bruteForceMatch(parts[1:], s, at) {
			return true
		}
		for i := at; i < len(s); i++ {
			if s[i] == '/' && bruteForceMatch(parts[1:], s, i+1) {
				return true
			}
		}
		return false
	default:
		for end := at; end <= len(s); end++ {
			if bruteForceMatch(parts[1:], s, end) {
				return true
			}
			if end < len(s) && s[end] == '/' && p.kind == anyInSegment {
				return false
			}
		}
		return false
	}
}

func checkPattern(t *testing.T, pattern, path string) {
	t.Helper()
	w := CompilePath(pattern)
	if Problem(pattern, w) != "" || len(w.parts) == 0 {
		return
	}
	var found Captures
	got := w.Match(path, &found)
	if want := bruteForceMatch(w.parts, path, 0); got != want {
		t.Fatalf("%q on %q: %v, want %v", pattern, path, got, want)
	}
	if !got {
		return
	}
	end := 0
	for i := range found.n {
		if found.begin[i] < end || found.end[i] < found.begin[i] || found.end[i] > len(path) {
			t.Fatalf("%q on %q: the wildcards stand for %+v", pattern, path, found)
		}
		end = found.end[i]
	}
}

// checkSegmentAndValue compares segment and value patterns with bruteForceMatch. It also checks that
// the prefilter accepts every match.
func checkSegmentAndValue(t *testing.T, pattern, text string) {
	for _, w := range []Pattern{CompileSegment(pattern), CompileValue(pattern)} {
		if Problem(pattern, w) != "" {
			continue
		}
		got := w.Match(text, nil)
		if got != bruteForceMatch(w.parts, text, 0) {
			t.Fatalf("%q on %q: %v", pattern, text, got)
		}
		if got && pattern != "" {
			var filter Prefilter
			if filter.Add(strings.ToLower(pattern)); !filter.Allows(text) {
				t.Fatalf("the prefilter of %q rejects %q", pattern, text)
			}
		}
	}
}

func TestPatternsAgreeWithBruteForce(t *testing.T) {
	random := rand.New(rand.NewPCG(26, 1))
	pick := func(from []string, limit int) string {
		var b strings.Builder
		for range random.IntN(limit) + 1 {
			b.WriteString(from[random.IntN(len(from))])
		}
		return b.String()
	}
	pieces := []string{"a", "b", "/", "/", "1", "*", "**", "/**/", "#", "a*"}
	letters := []string{"a", "b", "/", "1", "2", "ab", "/a"}
	matching := 0
	for range 60_000 {
		pattern, path := "/"+pick(pieces, 7), "/"+pick(letters, 12)
		checkPattern(t, pattern, path)
		checkSegmentAndValue(t, pick(pieces, 3), strings.ToUpper(pick(letters, 3)))
		if w := CompilePath(pattern); w.Match(path, nil) {
			matching++
		}
	}
	if matching < 2_000 {
		t.Errorf("only %d patterns match: nothing is shown", matching)
	}
}

func FuzzWildcards(f *testing.F) {
	f.Add("/**/uploads/**.php", "/wp-content/uploads/x.php")
	f.Add("/a*b*c/#/*", "/aabbcc/12/x")
	f.Add("/**a*a*b", "/aaaaaaaa/aaaab")
	f.Fuzz(func(t *testing.T, pattern, path string) {
		if len(path) < 64 && len(pattern) < 32 { // bruteForceMatch is slow on long inputs
			checkPattern(t, "/"+pattern, path)
			checkSegmentAndValue(t, pattern, path)
		}
	})
}

func BenchmarkWildcards(b *testing.B) {
	for _, test := range []struct{ name, pattern, path string }{
		{"matches", "/20*/*/*/**", "/2024/05/17/a-long-title-of-a-page"},
		{"differs", "/static/version*/**", "/2024/05/17/a-long-title-of-a-page"},
		{"worst-1KiB", "/**a*a*a*bc", "/" + strings.Repeat("a", 1024) + "/bc"},
		{"worst-8KiB", "/**a*a*a*bc", "/" + strings.Repeat("a", 8192) + "/bc"},
	} {
		b.Run(test.name, func(b *testing.B) {
			w := CompilePath(test.pattern)
			b.ReportAllocs()
			for b.Loop() {
				w.Match(test.path, nil)
			}
		})
	}
}
