package signedurl

// query.go reads, removes and masks query parameters without re-encoding the rest of a URL.

import (
	"slices"
	"strings"

	"edgecdn/internal/authority"
	"edgecdn/internal/buffers"
	"edgecdn/internal/target"
)

// withoutParameters removes parameters by name. It allocates only if other parameters follow them.
func withoutParameters(target string, names ...string) string {
	path, query, _ := strings.Cut(target, "?")
	var buffer [1024]byte
	kept, separator := append(buffer[:0], path...), byte('?')
	for pair := range strings.SplitSeq(query, "&") {
		if name, _, _ := strings.Cut(pair, "="); name == "" || !slices.Contains(names, name) {
			kept, separator = append(append(kept, separator), pair...), '&'
		}
	}
	if strings.HasPrefix(target, buffers.UnsafeString(kept)) {
		return target[:len(kept)]
	}
	return string(kept)
}

// AppendMasked appends a URL with "***" for the values of the named parameters. It also finds
// them in damaged links, after "&amp;" or a second "?", since those are easy to repair.
func AppendMasked(b []byte, url string, parameters []string) []byte {
	for inQuery := false; ; inQuery = true {
		end := strings.IndexAny(url, "?&;")
		if end < 0 {
			end = len(url)
		}
		key, value, _ := strings.Cut(url[:end], "=")
		if inQuery && value != "" && slices.ContainsFunc(parameters, func(p string) bool { return strings.EqualFold(p, key) || decodesTo(key, p) }) {
			b = append(append(b, key...), "=***"...)
		} else {
			b = appendMaskedNestedURL(b, url[:end], parameters, inQuery)
		}
		if end == len(url) {
			return b
		}
		b, url = append(b, url[end]), url[end+1:]
	}
}

// appendMaskedNestedURL masks the signature of a link that is escaped inside a parameter, as in the
// return address of a login page. The rest of that parameter, or of that segment of a path, is left out.
func appendMaskedNestedURL(b []byte, text string, parameters []string, inQuery bool) []byte {
	if !strings.Contains(text, "%") && !strings.Contains(text, `\`) {
		return append(b, text...)
	}
	followsSeparator := inQuery
	for i := 0; i < len(text); {
		if followsSeparator {
			if name := nameLength(text[i:], parameters); name > 0 {
				b = append(append(b, text[:i+name]...), "%3D***"...)
				slash := strings.IndexByte(text[i:], '/')
				if inQuery || slash < 0 {
					return b
				}
				text, i = text[i+slash:], 0
			}
		}
		c := authority.FirstChar(text[i:])
		followsSeparator = c.Value == '?' || c.Value == '&' || c.Value == ';'
		i += c.Length
	}
	return append(b, text...)
}

// equalsSigns includes the spellings of Handlebars and other escapers of HTML.
var equalsSigns = []string{"=", "&#x3D;", "&#61;"}

// nameLength returns the length of the name, in any spelling, if text begins with one of the parameters and a value.
func nameLength(text string, parameters []string) int {
	for _, p := range parameters {
		name := authority.PrefixLength(text, p)
		if name == 0 {
			continue
		}
		for _, spelling := range equalsSigns {
			if equals := authority.PrefixLength(text[name:], spelling); equals > 0 && name+equals < len(text) {
				return name
			}
		}
	}
	return 0
}

// parameterValue returns a parameter's value as sent, or "" if it is missing. ok is false if the
// parameter is repeated, in any encoding, or follows a ";", which only some origins treat as a
// separator.
func parameterValue(url, name string) (value string, ok bool) {
	_, query, _ := strings.Cut(url, "?")
	found := false
	for pair := range strings.SplitSeq(query, "&") {
		for rest := pair; rest != ""; {
			first := len(rest) == len(pair)
			var part string
			part, rest, _ = strings.Cut(rest, ";")
			if key, _, _ := strings.Cut(part, "="); !decodesTo(key, name) {
				continue
			}
			if found || !first {
				return "", false
			}
			_, value, _ = strings.Cut(pair, "=")
			found = true
		}
	}
	return value, true
}

// appendUnescaped decodes percent escapes and leaves "+" as it is.
func appendUnescaped(b []byte, raw string) []byte {
	for i := 0; i < len(raw); i++ {
		if c, ok := target.Unescape(raw, i); ok {
			b, i = append(b, c), i+2
		} else {
			b = append(b, raw[i])
		}
	}
	return b
}

// decodesTo reports whether raw is name, possibly percent-encoded.
func decodesTo(raw, name string) bool {
	var buffer [128]byte
	return len(raw) <= 3*len(name) && string(appendUnescaped(buffer[:0], raw)) == name
}
