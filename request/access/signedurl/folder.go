package signedurl

// folder.go handles tokens that open a whole folder: PREFIX/EXPIRES/DEPTH/SIGNATURE before the path.
// The folder is the first DEPTH segments of that path. Relative links keep the token.

import (
	"strconv"
	"strings"

	"edgecdn/internal/authority"
	"edgecdn/internal/buffers"
	"edgecdn/internal/target"
)

const (
	// InPath is the value of Config.Signature that selects folder tokens.
	InPath        = "path"
	prefixDefault = "/t"
	// folderTextDefault differs from textDefault, so that a link to a folder's index is no token for its files.
	folderTextDefault = "folder {expires} {host}{folder}"
	depthDigits       = 2
)

// Token is an unverified folder token. The zero value stands for none.
type Token struct {
	// Text is the token as sent, from its prefix to its signature.
	Text string
	// Folder is the part of the path that the token claims, as sent and with its final slash. It is "" if the
	// path has too few segments.
	Folder             string
	expires, signature string
}

// Prefix returns the path that precedes the Verifier's tokens, or "" if its signatures are in the query.
func (s *Verifier) Prefix() string { return s.prefix }

// CutToken splits a request target into a token with one of the prefixes, if it has one, and the rest.
func CutToken(sent string, prefixes []string) (_ Token, rest string) {
	for _, prefix := range prefixes {
		path, _, _ := strings.Cut(sent, "?")
		after, ok := strings.CutPrefix(path, prefix)
		if !ok || !strings.HasPrefix(after, "/") {
			continue
		}
		expires, after, _ := strings.Cut(after[1:], "/")
		depth, after, _ := strings.Cut(after, "/")
		signature, after, ok := strings.Cut(after, "/")
		if ok && isNumber(expires, expiryDigits) && isNumber(depth, depthDigits) {
			start := len(path) - len(after) - 1
			segments, _ := strconv.Atoi(depth)
			return Token{sent[:start], firstSegments(path[start:], segments), expires, signature}, sent[start:]
		}
	}
	return Token{}, sent
}

func isNumber(s string, digitsMax int) bool {
	return s != "" && len(s) <= digitsMax && strings.Trim(s, "0123456789") == ""
}

// firstSegments returns path up to the slash after its nth segment, or "" if there is none.
func firstSegments(path string, n int) string {
	for i := range len(path) {
		if path[i] == '/' {
			if n--; n < 0 {
				return path[:i+1]
			}
		}
	}
	return ""
}

// isInside reports whether every origin reads the target as something below folder. That includes origins
// that decode twice, drop tabs and line ends, or ignore what follows "..". The folder itself is outside: /a/ may
// be served from /a.html.
func isInside(folder, sent string) bool {
	path, _, _ := strings.Cut(sent, "?")
	name, ok := strings.CutPrefix(path, folder)
	var once, twice [512]byte
	name = buffers.UnsafeString(appendUnescaped(twice[:0], buffers.UnsafeString(appendUnescaped(once[:0], name))))
	name = strings.TrimPrefix(name, ".") // one dot does not make a name
	return ok && folder != "" && name != "" && !strings.ContainsAny(name[:1], "./\\;?#\x00") && !target.HasDotSegment(path) &&
		!strings.ContainsAny(name, "\t\r\n") && !strings.Contains(name, "/..") && !strings.Contains(name, `\..`)
}

// AppendMaskedTokens appends a URL with "***" for the signatures of its tokens. It goes by their shape, so
// it also finds them in damaged links, and in links that are escaped inside a parameter.
func AppendMaskedTokens(b []byte, url string) []byte {
	var expires, depth string // the two segments before the current one
	for url != "" {
		end, next := 0, 0
		for ; end < len(url); end++ {
			if n := escapedSlashLength(url[end:]); n > 0 {
				next = end + n
				break
			}
			if next = end + 1; url[end] == '/' || url[end] == '?' {
				break
			}
		}
		if end > 0 && len(expires) == expiryDigits && isNumber(expires, expiryDigits) && isNumber(depth, depthDigits) {
			b = append(append(b, "***"...), url[end:next]...)
		} else {
			b = append(b, url[:next]...)
		}
		if end > 0 {
			expires, depth = depth, url[:end]
		}
		url = url[next:]
	}
	return b
}

// escapedSlashLength returns the length of the slash that s begins with, if it is escaped once or more often. Otherwise it returns 0.
func escapedSlashLength(s string) int {
	if s[0] != '%' && s[0] != '\\' {
		return 0
	}
	return authority.PrefixLength(s, "/")
}
