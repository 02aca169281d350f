package pattern

import "cmp"

// Prefilter rejects most names before any pattern is tried: it has a bit for each pair of
// first and last character that some pattern allows. Case is ignored.
type Prefilter [64]uint64

func characterClass(c byte) byte {
	if c >= 'a' {
		c -= 'a' - 'A'
	}
	return c % 64
}

// Add allows the names that pattern can match. pattern must not be empty.
func (f *Prefilter) Add(pattern string) {
	classes := func(c byte) uint64 {
		if c == '*' || c == '#' {
			return ^uint64(0)
		}
		return 1 << characterClass(c)
	}
	first, last := classes(pattern[0]), classes(pattern[len(pattern)-1])
	for i := range f {
		if first>>i&1 != 0 {
			f[i] |= last
		}
	}
}

// AddPattern allows the names that a compiled pattern can match.
func (f *Prefilter) AddPattern(w Pattern) {
	f.Add(cmp.Or(w.parts[0].text, "*") + cmp.Or(w.parts[len(w.parts)-1].text, "*"))
}

// Allows reports whether some pattern may match the name.
func (f *Prefilter) Allows(name string) bool {
	return name == "" || f[characterClass(name[0])]>>characterClass(name[len(name)-1])&1 != 0
}
