package purge

// typed.go completes targets as people type them.

import (
	"cmp"
	"regexp"
	"strings"
	"unicode"

	"edgecdn/internal/typed"
)

// plausibleHost keeps a file name such as static/app.js from being read as a URL.
var plausibleHost = regexp.MustCompile(`^(localhost|[\w-]+(\.[\w-]+)+|\[[\da-f:.]+\])(:\d+)?$`)

// Complete returns a target in the form that Parse requires: with or without a scheme, and in ASCII. A purge
// covers both schemes. Text that may mean something else, such as two URLs on a line, is left for Parse to refuse.
func (k Kind) Complete(text string) string {
	text = typed.Text(text)
	u := typed.SplitURL(text)
	isUnclear := strings.ContainsFunc(text, func(c rune) bool {
		return c == '#' || c == unicode.ReplacementChar || !unicode.IsGraphic(c) || unicode.IsSpace(c)
	})
	switch {
	case k == Group || isUnclear || !u.IsHTTP():
		return text
	case k == Host:
		return typed.Host(text)
	case k == Prefix:
		return u.Authority + u.Target
	case u.Scheme == "" && (!plausibleHost.MatchString(u.Authority) || !strings.HasPrefix(u.Target, "/")):
		return text
	case strings.HasSuffix(u.Authority, ":80"):
		return cmp.Or(u.Scheme, "http") + "://" + u.Authority + u.Target
	}
	return cmp.Or(u.Scheme, "https") + "://" + u.Authority + u.Target
}
