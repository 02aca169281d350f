package route

import (
	"slices"
	"strings"

	"edgecdn/request/pattern"
)

// query is a compiled Query.
type query struct {
	hasRules bool // at least one rule is set
	dropAll  bool // the key omits the whole query
	allow    []paramName
	allowAll bool // there is no allow list
	deny     []paramName
	sort     bool
}

// paramName is a query parameter name or, if prefix is set, a name prefix. It is compared with the
// percent-decoded name: an origin reads ?%69d=1 as id=1, so treating it as a different parameter would
// allow cache poisoning.
type paramName struct {
	text     string
	isPrefix bool
}

// These constants limit the work per query. A query that exceeds either is kept unchanged.
const (
	parametersMax = 128
	queryBytesMax = 64 << 10
)

func compileQuery(q *Query) query {
	out := query{
		allowAll: q.Allow == nil,
		deny:     compileNames(q.Deny),
		sort:     *q.Sort,
	}
	if q.Allow != nil {
		out.allow = compileNames(*q.Allow)
		out.dropAll = len(*q.Allow) == 0
	}
	out.hasRules = !out.allowAll || len(out.deny) > 0 || out.sort
	return out
}

func compileNames(names []string) []paramName {
	out := make([]paramName, len(names))
	for i, text := range names {
		out[i].text, out[i].isPrefix = strings.CutSuffix(text, "*")
	}
	return out
}

// parameter holds the offsets of one parameter in a query. Its name ends before "=".
type parameter struct{ start, nameEnd, end int32 }

// AppendQuery appends to dst the part of a raw query (without "?") that belongs in the cache key.
// Parameters are kept as sent; names are decoded only for comparison. A query with more than 128
// parameters or 64 KiB is not filtered or sorted, nor is one with a ";", which some origins treat like
// "&". It allocates only to grow dst.
func (r *Route) AppendQuery(dst []byte, rawQuery string) []byte {
	return r.query.append(dst, rawQuery)
}

func (q *query) append(dst []byte, rawQuery string) []byte {
	if !q.hasRules {
		return append(dst, rawQuery...)
	}
	if q.dropAll || rawQuery == "" {
		return dst
	}
	if len(rawQuery) > queryBytesMax || strings.Count(rawQuery, "&") >= parametersMax ||
		strings.IndexByte(rawQuery, ';') >= 0 {
		return append(dst, rawQuery...)
	}
	var all [parametersMax]parameter
	kept := all[:0]
	for start := 0; start <= len(rawQuery); {
		end := len(rawQuery)
		if i := strings.IndexByte(rawQuery[start:], '&'); i >= 0 {
			end = start + i
		}
		nameEnd := end
		if i := strings.IndexByte(rawQuery[start:end], '='); i >= 0 {
			nameEnd = start + i
		}
		if q.inKey(rawQuery[start:nameEnd]) {
			kept = append(kept, parameter{int32(start), int32(nameEnd), int32(end)})
		}
		start = end + 1
	}
	if q.sort {
		compare := strings.Compare
		if strings.ContainsAny(rawQuery, "%+") {
			compare = compareNames
		}
		slices.SortStableFunc(kept, func(a, b parameter) int {
			return compare(rawQuery[a.start:a.nameEnd], rawQuery[b.start:b.nameEnd])
		})
	}
	for i, p := range kept {
		if i > 0 {
			dst = append(dst, '&')
		}
		dst = append(dst, rawQuery[p.start:p.end]...)
	}
	return dst
}

// inKey reports whether a parameter with this raw name belongs in the cache key.
func (q *query) inKey(raw string) bool {
	return (q.allowAll || matches(q.allow, raw)) && !matches(q.deny, raw)
}

func matches(names []paramName, raw string) bool {
	for _, n := range names {
		if n.matches(raw) {
			return true
		}
	}
	return false
}

func (n *paramName) matches(raw string) bool {
	i := 0
	for k := range len(n.text) {
		if i >= len(raw) {
			return false
		}
		c, size := decodeAt(raw, i)
		if c != n.text[k] {
			return false
		}
		i += size
	}
	return n.isPrefix || i == len(raw)
}

// decodeAt decodes one byte of a query at raw[i], and returns it with its encoded length.
func decodeAt(raw string, i int) (c byte, size int) {
	if b := pattern.UnescapeAt(raw, i); b >= 0 {
		return byte(b), 3
	}
	if raw[i] == '+' {
		return ' ', 1
	}
	return raw[i], 1
}

// compareNames compares decoded names, so that a stable sort keeps two spellings of one name in order.
// That order determines which value an origin uses.
func compareNames(a, b string) int {
	i, k := 0, 0
	for i < len(a) && k < len(b) {
		c, n := decodeAt(a, i)
		d, m := decodeAt(b, k)
		if c != d {
			return int(c) - int(d)
		}
		i, k = i+n, k+m
	}
	return (len(a) - i) - (len(b) - k)
}
