// Package pattern matches paths and values against wildcard patterns, and normalises paths for matching.
package pattern

import (
	"fmt"
	"slices"
	"strings"
)

// wildcard.go matches text against wildcard patterns. For a given pattern the time is linear in the
// length of the text, so that clients cannot trigger expensive backtracking.

// The limits of a pattern.
const (
	WildcardsMax = 8
	BytesMax     = 256
)

type partKind uint8

const (
	literal      partKind = iota
	anyInSegment          // "*": any text without a slash
	anyText               // "**", and "*" in a value
	number                // "#": a whole run of digits
	anySegments           // "**/" after a slash: zero or more whole segments
	anySubpath            // "/*" at the end: nothing, or a slash and any text
)

// part is a literal text or a wildcard.
type part struct {
	kind          partKind
	text          string // set for a literal
	ignoreCase    bool   // the literal is in lower case and matches in any case
	wildcardIndex int    // index among the pattern's wildcards
}

// Pattern is a compiled pattern.
type Pattern struct {
	parts []part
}

// Captures holds the offsets of the text that each wildcard matched, in pattern order. It has no
// strings, so that buffers can stay on the stack.
type Captures struct {
	begin, end [WildcardsMax]int
	n          int
}

// Text returns the part of s that wildcard i matched, or "" if there is no such wildcard.
func (c *Captures) Text(s string, i int) string {
	if i < 0 || i >= c.n {
		return ""
	}
	return s[c.begin[i]:c.end[i]]
}

// Last returns the part of s that the last wildcard matched.
func (c *Captures) Last(s string) string { return c.Text(s, c.n-1) }

// SetOnly records a single capture.
func (c *Captures) SetOnly(begin, end int) { c.begin[0], c.end[0], c.n = begin, end, 1 }

// Shift adds by to all offsets, to make them relative to an enclosing string.
func (c *Captures) Shift(by int) {
	for i := range c.n {
		c.begin[i] += by
		c.end[i] += by
	}
}

// CompilePath compiles a pattern for a whole path, which begins with a slash.
func CompilePath(pattern string) Pattern {
	pattern, subtree := strings.CutSuffix(pattern, "/*")
	w := compileParts(pattern, anyInSegment)
	for i := range w.parts { // "/uploads/**.php" must also match x.PHP
		if p := &w.parts[i]; strings.HasPrefix(p.text, ".") && !strings.Contains(p.text, "/") {
			p.text, p.ignoreCase = strings.ToLower(p.text), true
		}
	}
	if subtree {
		w.IncludeSubpaths()
	}
	return w
}

// IncludeSubpaths makes a pattern for a path match the paths below that path too.
func (w *Pattern) IncludeSubpaths() {
	w.parts = append(w.parts, part{kind: anySubpath, wildcardIndex: w.WildcardCount()})
}

// CompileSegment compiles a case-insensitive pattern for one path segment.
func CompileSegment(pattern string) Pattern {
	return compileFolded(strings.ReplaceAll(pattern, "**", "*"), anyInSegment)
}

// CompileValue compiles a case-insensitive pattern for a value, in which "*" matches any text.
func CompileValue(pattern string) Pattern { return compileFolded(pattern, anyText) }

func compileFolded(pattern string, star partKind) Pattern {
	w := compileParts(strings.ToLower(pattern), star)
	for i := range w.parts {
		w.parts[i].ignoreCase = true
	}
	return w
}

func compileParts(pattern string, star partKind) (w Pattern) {
	add := func(kind partKind, size int) {
		w.parts = append(w.parts, part{kind: kind, wildcardIndex: w.WildcardCount()})
		pattern = pattern[size:]
	}
	for pattern != "" {
		switch {
		case strings.HasPrefix(pattern, "**/") && star == anyInSegment && w.endsInSlash():
			add(anySegments, 3)
		case strings.HasPrefix(pattern, "**"):
			add(anyText, 2)
		case pattern[0] == '*':
			add(star, 1)
		case pattern[0] == '#':
			add(number, 1)
		default:
			end := strings.IndexAny(pattern, "*#")
			if end < 0 {
				end = len(pattern)
			}
			w.parts = append(w.parts, part{text: pattern[:end]})
			pattern = pattern[end:]
		}
	}
	return w
}

