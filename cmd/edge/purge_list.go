package main

// purge_list.go reads what is to be purged as people list it.

import (
	"io"
	"regexp"
	"strings"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
	"edgecdn/purge"
)

// purgeListMax bounds a list on standard input: some ten million URLs.
const purgeListMax = unit.GiB

// nextURL is where another URL begins in a line of several.
var nextURL = regexp.MustCompile(`(?i)[,;]+"?https?://`)

// list returns the targets of the arguments and, for "-", of standard input.
func (c *purgeCmd) readTargets(stdin io.Reader) (targets []string, err error) {
	for _, argument := range c.Targets {
		if argument != "-" {
			targets = append(targets, c.split(argument)...)
			continue
		}
		text, err := textfile.ReadFrom(stdin, "standard input", purgeListMax)
		if err != nil {
			return nil, err
		}
		if err := textfile.CheckUTF8("standard input", text); err != nil {
			return nil, err
		}
		if c.kind() == purge.Group { // whose names may begin with "#"
			for line := range strings.Lines(text) {
				if name := textfile.Trim(line); name != "" {
					targets = append(targets, name)
				}
			}
			continue
		}
		for _, line := range textfile.Lines(text) {
			targets = append(targets, c.split(line)...)
			if url, ok := c.firstColumn(line); ok {
				targets = append(targets, url)
			}
		}
	}
	for i := range targets {
		targets[i] = c.adjustScheme(targets[i])
	}
	return targets, nil
}

var (
	httpScheme = regexp.MustCompile(`(?i)^https?://`)
	// hostAndPath does not match file names such as logo.svg or static/app.js.
	hostAndPath = regexp.MustCompile(`^(localhost|[\w-]+(\.[\w-]+)+|\[[\da-fA-F:.]+\])(:\d+)?/`)
)

// fitScheme adds or removes the scheme as the API requires. A purge always covers both schemes.
func (c *purgeCmd) adjustScheme(target string) string {
	switch host := hostAndPath.FindString(target); {
	case c.Prefix:
		return httpScheme.ReplaceAllString(target, "")
	case c.Host:
		return strings.TrimSuffix(httpScheme.ReplaceAllString(target, ""), "/")
	case c.kind() != purge.URL || host == "":
		return target
	case strings.HasSuffix(host, ":80/"):
		return "http://" + target
	}
	return "https://" + target
}

// firstColumn returns the URL in a line of a table, where it may be one.
func (c *purgeCmd) firstColumn(line string) (url string, ok bool) {
	if c.kind() != purge.URL || strings.ContainsAny(line, " \t") || nextURL.MatchString(line) {
		return "", false
	}
	url, rest, ok := strings.Cut(line, ",")
	if !ok {
		url, rest, ok = strings.Cut(line, ";")
	}
	return strings.Trim(url, `"`), ok && strings.Trim(rest, `",;`) != ""
}

// split returns what one line or argument names: usually itself. Lists have commas,
// semicolons and quotes, too. A URL may have commas of its own: where it is not certain
// whose one is, both that can be meant are purged.
func (c *purgeCmd) split(line string) (targets []string) {
	switch c.kind() {
	case purge.Group:
		return []string{line}
	case purge.Host:
		return strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t,;\"", r) })
	}
	for item := range strings.FieldsSeq(line) {
		whole := strings.Trim(item, `"`)
		bare := strings.Trim(item, `",;`)
		parts := splitBefore(bare, nextURL.FindAllStringIndex(bare, -1))
		if _, problem := purge.URL.Parse(whole); len(parts) > 0 && whole != parts[0] && len(parts) <= 2 && problem == "" && !strings.Contains(whole, `"`) {
			targets = append(targets, whole)
		}
		targets = append(targets, parts...)
	}
	return targets
}

// splitBefore cuts a line at separators that another URL follows.
func splitBefore(line string, next [][]int) (parts []string) {
	begin := 0
	for _, at := range append(next, []int{len(line), len(line)}) {
		if part := strings.Trim(line[begin:at[0]], `",;`); part != "" {
			parts = append(parts, part)
		}
		begin = at[0]
	}
	return parts
}
