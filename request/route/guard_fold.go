package route

// guard_fold.go folds paths: all spellings that some origin treats as the same path map to one string, which
// is decoded, in NFC, in lower case and without empty segments. Only access checks use this form.

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"edgecdn/internal/buffers"
	"edgecdn/internal/target"
	"edgecdn/request/pattern"
)

// pathSyntax is a set of path features that origins interpret differently. Each subset splits a path
// differently, so a path is folded once for each subset of the features that it contains.
type pathSyntax uint8

const (
	pathParameters pathSyntax = 1 << iota // ";a=b" is not part of a segment's name
	escapedSlashes                        // "%2F" separates segments
	backslashes                           // "\" and "%5C" separate segments

	allPathSyntaxes = pathParameters | escapedSlashes | backslashes
)

// pathBuffer is a stack allocator for temporary paths. A string from it is valid until release is
// called with a mark taken before the string was built.
type pathBuffer struct {
	bytes    []byte
	composer norm.Iter
}

func (b *pathBuffer) mark() int                   { return len(b.bytes) }
func (b *pathBuffer) release(mark int)            { b.bytes = b.bytes[:mark] }
func (b *pathBuffer) stringSince(mark int) string { return buffers.UnsafeString(b.bytes[mark:]) }

// join concatenates parts of a path, in canonical form.
func (b *pathBuffer) join(parts ...string) string {
	start := b.mark()
	for _, part := range parts {
		b.bytes = append(b.bytes, part...)
	}
	b.bytes = target.Rewrite(b.bytes, start)
	return b.stringSince(start)
}

// fold returns the folded path. use is the set of features that the origin supports, and found is the
// set that occurs in path.
func (b *pathBuffer) fold(path string, use pathSyntax) (folded string, found pathSyntax) {
	start, out := b.mark(), b.bytes
	inParameter, ascii := false, true
	for i := 0; i < len(path); i++ {
		c, escaped := path[i], false
		if c == '%' {
			if decoded, ok := target.Unescape(path, i); ok {
				c, escaped, i = decoded, true, i+2
			}
		}
		switch {
		case c == '+': // buckets treat it as a space
			c = ' '
		case c == ';':
			found |= pathParameters
			inParameter = use&pathParameters != 0
		case c == '/' && escaped:
			if found |= escapedSlashes; use&escapedSlashes == 0 {
				c = '\\' // no pattern has this character
			}
		case c == '\\':
			if found |= backslashes; use&backslashes != 0 {
				c = '/'
			}
		}
		inParameter = inParameter && c != '/'
		if !inParameter && (c != '/' || len(out) == start || out[len(out)-1] != '/') {
			out, ascii = append(out, c), ascii && c < utf8.RuneSelf
		}
	}
	if b.bytes = out; !ascii {
		return b.foldUnicode(b.stringSince(start)), found
	}
	for i := start; i < len(out); i++ {
		if 'A' <= out[i] && out[i] <= 'Z' {
			out[i] += 'a' - 'A'
		}
	}
	return b.stringSince(start), found
}

// foldUnicode returns text in NFC and lower case. Bytes that are not UTF-8 count as Latin-1.
func (b *pathBuffer) foldUnicode(text string) string {
	start := b.mark()
	for i, r := range text {
		if r == utf8.RuneError {
			r = rune(text[i])
		}
		b.bytes = utf8.AppendRune(b.bytes, r)
	}
	b.composer.InitString(norm.NFC, b.stringSince(start))
	for start = b.mark(); !b.composer.Done(); {
		for _, r := range buffers.UnsafeString(b.composer.Next()) {
			b.bytes = utf8.AppendRune(b.bytes, unicode.ToLower(unicode.ToUpper(r)))
		}
	}
	return b.stringSince(start)
}

// foldText folds a literal part of a pattern.
func foldText(text string) string {
	folded, _ := new(pathBuffer).fold(text, 0)
	return folded
}

// foldedPaths holds the path patterns of a rule for folded paths.
type foldedPaths struct {
	exact   conditions
	wide    conditions // with any text after a file name, because PHP runs /a.php for /a.php/b
	scripts conditions // without the text after a script's name
}

