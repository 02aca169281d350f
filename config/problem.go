package config

import (
	"fmt"
	"slices"
	"strings"
)

// problemsMax limits the number of problems reported at once.
const problemsMax = 100

// warningBytesMax limits the text of a warning, which can quote a value. Nodes send their warnings to each other.
const warningBytesMax = 1024

// Problem is one error or warning in a configuration.
type Problem struct {
	File string
	Line int    // 0 if no line applies
	Path string // key path, such as hosts[0].routes[2].path; "" for the whole file
	Text string // the mistake and how to fix it
}

// String returns `file:line: path: text`.
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d", p.Line)
	}
	if p.Path != "" {
		b.WriteString(": " + p.Path)
	}
	b.WriteString(": " + p.Text)
	return b.String()
}

// Error lists the problems of a configuration, sorted by line.
type Error struct {
	Problems []Problem
	// OmittedCount counts problems beyond the first 100.
	OmittedCount int

	causes []error // of the variables that could not be expanded, which may be read from files
}

// Unwrap returns the errors behind the problems with variables.
func (e *Error) Unwrap() []error { return e.causes }

// Error returns a line for each problem.
func (e *Error) Error() string {
	lines := make([]string, 0, len(e.Problems)+1)
	for _, p := range e.Problems {
		lines = append(lines, p.String())
	}
	if e.OmittedCount > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", e.OmittedCount))
	}
	return strings.Join(lines, "\n")
}

func newError(problems []Problem, more int, causes ...error) *Error {
	slices.SortStableFunc(problems, func(a, b Problem) int { return a.Line - b.Line })
	over := max(len(problems)-problemsMax, 0)
	return &Error{Problems: problems[:len(problems)-over], OmittedCount: more + over, causes: causes}
}

// joinPath appends a key or an index to a path.
func joinPath(path, key string) string {
	if path == "" || key == "" || key[0] == '[' {
		return path + key
	}
	return path + "." + key
}

// parentPath removes the last key or index from a path.
func parentPath(path string) string {
	return path[:max(strings.LastIndexAny(path, ".["), 0)]
}

// closestSpelling returns the candidate that word most likely misspells, or "".
func closestSpelling(word string, candidates []string) string {
	best, limit := "", 1+len(word)/3
	slices.Sort(candidates)
	for _, candidate := range candidates {
		if d := editDistance(strings.ToLower(word), strings.ToLower(candidate)); d <= limit && d < len(candidate) {
			best, limit = candidate, d-1
		}
	}
	return best
}

// editDistance counts the insertions, deletions, substitutions and adjacent transpositions that turn a
// into b. It returns nameBytesMax if either is longer than that.
func editDistance(a, b string) int {
	if len(a) > nameBytesMax || len(b) > nameBytesMax {
		return nameBytesMax
	}
	before, row := make([]int, len(b)+1), make([]int, len(b)+1)
	for k := range row {
		row[k] = k
	}
	for i := range len(a) {
		next := make([]int, len(b)+1)
		next[0] = i + 1
		for k := range len(b) {
			cost := 1
			if a[i] == b[k] {
				cost = 0
			}
			next[k+1] = min(row[k+1]+1, next[k]+1, row[k]+cost)
			if i > 0 && k > 0 && a[i] == b[k-1] && a[i-1] == b[k] {
				next[k+1] = min(next[k+1], before[k-1]+1)
			}
		}
		before, row = row, next
	}
	return row[len(b)]
}
