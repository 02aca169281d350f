package main

// purge_list.go parses lists of purge targets, including hand-written and CSV files.

import (
	"io"
	"regexp"
	"strings"

	"edgecdn/internal/textfile"
	"edgecdn/internal/unit"
	"edgecdn/purge"
)

// purgeListMax limits a list on standard input. It allows about ten million URLs.
const purgeListMax = unit.GiB

// urlSeparatorPattern matches a separator followed by the start of another URL.
var urlSeparatorPattern = regexp.MustCompile(`(?i)[,;]+"?https?://`)

// readTargets returns the targets in the arguments. For the argument "-" it reads standard input.
func (c *purgeCmd) readTargets(stdin io.Reader) (targets []string, err error) {
	for _, argument := range c.Targets {
		if argument != "-" {
			targets = append(targets, c.splitTargets(argument)...)
			continue
		}
		text, err := textfile.ReadFrom(stdin, "standard input", purgeListMax)
		if err != nil {
			return nil, err
		}
		if err := textfile.CheckUTF8("standard input", text); err != nil {
			return nil, err
		}
		if c.kind() == purge.Group { // no comments: a tag may begin with "#"
			for line := range strings.Lines(text) {
				if name := textfile.Trim(line); name != "" {
					targets = append(targets, name)
				}
			}
			continue
		}
		for _, line := range textfile.Lines(text) {
			targets = append(targets, c.splitTargets(line)...)
			if url, ok := c.firstColumn(line); ok {
				targets = append(targets, url)
			}
		}
	}
	for i := range targets {
		targets[i] = c.kind().Complete(targets[i])
	}
	return targets, nil
}

// firstColumn returns the first column of line if the line could be a CSV row that starts with a URL.
func (c *purgeCmd) firstColumn(line string) (url string, ok bool) {
	if c.kind() != purge.URL || strings.ContainsAny(line, " \t") || urlSeparatorPattern.MatchString(line) {
		return "", false
	}
	url, rest, ok := strings.Cut(line, ",")
	if !ok {
		url, rest, ok = strings.Cut(line, ";")
	}
	return strings.Trim(url, `"`), ok && strings.Trim(rest, `",;`) != ""
}

// splitTargets returns the targets in one line or argument, which may be quoted and separated by
// spaces, commas or semicolons. A URL may itself contain those punctuation marks, so an ambiguous item
// yields both the whole item and its parts.
func (c *purgeCmd) splitTargets(line string) (targets []string) {
	switch c.kind() {
	case purge.Group:
		return []string{line}
	case purge.Host:
		return strings.FieldsFunc(line, func(r rune) bool { return strings.ContainsRune(" \t,;\"", r) })
	}
	for item := range strings.FieldsSeq(line) {
		whole := strings.Trim(item, `"`)
		bare := strings.Trim(item, `",;`)
		parts := splitBefore(bare, urlSeparatorPattern.FindAllStringIndex(bare, -1))
		if _, problem := purge.URL.Parse(whole); len(parts) > 0 && whole != parts[0] && len(parts) <= 2 && problem == "" && !strings.Contains(whole, `"`) {
			targets = append(targets, whole)
		}
		targets = append(targets, parts...)
	}
	return targets
}

// splitBefore splits line at the matches of urlSeparatorPattern, and trims quotes and separators from
// each part.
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