func foldPaths(patterns []string) foldedPaths {
	var scripts []string
	for _, pattern := range patterns {
		for _, script := range scriptsOf(strings.ToLower(pattern)) {
			if script == "" || strings.HasSuffix(script, "*") { // /cgi-bin/*/a.css names no script
				script = pattern
			}
			scripts = append(scripts, script)
		}
	}
	scripts = slices.Compact(scripts)
	f := foldedPaths{exact: foldPatterns(patterns), wide: foldPatterns(patterns), scripts: foldPatterns(scripts)}
	for i := range f.wide.paths {
		if w := &f.wide.paths[i]; endsInFileName(w) {
			w.IncludeSubpaths()
		}
	}
	return f
}

// mayMatch reports whether some origin reads a folded path as one that the patterns match.
func (f *foldedPaths) mayMatch(folded string) bool { return f.wide.matchesFolded(folded) }

// surelyMatches reports whether every origin does. Text that a client can append to any script does not count:
// /**.css does not surely match /admin.php/a.css, but /index.php/s/* matches /index.php/s/a.
func (f *foldedPaths) surelyMatches(folded string) bool {
	if !f.exact.matchesFolded(folded) {
		return false
	}
	for _, script := range scriptsOf(folded) {
		if script != "" && !f.scripts.hasPath(script, nil) {
			return false
		}
	}
	return true
}

// scriptsOf returns the scripts with text after their name that a server may run for a path in lower case. Unused
// entries are "". Each is sought on its own, so that the folder in /example.pl/admin.php/a.css hides no script.
func scriptsOf(path string) [3]string {
	return [...]string{
		upToExtension(path, ".php", ".php5", ".php7", ".php8", ".phar", ".phtml", ".cgi", ".fcgi",
			".aspx", ".ashx", ".jsp", ".cfm"),
		upToExtension(path, ".pl", ".py"), // names of domains end so too
		cgiProgramOf(path),
	}
}

// cgiProgramOf returns a path up to the name after /cgi-bin/ if a slash follows, and else "". Any file there is run.
func cgiProgramOf(path string) string {
	_, rest, _ := strings.Cut(path, "/cgi-bin/")
	slash := strings.IndexByte(rest, '/')
	if slash < 0 {
		return ""
	}
	return path[:len(path)-len(rest)+slash]
}

// upToExtension returns a path up to the first of the extensions that a slash follows, and else "".
func upToExtension(path string, extensions ...string) string {
	for end := 0; ; {
		dot := strings.IndexByte(path[end:], '.')
		if dot < 0 {
			return ""
		}
		slash := strings.IndexByte(path[end+dot:], '/')
		if slash < 0 {
			return ""
		}
		end += dot + slash
		if slices.Contains(extensions, path[strings.LastIndexByte(path[:end], '.'):end]) {
			return path[:end]
		}
	}
}

// foldPatterns compiles path patterns for matchesFolded.
func foldPatterns(patterns []string) (out conditions) {
	c := compileConditions(&Conditions{Path: patterns}, nil)
	for _, w := range c.paths {
		w = w.MapLiterals(foldText)
		if w.Literal() != "" { // "/**/" needs its slash, or it would match every path
			w = w.MapLiterals(func(text string) string { return strings.TrimSuffix(text, "/") })
		}
		out.paths = append(out.paths, w)
	}
	out.filter = new(pattern.Prefilter)
	for _, w := range c.segments {
		w = w.MapLiterals(foldText)
		out.filter.AddPattern(w)
		out.segments = append(out.segments, w)
	}
	return out
}

// endsInFileName reports whether a pattern ends like "a.php", "a.php*" or "*.*".
func endsInFileName(w *pattern.Pattern) bool {
	text, isBeforeWildcard := w.Ending()
	return hasExtension(text) || isBeforeWildcard && text == "."
}

// matchesFolded reports whether a folded path matches, with or without its final slash.
func (c *conditions) matchesFolded(path string) bool {
	trimmed, hasSlash := strings.CutSuffix(path, "/")
	return c.hasPath(path, nil) || hasSlash && c.hasPath(trimmed, nil)
}

// hasExtension reports whether the last segment is like "a.php", and not like "v1.2".
func hasExtension(path string) bool {
	i := strings.LastIndexAny(path, "./")
	return i >= 0 && i+1 < len(path) && path[i] == '.' && unicode.IsLetter(rune(path[i+1]))
}
