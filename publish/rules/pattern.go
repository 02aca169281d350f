package rules

// pattern.go matches paths with wildcards. Wildcards are greedy: each takes the longest text that lets
// the rest match.

import (
	"slices"
	"strings"
)

type wildcardKind uint8

const (
	anyText       wildcardKind = iota // "*"
	segment                           // ":name": at least one byte, and no slash
	trailingSplat                     // "/*" at the end: nothing, or a slash and any text
)

// pattern matches canonical paths, with or without a trailing slash.
type pattern struct {
	prefix string
	parts  []part
}

// part is a wildcard and the literal text after it.
type part struct {
	name, literal string
	kind          wildcardKind
}

// captures holds the text matched by each wildcard.
type captures [placeholdersMax]string

// compilePattern compiles text, which has no trailing slash. wildcards holds the start and end offset
// of each wildcard.
func compilePattern(text string, wildcards [][]int) *pattern {
	p := &pattern{parts: make([]part, len(wildcards))}
	literal, end := &p.prefix, 0
	for i, at := range wildcards {
		*literal, end = canonical(text[end:at[0]]), at[1]
		switch p.parts[i].name = "splat"; {
		case text[at[0]] != '*':
			*literal += "/"
			p.parts[i] = part{name: text[at[0]+len("/:") : end], kind: segment}
		case end == len(text) && strings.HasSuffix(*literal, "/"):
			*literal, p.parts[i].kind = strings.TrimSuffix(*literal, "/"), trailingSplat
		}
		literal = &p.parts[i].literal
	}
	*literal = canonical(text[end:])
	return p
}

// wildcardIndex returns the index of the first wildcard with the given name, or -1.
func (p *pattern) wildcardIndex(name string) int {
	return slices.IndexFunc(p.parts, func(w part) bool { return w.name == name })
}

// fillsSegment reports whether wildcard i must extend to the end of its path segment.
func (p *pattern) fillsSegment(i int) bool {
	w := &p.parts[i]
	return w.kind == segment && (strings.HasPrefix(w.literal, "/") || w.literal == "" && i+1 < len(p.parts) && p.parts[i+1].kind == trailingSplat)
}

// bytesPerStep converts the length of a literal into steps for matchCost. One step is the cost of
// trying one end position for a wildcard; comparing this many bytes costs about the same.
const bytesPerStep = 16

// matchCost returns the worst-case matching cost per path byte. The cost starts at the first wildcard
// that needs backtracking, so it is zero for most patterns.
func (p *pattern) matchCost() (steps int) {
	for i, w := range p.parts {
		if steps > 0 || i+1 < len(p.parts) && !p.fillsSegment(i) {
			steps += 1 + len(w.literal)/bytesPerStep
		}
	}
	return steps
}

// match reports whether a canonical path matches, and stores the captures in found unless that is nil.
func (p *pattern) match(path string, found *captures) bool {
	if !strings.HasPrefix(path, p.prefix) {
		return false
	}
	m := matcher{pattern: p, path: path, captures: found}
	for i := range p.parts {
		m.nextEndToTry[i] = len(path)
	}
	return m.matchFrom(0, len(p.prefix))
}

type matcher struct {
	*pattern
	path     string
	captures *captures
	// nextEndToTry holds the rightmost end position that each wildcard has not tried yet. Whether the
	// rest matches depends only on that position, and positions are tried from right to left, so none
	// is tried twice.
	nextEndToTry [placeholdersMax]int
}

// matchFrom reports whether parts[i:] matches path[start:].
func (m *matcher) matchFrom(i, start int) bool {
	rest := m.path[start:]
	if i == len(m.parts) {
		return rest == "" || rest == "/"
	}
	w := &m.parts[i]
	if w.kind == trailingSplat {
		return (rest == "" || rest[0] == '/') && m.capture(i, min(start+1, len(m.path)), len(m.path))
	}
	first, last := start, len(m.path)
	if w.kind == segment {
		if n := strings.IndexByte(rest, '/'); n >= 0 {
			last = start + n
		}
		if first++; m.fillsSegment(i) {
			first = max(first, last)
		}
	}
	if i+1 == len(m.parts) {
		first = max(first, len(m.path)-len(w.literal)-len("/"))
	}
	for end := min(last, m.nextEndToTry[i]); end >= first; end-- {
		if m.nextEndToTry[i] = end - 1; strings.HasPrefix(m.path[end:], w.literal) && m.matchFrom(i+1, end+len(w.literal)) {
			return m.capture(i, start, end)
		}
	}
	return false
}

// capture records the text of wildcard i, and returns true.
func (m *matcher) capture(i, start, end int) bool {
	if m.captures != nil {
		m.captures[i] = m.path[start:end]
	}
	return true
}
