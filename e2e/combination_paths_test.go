package e2e

// How the visitors of the combination test spell a path, and how its origins normalise one.

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"

	"golang.org/x/text/unicode/norm"
)

// pathSpellings each return another path under which some origin serves the same file.
var pathSpellings = func() []func(string) string {
	all := []func(string) string{
		func(p string) string { return p },
		strings.ToUpper,
		strings.ToLower,
		func(p string) string { return strings.TrimSuffix(p, ".html") },
		func(p string) string { return strings.TrimSuffix(p, ".html") + "/" },
		func(p string) string { return strings.TrimSuffix(p, "index.html") },
		func(p string) string { return strings.TrimSuffix(p, "/index.html") },
		func(p string) string { return strings.TrimSuffix(p, "index.htm") },
		strings.NewReplacer("/404.html", "/missing").Replace,
		func(p string) string { return escapedPath(norm.NFD.String(decodedPath(p))) },
		func(p string) string { return fmt.Sprintf("/%%%02x%s", p[1], p[2:]) },
		strings.NewReplacer("@", "%40", "%2B", "+", "%20", "+").Replace,
		strings.NewReplacer(".", "%2E").Replace,
	}
	for _, prefix := range []string{"/", "/.", "/..", "/;a", "/x/..", "/open/..", "/open/%2e%2E", "/open/..;", "/x%5Cy/..", `/x\y/..`, "/x%2Fy/..", "/x//..", "/open%2F.."} {
		all = append(all, func(p string) string { return prefix + p })
	}
	for _, suffix := range []string{"/", "/.", "/x", "/x/..", ";a", ";.css", ".gz", "%2F"} {
		all = append(all, func(p string) string { return p + suffix })
	}
	for _, slash := range []string{"//", "%2F", "%5C", ";a/", "/./"} {
		all = append(all, func(p string) string { return "/" + strings.Replace(p[1:], "/", slash, 1) })
	}
	return all
}()

var pathParameters, pathInfo = regexp.MustCompile(`;[^/]*`), regexp.MustCompile(`\.php/.*`)

// pathNormalisers imitate the path normalisation of common servers. Two paths name the same resource if
// they normalise to the same string.
var pathNormalisers = []struct {
	name string
	read func(string) string
}{
	{"paths as nginx with PHP", func(p string) string { return pathInfo.ReplaceAllString(path.Clean(decodedPath(p)), ".php") }},
	{"paths as Express", func(p string) string { return strings.ToLower(decodedPath(path.Clean(p))) }},
	{"paths as Tomcat", func(p string) string { return path.Clean(decodedPath(pathParameters.ReplaceAllString(p, ""))) }},
	{"paths as a desktop file system", func(p string) string {
		return path.Clean(strings.ToLower(norm.NFC.String(strings.ReplaceAll(decodedPath(p), `\`, "/"))))
	}},
}

// escapedPath returns the spelling that links and the configuration use.
func escapedPath(p string) string {
	return strings.ReplaceAll((&url.URL{Path: p}).EscapedPath(), "+", "%2B")
}

func decodedPath(p string) string {
	if decoded, err := url.PathUnescape(p); err == nil {
		return decoded
	}
	return p
}
