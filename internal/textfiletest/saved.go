// Package textfiletest writes text in the ways that people save it, for property tests of readers.
package textfiletest

import (
	"math/rand/v2"
	"strings"
)

// CommentSyntax describes where a file format allows comments.
type CommentSyntax struct {
	Prefix           string // starts a comment
	BeforeFirstEntry bool   // before the first entry too, not only between entries
	Inline           bool   // after an entry, on the same line
}

// FormatRandomly returns the entries as a text file, with random formatting that must not change their
// meaning: a byte order mark, line endings, blank lines, comments and trailing spaces.
func FormatRandomly(r *rand.Rand, entries []string, comments CommentSyntax) string {
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	var b strings.Builder
	b.WriteString(pick("", "\ufeff"))
	for i, entry := range entries {
		for range r.IntN(3) {
			b.WriteString(pick("", "  ", "\t") + "\n")
			if i > 0 || comments.BeforeFirstEntry {
				b.WriteString(pick("", comments.Prefix+"\n", comments.Prefix+" a remark, with \"quotes\n"))
			}
		}
		b.WriteString(entry + pick("", "", " ", " \t "))
		if comments.Inline {
			b.WriteString(pick("", "", " "+comments.Prefix+" why"))
		}
		if i+1 < len(entries) || r.IntN(2) == 0 {
			b.WriteString("\n")
		}
	}
	return strings.ReplaceAll(b.String(), "\n", pick("\n", "\r\n", "\r"))
}
