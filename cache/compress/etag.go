package compress

// etag.go makes entity-tags for bodies that the edge has coded or decoded: the origin's, with
// tagMark and the coding before its closing quote, such as "1-edge-br" for "1". They are
// strong, so that an editor can save with one (If-Match compares strongly, RFC 9110 13.1.1),
// and no range is ever one of a body with such a tag. The origin gets its own tag back.
// A weak tag of the origin's holds for all codings as it is.

import (
	"cmp"
	"strings"

	"edgecdn/message"
	"edgecdn/route"
)

const tagMark = "-edge-"

// identityCoding names a body that the edge has decoded.
const identityCoding = "identity"

// IsDerivedETag says whether tag is that of a body that an edge has made of the one with the
// origin's tag.
func IsDerivedETag(tag, origins string) bool {
	n := len(origins) - 1
	return len(tag) > n+len(tagMark) && origins[0] == '"' && tag[:n] == origins[:n] && markedCoding(tag[n:])
}

// markedCoding says whether s is what the edge puts in the place of a closing quote.
func markedCoding(s string) bool {
	coding, marked := strings.CutPrefix(s, tagMark)
	coding, closed := strings.CutSuffix(coding, `"`)
	if !marked || !closed {
		return false
	}
	for _, known := range route.Codings {
		if coding == known {
			return true
		}
	}
	return coding == identityCoding
}

// OriginETags returns a list of entity-tags with the origin's in the place of those that an
// edge has made of them.
func OriginETags(list string) string {
	if !strings.Contains(list, tagMark) {
		return list
	}
	var b strings.Builder
	for {
		at := strings.Index(list, tagMark)
		if at < 0 {
			b.WriteString(list)
			return b.String()
		}
		to := at + 1
		marked := list[at:min(len(list), at+len(tagMark)+len(identityCoding)+1)]
		if end := strings.IndexByte(marked, '"'); end >= 0 && markedCoding(marked[:end+1]) {
			b.WriteString(list[:at])
			to = at + end
		} else {
			b.WriteString(list[:to])
		}
		list = list[to:]
	}
}

// ETag returns the ETag of a body that edge has put into the named coding, or has decompressed
// if coding is "". tag is the origin's. The result is valid until r is reset.
func ETag(r *message.Request, tag, coding string) string {
	if tag == "" || tag[0] != '"' {
		return tag
	}
	return r.Join(tag[:len(tag)-1], tagMark, cmp.Or(coding, identityCoding), `"`)
}