// WildcardCount returns the number of wildcards.
func (w *Pattern) WildcardCount() (n int) {
	for _, p := range w.parts {
		if p.kind != literal {
			n++
		}
	}
	return n
}

// Literal returns the text of a pattern without wildcards, and otherwise "".
func (w *Pattern) Literal() string {
	if len(w.parts) != 1 {
		return ""
	}
	return w.parts[0].text
}

// Ending returns the literal text at the end of the pattern, or before its final "*" or "#".
func (w *Pattern) Ending() (text string, isBeforeWildcard bool) {
	n := len(w.parts)
	if last := w.parts[n-1].kind; n > 1 && (last == anyInSegment || last == number) {
		return w.parts[n-2].text, true
	}
	return w.parts[n-1].text, false
}

// MapLiterals returns a case-sensitive copy of the pattern, in which change has replaced each literal text.
func (w Pattern) MapLiterals(change func(string) string) Pattern {
	w.parts = slices.Clone(w.parts)
	for i := range w.parts {
		w.parts[i].text, w.parts[i].ignoreCase = change(w.parts[i].text), false
	}
	return w
}

func (w *Pattern) endsInSlash() bool {
	n := len(w.parts)
	return n > 0 && strings.HasSuffix(w.parts[n-1].text, "/")
}

// Problem returns the limit that pattern exceeds, as a message, or "".
func Problem(pattern string, w Pattern) string {
	switch {
	case len(pattern) > BytesMax:
		return fmt.Sprintf("is longer than %d bytes", BytesMax)
	case w.WildcardCount() > WildcardsMax:
		return fmt.Sprintf("has more than %d wildcards", WildcardsMax)
	}
	return ""
}

// Match reports whether s matches the pattern. If found is not nil, it receives the captures. "*" and
// "**" match as little as possible.
//
// After a mismatch, only the most recent "*" is extended: the text after an earlier one has matched at
// its first possible position, and a later position would leave less input. When that "*" reaches the
// end of its segment, only the most recent "**" is extended. In search, retryFrom records for each "*"
// the first position at which a retry can succeed, so that no part of s is searched twice.
func (w *Pattern) Match(s string, found *Captures) bool {
	if len(w.parts) == 0 {
		return s == ""
	}
	first, last := &w.parts[0], &w.parts[len(w.parts)-1]
	if len(s) < len(last.text) || !last.isPrefixOf(s[len(s)-len(last.text):]) || !first.isPrefixOf(s) {
		return false
	}
	switch {
	case len(w.parts) == 1 && first.kind == literal:
		return len(s) == len(first.text)
	case len(w.parts) == 2 && first.kind == anyInSegment && last.kind == literal && found == nil: // "*.jpg"
		return strings.IndexByte(s[:len(s)-len(last.text)], '/') < 0
	}
	for i := 1; i < len(w.parts)-1; i++ {
		if p := &w.parts[i]; p.kind == literal && !p.occursIn(s) {
			return false
		}
	}
	return w.search(s, found)
}

// wildcardOffsets has an offset for each wildcard, and for the final "/*" that the guard may add to a pattern.
type wildcardOffsets [WildcardsMax + 1]int

