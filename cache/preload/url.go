package preload

// url.go encodes URLs the way browsers send them (URL Standard). A different encoding would have a
// different cache key.

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"unicode"

	"golang.org/x/net/idna"

	"edgecdn/internal/authority"
	"edgecdn/internal/target"
)

// The printable ASCII characters that browsers escape. They disagree on "|"; this follows Chromium.
const (
	escapedInPath  = ` "<>^{|}` + "`"
	escapedInQuery = ` "<>'`
)

var (
	errURL          = errors.New("not an absolute http or https URL, such as https://www.example.com/logo.svg")
	errURLLength    = fmt.Errorf("the URL is longer than %d bytes", urlBytesMax)
	errURLCharacter = errors.New("the URL contains a tab, another control character or a byte that is not UTF-8")

	schemePrefix = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9+.-]*:`)
	// literalPathEscaper escapes a path so that url.URL.Path holds it as written. Otherwise net/url
	// would reject a lone "%", and would confuse %2F with "/" when it escapes the path again.
	literalPathEscaper = strings.NewReplacer("%", "%25", `\`, "/")
)

type browserURL struct{ scheme, host, target string }

// resolveAsBrowser resolves a reference in the document at base, which may be "".
func resolveAsBrowser(base, reference string) (browserURL, error) {
	if len(reference) > urlBytesMax {
		return browserURL{}, errURLLength
	}
	if strings.ContainsFunc(reference, func(r rune) bool { return r < ' ' || r == 0x7f }) {
		return browserURL{}, errURLCharacter
	}
	from, errBase := parseReference(base)
	u, err := parseReference(reference)
	if errBase != nil || err != nil {
		return browserURL{}, errURL
	}
	if u.Opaque != "" && base != "" {
		return browserURL{}, fmt.Errorf(`%.40q is read as a URL scheme: write "./" before a file name with a colon`, u.Scheme+":")
	}
	u = from.ResolveReference(u)
	host, ok := asciiHost(u)
	if !ok || u.User != nil || u.Scheme != "http" && u.Scheme != "https" {
		return browserURL{}, errURL
	}
	sent := escape(cmp.Or(u.Path, "/"), escapedInPath)
	if u.RawQuery != "" || u.ForceQuery {
		sent += "?" + escape(u.RawQuery, escapedInQuery)
	}
	if len(u.Scheme)+len("://")+len(host)+len(sent) > urlBytesMax {
		return browserURL{}, errURLLength
	}
	return browserURL{u.Scheme, host, target.Canonical(sent)}, nil
}

func parseReference(text string) (*url.URL, error) {
	text, _, _ = strings.Cut(text, "#")
	before, _, _ := strings.Cut(text, "?")
	query := text[len(before):]
	before = literalPathEscaper.Replace(target.Canonical(before))
	if before != "" && before[0] != '/' && !schemePrefix.MatchString(before) {
		before = "./" + before // net/url refuses a colon in the first segment
	}
	return url.Parse(before + query)
}

func asciiHost(u *url.URL) (host string, ok bool) {
	if !strings.ContainsFunc(u.Host, func(r rune) bool { return r > unicode.MaxASCII }) {
		return authority.Parse(u.Host, u.Scheme)
	}
	name, err := idna.Lookup.ToASCII(u.Hostname())
	if err != nil {
		return "", false
	}
	return authority.Parse(name+":"+u.Port(), u.Scheme)
}

// escape percent-encodes the characters in set and all that are not ASCII.
func escape(text, set string) string {
	var out []byte
	for _, c := range []byte(text) {
		if c > '~' || strings.IndexByte(set, c) >= 0 {
			out = fmt.Appendf(out, "%%%02X", c)
		} else {
			out = append(out, c)
		}
	}
	return string(out)
}
