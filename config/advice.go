package config

// advice.go suggests fixes for common mistakes in YAML syntax and in the names of keys.

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"
)

// syntaxHints match common YAML mistakes and give their fixes. A capture group is the text that needs
// quotes.
var syntaxHints = []struct {
	line   *regexp.Regexp
	advice string
}{
	{regexp.MustCompile(`^ *\t`), "indent with spaces, not with tabs"},
	{regexp.MustCompile("^ *```"), "remove this Markdown code fence"},
	{regexp.MustCompile(`(?:: |[\[,] *|- )(\*[^\s,\]}"]*)`), "a value that starts with * needs quotes around it"},
	{regexp.MustCompile(`(?:: |[\[,] *|- )(\[[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*\](?::\d+)?)`), "an IPv6 address in brackets needs quotes around it"},
	{regexp.MustCompile("(?:: |[\\[,] *|- )([@`%][^\\s,\\]}\"]*)"), "a value that starts with @, % or ` needs quotes around it"},
	{regexp.MustCompile(`: [^"'{\[#]*: `), "a value that contains a colon and a space needs quotes around it"},
}

// oddSpace matches a space that YAML takes for text, at a place where it expects an ordinary one: not in quotes
// or in a comment.
var oddSpace = regexp.MustCompile(`^(?:[ -]*|(?:[^#"']|"[^"]*"|'[^']*')*?[:,\[{] *)([^\P{Zs} ])`)

// oddSpaceAdvice names the first odd space in a line, or returns "". Text copied from a web page often has them.
func oddSpaceAdvice(line string) string {
	found := oddSpace.FindStringSubmatch(line)
	if found == nil {
		return ""
	}
	space, _ := utf8.DecodeRuneInString(found[1])
	name := "typographic space"
	if space == '\u00a0' || space == '\u202f' {
		name = "no-break space"
	}
	return fmt.Sprintf("replace the %s (%U) with an ordinary space", name, space)
}

// reportSyntaxError reports a YAML syntax error, with a hint for fixing it.
func (d *decoder) reportSyntaxError(file sourceFile, err error) {
	line, message := 0, err.Error()
	if at, ok := errors.AsType[*yaml.LoadError](err); ok {
		line, message = at.Mark.Line, at.Message
	}
	line, advice := d.lines[file.linesBefore:].syntaxAdvice(line)
	// A wildcard such as *.example.com or *:80 is no mistyped anchor.
	name, isAnchor := strings.CutPrefix(message, "unknown anchor '")
	if isAnchor && strings.IndexFunc(name, unicode.IsLetter) == 0 {
		advice = "correct the anchor's name, or else " + advice
	}
	d.add(Problem{file.name, line, "", "invalid YAML: " + strings.TrimPrefix(message, "yaml: ") + ": " + advice})
}

// fileLines is a text, split into lines.
type fileLines []string

// syntaxAdvice returns the likely line and fix of an error that the parser has noticed at a line.
func (lines fileLines) syntaxAdvice(noticedAt int) (line int, advice string) {
	if advice := oddSpaceAdvice(lines.text(noticedAt)); advice != "" {
		return noticedAt, advice
	}
	if advice := oddSpaceAdvice(lines.text(noticedAt - 1)); advice != "" {
		return noticedAt - 1, advice
	}
	for _, hint := range syntaxHints {
		found := hint.line.FindStringSubmatch(lines.text(noticedAt))
		if len(found) > 1 {
			return noticedAt, fmt.Sprintf("%s: write %q", hint.advice, found[1])
		}
		if found != nil {
			return noticedAt, hint.advice
		}
	}
	for line := noticedAt - 1; line > 0; line-- { // a key before an odd space begins a text of several lines
		if advice := oddSpaceAdvice(lines.text(line)); advice != "" {
			return line, advice
		}
	}
	return noticedAt, "check the indentation and quotes on this line and the previous line"
}

// text returns a line, or "" if there is none with that number.
func (lines fileLines) text(number int) string {
	if number < 1 || number > len(lines) {
		return ""
	}
	return lines[number-1]
}

// addressListKeys are the lists in which a bare number is probably meant as a port.
var addressListKeys = []string{"server.http", "server.https", "dns.listen"}

// formatListItem formats a scalar as a list item, for a suggested fix.
func formatListItem(path string, n *yaml.Node) string {
	if _, err := strconv.ParseUint(n.Value, 10, 16); err == nil && slices.Contains(addressListKeys, path) {
		return strconv.Quote(":" + n.Value)
	}
	if n.ShortTag() != "!!str" {
		return n.Value
	}
	return strconv.Quote(n.Value)
}

// unsupportedKeyAdvice maps keys that users know from other servers to the equivalent in edge.
var unsupportedKeyAdvice = map[string]string{
	"ttl":     "set the TTL with cache.freshness[].lifetime on a host, route or rule, such as cache: {freshness: [{lifetime: 1h}]}",
	"headers": "set headers with response.set or request.set on a host, route or rule, such as response: {set: {X-Frame-Options: DENY}}",
	"cors":    `set CORS headers with response.set on a host, route or rule, such as response: {set: {Access-Control-Allow-Origin: "*"}}`,
}

// adviceForUnknownKey returns advice on replacing the unknown key at path, or "". It gives none in
// sections that are not about HTTP responses, where ttl means something else.
func adviceForUnknownKey(key, path string) string {
	block := parentPath(path)
	if block == "" || block == "server" || strings.HasPrefix(block, "hosts[") ||
		strings.HasPrefix(block, "origins.") && !strings.HasSuffix(block, ".discover") {
		return unsupportedKeyAdvice[strings.ToLower(key)]
	}
	return ""
}
