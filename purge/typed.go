package purge

// typed.go reads targets as people type them, for the dashboard and the command.

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"edgecdn/internal/textfile"
	"edgecdn/internal/typed"
)

var (
	// plausibleHost keeps a file name such as static/app.js from being read as a URL.
	plausibleHost = regexp.MustCompile(`^(localhost|[\w-]+(\.[\w-]+)+|\[[\da-f:.]+\])(:\d+)?$`)
	// nextURL matches separators, and in its group the start of another URL: a scheme, or a host and a slash.
	nextURL = regexp.MustCompile(`(?i)[,;\s][,;\s"]*(https?://|(localhost|[\pL\d.-]+\.\pL{2,}|\d+(\.\d+){3})(:\d+)?/)`)
	// separatingSpace matches a space that is more likely between two things than in a file's name.
	separatingSpace = regexp.MustCompile(`(?i)[,;"] | (["/]|https?://)`)
)

// ReadList returns the targets in a list, which may be hand-written or a CSV file. Parse may still refuse them.
func (k Kind) ReadList(text string) (targets []string) {
	if k == Group { // no comments: a tag may begin with "#"
		for line := range strings.Lines(text) {
			targets = append(targets, k.Split(line)...)
		}
		return targets
	}
	for _, line := range textfile.Lines(text) {
		targets = append(targets, k.Split(line)...)
		column, rest, isRow := strings.Cut(line, ",")
		if !isRow {
			column, rest, _ = strings.Cut(line, ";")
		}
		if k == URL && strings.Trim(rest, `",;`) != "" && !nextURL.MatchString(line) {
			targets = append(targets, k.Split(column)...)
		}
	}
	return targets
}

// Split returns the targets in one line or argument. A separator may also belong to a target, so an ambiguous line
// yields both the whole and its parts.
func (k Kind) Split(line string) (targets []string) {
	whole := typed.Text(line)
	parts, around := strings.Split(whole, ","), " "
	switch k {
	case Host:
		parts, around = typed.List(whole), `"`
	case URL, Prefix:
		whole = strings.Trim(whole, `"`)
		parts, around = strings.Split(nextURL.ReplaceAllString(whole, "\n$1"), "\n"), ` ",;`
	}
	for _, part := range parts {
		if part = strings.Trim(part, around); part != "" {
			targets = append(targets, k.completeWithSpaces(part))
		}
	}
	whole = k.completeWithSpaces(whole)
	_, problem := k.Parse(whole)
	if k != Host && problem == "" && !slices.Contains(targets, whole) && (k == Group || !strings.Contains(whole, `"`)) {
		return append([]string{whole}, targets...)
	}
	return targets
}

// completeWithSpaces is Complete for a path that may have spaces, as a browser shows it.
func (k Kind) completeWithSpaces(text string) string {
	if k != Group && !separatingSpace.MatchString(text) {
		text = strings.ReplaceAll(text, " ", "%20")
	}
	return k.Complete(text)
}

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
