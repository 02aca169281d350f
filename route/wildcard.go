package route

import (
	"fmt"
	"strings"
)

// wildcard.go compares texts with patterns, in time that grows with the text alone: what
// clients send must not choose the cost.

const (
	wildcardsMax    = 8
	patternBytesMax = 256
)

type partKind uint8

const (
	literal      partKind = iota
	anyInSegment          // "*": any text without a slash
	anyText               // "**", and "*" in a value
	number                // "#": digits, all that there are
	anySegments           // "**/" after a slash: whole names with their slashes, or none
	anySubpath            // "/*" at the end: nothing, or a slash and any text
)

// part is a literal text or a wildcard.
type part struct {
	kind partKind
	text string // of a literal
	fold bool   // the literal is in lower case and matches in any case
	n    int    // which wildcard it is
}

// wildcards is a compiled pattern.
type wildcards struct {
	parts []part
}

// captures says where in a text the wildcards of a pattern stand for something, in their
// order. It has no strings, so that buffers can stay on the stack.
type captures struct {
	begin, end [wildcardsMax]int
	n          int
}

// text is what wildcard i stands for, "" where there is none.
func (c *captures) text(s string, i int) string {
	if i < 0 || i >= c.n {
		return ""
	}
	return s[c.begin[i]:c.end[i]]
}

// shift is for a text that begins later in another one.
func (c *captures) shift(by int) {
	for i := range c.n {
		c.begin[i] += by
		c.end[i] += by
	}
}

// compilePath reads a pattern for a whole path, which begins with a slash.
func compilePath(pattern string) wildcards {
	pattern, subtree := strings.CutSuffix(pattern, "/*")
	w := compileParts(pattern, anyInSegment)
	for i := range w.parts { // "/uploads/**.php" must not let x.PHP through
		if p := &w.parts[i]; strings.HasPrefix(p.text, ".") && !strings.Contains(p.text, "/") {
			p.text, p.fold = strings.ToLower(p.text), true
		}
	}
	if subtree {
		w.parts = append(w.parts, part{kind: anySubpath, n: w.count()})
	}
	return w
}

// compileName reads a pattern for one name of a path.
func compileSegment(pattern string) wildcards {
	return compileFolded(strings.ReplaceAll(pattern, "**", "*"), anyInSegment)
}

// compileValue reads a pattern for a value, in which "*" is any text.
func compileValue(pattern string) wildcards { return compileFolded(pattern, anyText) }

func compileFolded(pattern string, star partKind) wildcards {
	w := compileParts(strings.ToLower(pattern), star)
	for i := range w.parts {
		w.parts[i].fold = true
	}
	return w
}

func compileParts(pattern string, star partKind) (w wildcards) {
	add := func(kind partKind, size int) {
		w.parts = append(w.parts, part{kind: kind, n: w.count()})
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

func (w *wildcards) count() (n int) {
	for _, p := range w.parts {
		if p.kind != literal {
			n++
		}
	}
	return n
}

func (w *wildcards) endsInSlash() bool {
	n := len(w.parts)
	return n > 0 && strings.HasSuffix(w.parts[n-1].text, "/")
}

// patternProblem says what keeps a text from being a pattern; "" is nothing.
func patternProblem(pattern string, w wildcards) string {
	switch {
	case len(pattern) > patternBytesMax:
		return fmt.Sprintf("is longer than %d bytes", patternBytesMax)
	case w.count() > wildcardsMax:
		return fmt.Sprintf("has more than %d wildcards", wildcardsMax)
	}
	return ""
}

// match reports whether s is of the pattern's form, and what its wildcards stand for
// where found is not nil: each for as little as will do.
//
// Where s does not go on as the pattern does, only the last "*" can take more: what
// follows an earlier one has been found at its first place, and a later place has less
// behind it. Where the name ends, too, only the last "**" can. futile says for each "*" up
// to where it is in vain to begin again, so that no part of s is searched twice.
func (w *wildcards) match(s string, found *captures) bool {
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

// search is match for what begins and ends as it has to.
func (w *wildcards) search(s string, found *captures) bool {
	var begin, retryFrom [wildcardsMax]int
	at, next := 0, 0                  // in s and in parts
	star, starAt := -1, 0             // the last "*" after wide, and the end of what it stands for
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
				begin[p.n] = at
			}
			switch p.kind {
			case literal:
				if matched = p.isPrefixOf(s[at:]); matched {
					at += len(p.text)
				}
			case number:
				at += countDigits(s[at:])
				matched = at > begin[p.n]
			case anyInSegment:
				if matched = at >= retryFrom[p.n]; matched {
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

// giveUp notes that what begins with the stars between two parts leads nowhere until the
// names end that they are in.
func (w *wildcards) markFailed(s string, from, to int, begin, retryFrom *[wildcardsMax]int) {
	for i := from + 1; i <= to; i++ {
		if p := &w.parts[i]; p.kind == anyInSegment {
			retryFrom[p.n] = begin[p.n] + len(firstSegment(s[begin[p.n]:])) + 1
		}
	}
}

// more returns the next place where a wildcard for any text can end, behind s if none.
func (p *part) nextEnd(s string, at int) int {
	if p.kind == anySegments {
		at += len(firstSegment(s[at:]))
	}
	return at + 1
}

// capture notes what the wildcards stand for, when all parts have been found.
func (w *wildcards) capture(s string, begin *[wildcardsMax]int, found *captures) {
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
		from, to := begin[p.n], end
		end = from
		if p.kind == anySegments && to > from {
			to-- // the slash
		}
		if p.kind == anySubpath && to > from {
			from++
		}
		found.begin[p.n], found.end[p.n], found.n = from, to, max(found.n, p.n+1)
	}
}

func countDigits(s string) (n int) {
	for n < len(s) && s[n] >= '0' && s[n] <= '9' {
		n++
	}
	return n
}

// begins reports whether s begins with the part's text. A wildcard has none.
func (p *part) isPrefixOf(s string) bool {
	if len(s) < len(p.text) {
		return false
	}
	for i := range len(p.text) {
		if c := s[i]; c != p.text[i] && (!p.fold || c < 'A' || c > 'Z' || c|0x20 != p.text[i]) {
			return false
		}
	}
	return true
}

// occursIn reports whether a literal is anywhere in s, much faster than search can.
func (p *part) occursIn(s string) bool {
	if !p.fold {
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
