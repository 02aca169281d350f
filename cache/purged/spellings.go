package purged

// spellings.go lists the usual spellings of a path. Each has its own cache key, because an application may tell
// them apart. A file server does not, and an operator cannot know which ones its clients use.

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/internal/target"
)

// punctuation has the characters of file names that only some clients escape. It lacks those whose escape changes
// the structure of a URL: "/", "\", "?", "#" and "%".
const punctuation = "!\"$&'()*+,:;<=>@[]^`{|}"

var escapePunctuation, unescapePunctuation = newPunctuationTables()

func newPunctuationTables() (escape, unescape *strings.Replacer) {
	var toEscapes, fromEscapes []string
	for _, c := range punctuation {
		escaped := fmt.Sprintf("%%%02X", c)
		toEscapes = append(toEscapes, string(c), escaped)
		fromEscapes = append(fromEscapes, escaped, string(c))
	}
	return strings.NewReplacer(toEscapes...), strings.NewReplacer(fromEscapes...)
}

// EstimateNames returns about how many names p takes in the table. It needs no routes, so all nodes get the same result.
func (p *Purge) EstimateNames() int {
	if p.Kind != URL && p.Kind != Prefix {
		return 1
	}
	names := 2 // one for each scheme
	path, _, hasQuery := strings.Cut(p.Name, "?")
	if hasQuery {
		names *= 2
	} else if p.Kind == URL {
		names++ // for its copies
	}
	if strings.Contains(path, "/./") {
		names *= 2
	}
	if strings.ContainsAny(path, punctuation+"%") {
		names *= 4
	}
	return names
}

// spellingsOf returns at most eight canonical spellings of a path: as it is, and with none of its punctuation
// escaped, only "+" as by apt, or all as by dnf. Each comes with and without "/./", which some hosts drop.
func spellingsOf(path string) []string {
	path = target.Canonical(path)
	all := []string{path}
	if short := target.WithoutSingleDots(path); short != path {
		all = append(all, short)
	}
	if !strings.ContainsAny(path, punctuation+"%") {
		return all
	}
	for _, given := range slices.Clone(all) {
		plain := unescapePunctuation.Replace(given)
		all = append(all, plain, strings.ReplaceAll(plain, "+", "%2B"), escapePunctuation.Replace(plain))
	}
	slices.Sort(all)
	return slices.Compact(all)
}
