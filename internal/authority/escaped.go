package authority

// escaped.go finds credentials in URLs that are nested in other URLs or in JSON, and so are escaped once or more.

import (
	"strconv"
	"strings"
)

// Char is a character of a URL, however it is spelled.
type Char struct {
	Value  byte
	Length int // of its spelling; 0 at the end of the text
	Depth  int // how often it is percent-encoded
}

// FirstChar decodes the start of text. "/" is also spelled "%2F", "%252F", `\/`, `\u002f` or "%5Cu002f".
func FirstChar(text string) Char {
	c := firstPercentEncoded(text)
	if c.Value != '\\' {
		return c
	}
	length := c.Length
	next := firstPercentEncoded(text[length:])
	for count := 1; next.Value == '\\' && count < depthMax; count++ { // JSON within JSON
		length += next.Length
		next = firstPercentEncoded(text[length:])
	}
	if next.Value == '/' {
		return Char{'/', length + next.Length, next.Depth}
	}
	if digits, ok := strings.CutPrefix(text[length:], "u00"); ok && startsWithHex(digits) {
		return Char{hexValue(digits), length + len("u0000"), c.Depth}
	}
	return c
}

// depthMax is beyond any chain of redirects, and keeps the cost of a text linear.
const depthMax = 16

func firstPercentEncoded(text string) Char {
	if text == "" {
		return Char{}
	}
	c := Char{Value: text[0], Length: 1}
	for c.Value == '%' && c.Depth < depthMax && startsWithHex(text[c.Length:]) {
		c = Char{hexValue(text[c.Length:]), c.Length + 2, c.Depth + 1}
	}
	return c
}

func startsWithHex(text string) bool {
	isHex := func(c byte) bool { return ('0' <= c && c <= '9') || ('a' <= c|0x20 && c|0x20 <= 'f') }
	return len(text) >= 2 && isHex(text[0]) && isHex(text[1])
}

func hexValue(text string) byte {
	value, _ := strconv.ParseUint(text[:2], 16, 8) // the caller has checked the digits
	return byte(value)
}

// PrefixLength returns the length of the spelling of prefix with which text begins, or 0. It ignores case.
func PrefixLength(text, prefix string) (length int) {
	lower := func(c byte) byte {
		if 'A' <= c && c <= 'Z' {
			return c + 'a' - 'A'
		}
		return c
	}
	for i := range len(prefix) {
		c := FirstChar(text[length:])
		if c.Length == 0 || lower(c.Value) != lower(prefix[i]) {
			return 0
		}
		length += c.Length
	}
	return length
}

// appendMaskedEscaped is like AppendMasked, for the URLs in which "://" or "@" is escaped.
func appendMaskedEscaped(b []byte, text string) []byte {
	copied := 0
	for i := 0; i < len(text); {
		c := FirstChar(text[i:])
		length := 0
		if c.Value == ':' {
			length = PrefixLength(text[i:], "://")
		}
		if length == 0 {
			i += c.Length
			continue
		}
		depth := max(c.Depth, FirstChar(text[i+c.Length:]).Depth) // some encoders spare the colon, and some the slashes
		i += length
		userinfo, examined := userinfoLength(text[i:], depth, length > len("://"))
		if userinfo > 0 {
			b = append(append(b, text[copied:i]...), "***"...)
			copied = i + userinfo
		}
		i += examined
	}
	return append(b, text[copied:]...)
}

// userinfoLength returns the length of the userinfo with which an authority begins, or 0, and how much of text holds
// no other URL. The URL is percent-encoded depth times, so a delimiter that is encoded more often is part of a password.
func userinfoLength(text string, depth int, isEscaped bool) (length, examined int) {
	hasColon, hasPassword := false, false
	for i := 0; i < len(text); {
		c := FirstChar(text[i:])
		endsAuthority := c.Depth <= depth && strings.IndexByte(`/?#" `, c.Value) >= 0
		// The text around an escaped URL ends it. Its own delimiters do not, if they are within a password.
		isWithinPassword := isEscaped && hasPassword && length == 0 && c.Depth > 0 && c.Value != '"'
		switch {
		case c.Length == 1 && c.Value == '&', endsAuthority && !isWithinPassword:
			return length, i
		case c.Value == '@':
			length = i
		case c.Value == ':' && c.Depth <= depth && PrefixLength(text[i:], "://") > 0:
			return length, i
		case c.Value == ':':
			hasColon = FirstChar(text).Value != '['
		case hasColon && (c.Value < '0' || c.Value > '9'):
			hasPassword = true
		}
		i += c.Length
	}
	return length, len(text)
}
