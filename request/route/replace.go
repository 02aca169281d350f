package route

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"edgecdn/request/pattern"
)

// Replace changes literal text in the bodies of an origin's responses.
type Replace struct {
	// Up to 32 case-sensitive strings and their replacements, which may contain `{scheme}` and `{host}`.
	// The longest match wins.
	Texts map[string]string `yaml:"texts"`
	// Media types in which text is replaced. Default: [text/html].
	Types []string `yaml:"types"`
}

// Replacement is a search string and its replacement.
type Replacement struct{ Old, New string }

func compileReplace(c *Replace) *Replace {
	switch {
	case c == nil || len(c.Texts) == 0:
		return nil
	case c.Types == nil:
		return &Replace{c.Texts, []string{"text/html"}}
	}
	return &Replace{c.Texts, compileTypes(c.Types)}
}

// ReplacesIn reports whether texts are replaced in bodies with this Content-Type.
func (r *Route) ReplacesIn(contentType string) bool {
	return r.replace != nil && hasType(r.replace.Types, contentType)
}

// Replacements returns the replacements for a request, longest search string first, or nil if there are
// none.
func (r *Route) Replacements(scheme, host string) (list []Replacement) {
	if r.replace == nil {
		return nil
	}
	if !*r.Key.Host { // all names share the body, so no client may choose the name in it
		host = r.Host
	}
	for old, text := range r.replace.Texts {
		list = append(list, Replacement{old, strings.ReplaceAll(strings.ReplaceAll(text, "{scheme}", scheme), "{host}", host)})
	}
	slices.SortFunc(list, func(a, b Replacement) int { return cmp.Compare(len(b.Old), len(a.Old)) })
	return list
}

func (c *Replace) validate(at string, r reporter) {
	if c == nil {
		return
	}
	validateTypes(at, c.Types, r)
	if len(c.Texts) > keyPartsMax {
		r.add(at+".texts", "too many replacements (%d): the limit is %d", len(c.Texts), keyPartsMax)
	}
	for _, old := range slices.Sorted(maps.Keys(c.Texts)) {
		if old == "" || len(old) > pattern.BytesMax || len(c.Texts[old]) > valueBytesMax {
			r.add(at+".texts", "%.40q: the search text must have 1 to %d bytes, and its replacement at most %d", old, pattern.BytesMax, valueBytesMax)
		}
	}
}
