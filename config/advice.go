package config

// advice.go suggests fixes for common mistakes in YAML syntax and in the names of keys.

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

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
	{regexp.MustCompile("\u00a0"), "replace the no-break space (U+00A0) with an ordinary space"},
	{regexp.MustCompile(`(?:: |[\[,] *|- )(\*[^\s,\]}"]*)`), "a value that starts with * needs quotes around it"},
	{regexp.MustCompile(`(?:: |[\[,] *|- )(\[[0-9A-Fa-f:.]*:[0-9A-Fa-f:.]*\](?::\d+)?)`), "an IPv6 address in brackets needs quotes around it"},
	{regexp.MustCompile("(?:: |[\\[,] *|- )([@`%][^\\s,\\]}\"]*)"), "a value that starts with @, % or ` needs quotes around it"},
	{regexp.MustCompile(`: [^"'{\[#]*: `), "a value that contains a colon and a space needs quotes around it"},
}

// reportSyntaxError reports a YAML syntax error, with a hint for fixing it.
func (d *decoder) reportSyntaxError(err error, text string) {
	line, message := 0, err.Error()
	if at, ok := errors.AsType[*yaml.LoadError](err); ok {
		line, message = at.Mark.Line, at.Message
	}
	advice := "check the indentation and quotes on this line and the previous line"
	lines := strings.Split(text, "\n")
	for _, hint := range syntaxHints {
		if line < 1 || line > len(lines) {
			break
		}
		found := hint.line.FindStringSubmatch(lines[line-1])
		if found == nil {
			continue
		}
		advice = hint.advice
		if len(found) > 1 {
			advice += fmt.Sprintf(": write %q", found[1])
		}
		break
	}
	d.decodeError(line, "", "invalid YAML: %s: %s", strings.TrimPrefix(message, "yaml: "), advice)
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
