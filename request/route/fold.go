package route

// fold.go folds paths: all spellings that some origin treats as the same path map to one string, which
// is decoded, in NFC, in lower case and without empty segments. Only access checks use this form.

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"edgecdn/internal/target"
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
func (b *pathBuffer) stringSince(mark int) string { return asString(b.bytes[mark:]) }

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
		for _, r := range asString(b.composer.Next()) {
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

// foldPatterns returns the path patterns of c for matchesFolded.
func foldPatterns(c *conditions) (out conditions) {
	for _, w := range c.paths {
		w = w.folded()
		last := &w.parts[len(w.parts)-1]
		if len(w.parts) == 1 { // "/**/" needs its slash, or it would match every path
			last.text = strings.TrimSuffix(last.text, "/")
		}
		if hasExtension(last.text) && w.wildcardCount() < wildcardsMax { // PHP runs /a.php for /a.php/b
			w.parts = append(w.parts, part{kind: anySubpath, wildcardIndex: w.wildcardCount()})
		}
		out.paths = append(out.paths, w)
	}
	out.filter = new(prefilter)
	for _, w := range c.segments {
		w = w.folded()
		ends := ""
		for _, p := range []part{w.parts[0], w.parts[len(w.parts)-1]} {
			if ends += p.text; p.kind != literal {
				ends += "*"
			}
		}
		out.filter.add(ends)
		out.segments = append(out.segments, w)
	}
	return out
}

func (w wildcardPattern) folded() wildcardPattern {
	w.parts = slices.Clone(w.parts)
	for i := range w.parts {
		w.parts[i].text, w.parts[i].ignoreCase = foldText(w.parts[i].text), false
	}
	return w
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
