package purge

// source.go maintains the invariant that only one process ever numbers purges under an ID.
//
// A process cannot detect whether its disk was restored or cloned, so it never continues a numbering
// that it finds there. It generates a new source ID, which peers see as one more log. The logs of
// earlier processes are retired: they never grow again. compare.go describes how nodes exchange them,
// and evict.go how their number is limited.

import "bytes"

// sourceIDPrefixBytes is how many bytes a source ID shares with the incarnation of its files.
const sourceIDPrefixBytes = 4

func newSource(files Incarnation, random func([]byte)) Incarnation {
	source := files
	random(source[sourceIDPrefixBytes:])
	return source
}

// isSourceOf reports whether a source's process probably used these files, or a copy. That is
// good enough to keep a node's purge IDs ascending; nothing else may depend on it.
func isSourceOf(files, source Incarnation) bool {
	return bytes.Equal(files[:sourceIDPrefixBytes], source[:sourceIDPrefixBytes])
}
