package graphql

// document.go scans documents (GraphQL, October 2021, section 2.1).

import (
	"strings"
	"unicode"
)

// normalise returns the tokens of a document, each followed by a space. It keeps the order of fields,
// which determines their order in the result. Every definition must be a query or a fragment.
func normalise(document string) (string, error) {
	var b strings.Builder
	b.Grow(len(document))
	depth, previous := 0, "}"
	for document != "" {
		n := tokenLength(document)
		if n == 0 {
			return "", ErrInvalid
		}
		token := document[:n]
		document = document[n:]
		if strings.IndexByte(" \t\r\n,#", token[0]) >= 0 {
			continue
		}
		if depth == 0 && previous == "}" && token != "{" && token != "query" && token != "fragment" ||
			previous == "@" && (token == "defer" || token == "stream" || token == "live") {
			return "", ErrNotQuery
		}
		switch token {
		case "{", "(", "[":
			depth++
		case "}", ")", "]":
			if depth--; depth < 0 {
				return "", ErrInvalid
			}
		}
		b.WriteString(token)
		b.WriteByte(' ')
		previous = token
	}
	if depth != 0 || previous != "}" || b.Len() == 0 {
		return "", ErrInvalid
	}
	return b.String(), nil
}

// tokenLength returns the length of the first token, which may be an ignored token, or 0 if it is
// invalid.
func tokenLength(s string) int {
	switch c := s[0]; {
	case strings.IndexByte(" \t\r\n,!$&():=@[]{|}", c) >= 0:
		return 1
	case strings.HasPrefix(s, "..."):
		return 3
	case c == '#':
		return commentLength(s)
	case strings.HasPrefix(s, `"""`):
		return blockStringLength(s)
	case c == '"':
		return stringLength(s)
	case c == '-' || '0' <= c && c <= '9':
		return wordLength(s, "+-.")
	}
	return wordLength(s, "")
}

// commentLength returns the length of a comment, or 0 if it contains a character that only some servers
// treat as its end.
func commentLength(s string) int {
	line, _, _ := strings.Cut(s, "\n")
	for _, c := range strings.TrimSuffix(line, "\r") {
		if unicode.IsControl(c) && c != '\t' || c == '\u2028' || c == '\u2029' {
			return 0
		}
	}
	return len(line)
}

func blockStringLength(s string) int {
	for i := 3; i < len(s); i++ {
		if strings.HasPrefix(s[i:], `\"""`) {
			i += 3
		} else if strings.HasPrefix(s[i:], `"""`) {
			return i + 3
		}
	}
	return 0
}

func stringLength(s string) int {
	for i := 1; i < len(s) && s[i] != '\n' && s[i] != '\r'; i++ {
		switch s[i] {
		case '\\':
			i++
		case '"':
			return i + 1
		}
	}
	return 0
}

// wordLength counts the leading letters, digits, underscores and characters of extra.
func wordLength(s, extra string) int {
	for i := range len(s) {
		c := s[i]
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_' || strings.IndexByte(extra, c) >= 0) {
			return i
		}
	}
	return len(s)
}

func isName(s string) bool { return s != "" && wordLength(s, "") == len(s) }
