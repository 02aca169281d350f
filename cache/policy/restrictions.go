package policy

// restrictions.go finds the directives that restrict caching, however a header is punctuated. A cache may always
// store less than it is allowed to, so a mistake costs hits instead of sharing a personal page.

import (
	"strings"

	"edgecdn/request/message"
)

// addRestrictions adds the restrictions that the named header mentions. It grants nothing.
func (c *directives) addRestrictions(fields []message.Field, name string) {
	found := mentionedDirectives(fields, name)
	if found.noStore && !c.noStore {
		c.noStore = true
		c.mustUnderstand = false // it would override no-store
	}
	c.noCache = c.noCache || found.noCache
	c.private = c.private || found.private
	c.noTransform = c.noTransform || found.noTransform
	if found.proxyRevalidate || (found.mustRevalidate && !c.mustRevalidate) {
		c.proxyRevalidate = true // must-revalidate would also allow sharing despite Authorization
	}
	if found.statedTTL() == 0 && c.statedTTL() != 0 {
		c.maxAge = 0
		c.sMaxAge = min(c.sMaxAge, 0)
	}
}

// mentionedDirectives takes each word outside a quoted value for a directive.
func mentionedDirectives(fields []message.Field, name string) directives {
	found := noDirectives()
	for i := range fields {
		if fields[i].Name != name {
			continue
		}
		for rest := fields[i].Value; rest != ""; {
			var word string
			word, rest = nextWord(rest)
			word = standardSpelling(word)
			switch {
			case strings.HasPrefix(rest, "=?0"): // false, in a structured field
			case negates(word, rest, "store"):
				found.noStore = true
			case strings.EqualFold(word, "max-age"), strings.EqualFold(word, "s-maxage"):
				if seconds := leadingNumber(rest); seconds != "" {
					found.set(word, seconds)
				}
			default:
				found.set(word, "")
				found.noCache = found.noCache || negates(word, rest, "cache")
				rest = skipQuotedValue(rest)
			}
		}
	}
	return found
}

// nextWord returns the first run of letters, with any hyphens and underscores inside it, and the text after it.
func nextWord(s string) (word, rest string) {
	start := 0
	for start < len(s) && !isWordCharacter(rune(s[start])) {
		start++
	}
	end := start
	for end < len(s) && isWordCharacter(rune(s[end])) {
		end++
	}
	return strings.Trim(s[start:end], "-_"), s[end:]
}

// standardSpelling corrects the hyphens of a directive, as in s-max-age or must_revalidate.
func standardSpelling(word string) string {
	for _, name := range [...]string{"max-age", "s-maxage", "must-revalidate", "proxy-revalidate", "no-transform"} {
		if hasSameLetters(word, name) {
			return name
		}
	}
	return word
}

// hasSameLetters compares a word with a directive's name, without the word's case, and without hyphens and underscores.
func hasSameLetters(word, name string) bool {
	for i := range len(word) {
		if word[i] == '-' || word[i] == '_' {
			continue
		}
		name = strings.TrimPrefix(name, "-")
		if name == "" || word[i]|0x20 != name[0] {
			return false
		}
		name = name[1:]
	}
	return name == ""
}

// negates reports whether word is "no" and a verb, with or without the hyphen. More may follow, as in
// no-store-remote. rest is the text after word.
func negates(word, rest, verb string) bool {
	if len(word) < 2 || !strings.EqualFold(word[:2], "no") {
		return false
	}
	if len(word) > 2 {
		rest = word[2:]
	}
	next, _ := nextWord(rest)
	if end := strings.IndexAny(next, "-_"); end >= 0 {
		next = next[:end]
	}
	return strings.EqualFold(next, verb)
}

func isWordCharacter(c rune) bool {
	return ('a' <= c && c <= 'z') || ('A' <= c && c <= 'Z') || c == '-' || c == '_'
}

func isDigit(c rune) bool { return '0' <= c && c <= '9' }

// leadingNumber returns the digits of a value such as "=60" or ": 60", or "".
func leadingNumber(s string) string {
	s = strings.TrimLeft(s, "=: \t\"'")
	return s[:len(s)-len(strings.TrimLeftFunc(s, isDigit))]
}

// skipQuotedValue skips a value such as ="a, b". In a="1, private, b="2", the second quote closes nothing.
func skipQuotedValue(s string) string {
	if !strings.HasPrefix(s, `="`) {
		return s
	}
	_, rest, closed := unquote(s[1:])
	if closed && (rest == "" || strings.IndexByte(",; \t", rest[0]) >= 0) {
		return rest
	}
	return s
}
