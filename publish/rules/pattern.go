package rules

// Paths with wildcards. Each wildcard takes the longest text that lets the rest match.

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

// pattern matches canonical paths, with or without a final slash.
type pattern struct {
	prefix string
	parts  []part
}

// part is a wildcard and the literal text after it.
type part struct {
	name, literal string
	kind          wildcardKind
}

// captures has the text of each wildcard.
type captures [placeholdersMax]string

// compilePattern takes the positions of the wildcards in text, which has no final slash.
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

// index returns the first wildcard with a name, or -1.
func (p *pattern) index(name string) int {
	return slices.IndexFunc(p.parts, func(w part) bool { return w.name == name })
}

// fillsSegment reports whether wildcard i can end only where its segment does.
func (p *pattern) fillsSegment(i int) bool {
	w := &p.parts[i]
	return w.kind == segment && (strings.HasPrefix(w.literal, "/") || w.literal == "" && i+1 < len(p.parts) && p.parts[i+1].kind == trailingSplat)
}

// bytesPerStep of a literal take about as long to compare as trying one end of a wildcard.
const bytesPerStep = 16

// steps returns the most work for each byte of a path. There is none before the first wildcard
// whose end must be searched for, and most patterns have no such wildcard.
func (p *pattern) steps() (steps int) {
	for i, w := range p.parts {
		if steps > 0 || i+1 < len(p.parts) && !p.fillsSegment(i) {
			steps += 1 + len(w.literal)/bytesPerStep
		}
	}
	return steps
}

// match reports whether a canonical path matches. found may be nil.
func (p *pattern) match(path string, found *captures) bool {
	if !strings.HasPrefix(path, p.prefix) {
		return false
	}
	m := matcher{pattern: p, path: path, found: found}
	for i := range p.parts {
		m.untried[i] = len(path)
	}
	return m.matchFrom(0, len(p.prefix))
}

type matcher struct {
	*pattern
	path  string
	found *captures
	// untried is the last end that each wildcard has yet to try. Whether the rest matches depends
	// only on the end, and ends are tried from the right, so none is tried twice.
	untried [placeholdersMax]int
}

// matchFrom reports whether the wildcards from i on match the path from start on.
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
	for end := min(last, m.untried[i]); end >= first; end-- {
		if m.untried[i] = end - 1; strings.HasPrefix(m.path[end:], w.literal) && m.matchFrom(i+1, end+len(w.literal)) {
			return m.capture(i, start, end)
		}
	}
	return false
}

// capture records the text of wildcard i, and returns true.
func (m *matcher) capture(i, start, end int) bool {
	if m.found != nil {
		m.found[i] = m.path[start:end]
	}
	return true
}