// search is the backtracking part of Match. It runs after the quick checks have passed.
func (w *Pattern) search(s string, found *Captures) bool {
	var begin, retryFrom wildcardOffsets
	at, next := 0, 0                  // positions in s and in parts
	star, starAt := -1, 0             // the last "*" after doubleStar, and the end of its match
	doubleStar, doubleStarAt := -1, 0 // the last "**"
	for {
		matched := next == len(w.parts) && at == len(s)
		if matched {
			w.capture(s, &begin, found)
			return true
		}
		if next < len(w.parts) {
			p := &w.parts[next]
			if p.kind != literal {
				begin[p.wildcardIndex] = at
			}
			switch p.kind {
			case literal:
				if matched = p.isPrefixOf(s[at:]); matched {
					at += len(p.text)
				}
			case number:
				at += countDigits(s[at:])
				matched = at > begin[p.wildcardIndex]
			case anyInSegment:
				if matched = at >= retryFrom[p.wildcardIndex]; matched {
					star, starAt = next, at
				}
			case anyText, anySegments:
				matched, doubleStar, doubleStarAt, star = true, next, at, -1
			case anySubpath:
				if at == len(s) || s[at] == '/' {
					w.capture(s, &begin, found)
					return true
				}
			}
		}
		switch {
		case matched:
			next++
		case star >= 0 && starAt < len(s) && s[starAt] != '/':
			starAt++
			at, next = starAt, star+1
		case doubleStar < 0:
			return false
		default:
			w.markFailed(s, doubleStar, star, &begin, &retryFrom)
			if doubleStarAt = w.parts[doubleStar].nextEnd(s, doubleStarAt); doubleStarAt > len(s) {
				return false
			}
			at, next, star = doubleStarAt, doubleStar+1, -1
		}
	}
}

// markFailed records that each "*" after part from, up to part to, cannot match again from a position
// in its current segment.
func (w *Pattern) markFailed(s string, from, to int, begin, retryFrom *wildcardOffsets) {
	for i := from + 1; i <= to; i++ {
		if p := &w.parts[i]; p.kind == anyInSegment {
			retryFrom[p.wildcardIndex] = begin[p.wildcardIndex] + len(firstSegment(s[begin[p.wildcardIndex]:])) + 1
		}
	}
}

// nextEnd returns the next position after at where a "**" can end. It exceeds len(s) if there is none.
func (p *part) nextEnd(s string, at int) int {
	if p.kind == anySegments {
		at += len(firstSegment(s[at:]))
	}
	return at + 1
}

// capture stores the wildcards' offsets in found, after all parts have matched.
func (w *Pattern) capture(s string, begin *wildcardOffsets, found *Captures) {
	if found == nil {
		return
	}
	found.n = 0
	end := len(s)
	for i := len(w.parts) - 1; i >= 0; i-- {
		p := &w.parts[i]
		if p.kind == literal {
			end -= len(p.text)
			continue
		}
		from, to := begin[p.wildcardIndex], end
		end = from
		if p.kind == anySegments && to > from {
			to-- // exclude the trailing slash
		}
		if p.kind == anySubpath && to > from {
			from++
		}
		found.begin[p.wildcardIndex], found.end[p.wildcardIndex], found.n = from, to, max(found.n, p.wildcardIndex+1)
	}
}

func countDigits(s string) (n int) {
	for n < len(s) && s[n] >= '0' && s[n] <= '9' {
		n++
	}
	return n
}

// isPrefixOf reports whether s begins with the part's text, which is empty for a wildcard.
func (p *part) isPrefixOf(s string) bool {
	if len(s) < len(p.text) {
		return false
	}
	for i := range len(p.text) {
		if c := s[i]; c != p.text[i] && (!p.ignoreCase || c < 'A' || c > 'Z' || c|0x20 != p.text[i]) {
			return false
		}
	}
	return true
}

// occursIn reports whether the literal p occurs in s. It is much faster than search.
func (p *part) occursIn(s string) bool {
	if !p.ignoreCase {
		return strings.Contains(s, p.text)
	}
	for _, first := range [...]byte{p.text[0], p.text[0] &^ 0x20} {
		for rest := s; ; rest = rest[1:] {
			i := strings.IndexByte(rest, first)
			if i < 0 {
				break
			}
			if rest = rest[i:]; p.isPrefixOf(rest) {
				return true
			}
		}
	}
	return false
}
