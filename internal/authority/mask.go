package authority

// mask.go keeps the user names and passwords in URLs out of logs.

import (
	"strings"
	"unsafe"
)

// MayHaveUserinfo is a quick test of whether AppendMasked could change text.
func MayHaveUserinfo(text string) bool {
	return strings.Contains(text, "@") || mayHaveEscapedUserinfo(text)
}

func mayHaveEscapedUserinfo(text string) bool {
	return (strings.Contains(text, "%") || strings.Contains(text, `\`)) &&
		(strings.Contains(text, "@") || strings.Contains(text, "40"))
}

// Masked is AppendMasked for a string. It allocates only if MayHaveUserinfo is true.
func Masked(text string) string {
	if !MayHaveUserinfo(text) {
		return text
	}
	return string(AppendMasked(nil, text))
}

// AppendMasked appends text with "***" for the userinfo of each URL in it, and of an authority at its start. The user
// name is hidden too, because it is often a token. It also finds URLs that are escaped.
func AppendMasked(b []byte, text string) []byte {
	start := len(b)
	b = appendMaskedPlain(b, text)
	if !mayHaveEscapedUserinfo(text) {
		return b
	}
	end := len(b)
	b = appendMaskedEscaped(b, unsafe.String(&b[start], end-start)) // appending leaves that part unchanged
	return append(b[:start], b[end:]...)
}

// appendMaskedPlain masks the URLs that are not escaped.
//
// A password may contain an unescaped delimiter, except in a request's path. In a query it ends with its parameter.
// Otherwise a client could hide what it has requested.
func appendMaskedPlain(b []byte, text string) []byte {
	inPath, inQuery := strings.HasPrefix(text, "/"), false
	if rest, ok := strings.CutPrefix(text, "//"); ok && beginsWithPassword(rest) { // otherwise a path, as in "//a@2x.png"
		b, text = append(b, "//"...), rest
	}
	delimiters, afterLastAt := `/?#" `, len(text)-strings.LastIndexByte(text, '@')-1
	for isURL := false; len(text) > afterLastAt; isURL = true {
		end := indexOrLength(text, delimiters)
		at := strings.LastIndexByte(text[:end], '@')
		if at < 0 && isURL && !inPath && beginsWithPassword(text[:end]) { // it has an unescaped delimiter
			if i := strings.IndexAny(text, "@&"); inQuery && text[i] == '&' {
				b, text = append(b, text[:i]...), text[i:]
			} else {
				at = strings.IndexByte(text, '@')
			}
		}
		if at > 0 {
			b, text = append(b, "***"...), text[at:]
		}
		before, rest, found := strings.Cut(text, "://")
		if !found {
			break
		}
		if strings.Contains(before, "?") {
			delimiters, inPath, inQuery = `/?#" &`, false, true // the next URL is a parameter's value
		}
		b, text = append(append(b, before...), "://"...), rest
	}
	return append(b, text...)
}

// beginsWithPassword reports whether the first segment of text has a colon that precedes no port.
func beginsWithPassword(text string) bool {
	name, port, _ := strings.Cut(text[:indexOrLength(text, "/?#")], ":")
	return !strings.HasPrefix(name, "[") && strings.Trim(port, "0123456789") != ""
}

func indexOrLength(text, chars string) int {
	if i := strings.IndexAny(text, chars); i >= 0 {
		return i
	}
	return len(text)
}
