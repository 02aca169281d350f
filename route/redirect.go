package route

import (
	"fmt"
	"strings"

	"edgecdn/internal/authority"
)

// redirect is a compiled Redirect.
type redirect struct {
	scheme string     // "" for any
	path   *wildcards // nil for any
	when   *when      // nil for always
	to     []piece
	status int
}

// piece is a part of Redirect.To: literal text or a placeholder.
type piece struct {
	text        string
	placeholder byte // 'h'ost, 'p'ath, 'q'uery, 't'arget, 'r'est, '1' to '8'; 0: literal
}

var placeholders = []struct {
	name  string
	token byte
}{{"{host}", 'h'}, {"{path}", 'p'}, {"{query}", 'q'}, {"{target}", 't'}, {"{rest}", 'r'},
	{"{1}", '1'}, {"{2}", '2'}, {"{3}", '3'}, {"{4}", '4'}, {"{5}", '5'}, {"{6}", '6'}, {"{7}", '7'}, {"{8}", '8'}}

// redirectStatusDefault keeps method and body and may be remembered by clients
// (RFC 9110 15.4.9).
const redirectStatusDefault = 308

func compileRedirect(r *Redirect) redirect {
	out := redirect{scheme: r.Scheme, status: r.Status}
	if r.Path != "" {
		path := compilePath(r.Path)
		out.path = &path
	}
	if r.When.text() != "" {
		when := compileWhen(&r.When)
		out.when = &when
	}
	out.to, _ = parseTo(r.To)
	return out
}

// parseTo splits To into literals and placeholders.
func parseTo(to string) (pieces []piece, err error) {
next:
	for to != "" {
		i := strings.IndexByte(to, '{')
		if i < 0 {
			return append(pieces, piece{text: to}), nil
		}
		if i > 0 {
			pieces = append(pieces, piece{text: to[:i]})
			to = to[i:]
		}
		for _, p := range placeholders {
			if rest, ok := strings.CutPrefix(to, p.name); ok {
				pieces = append(pieces, piece{placeholder: p.token})
				to = rest
				continue next
			}
		}
		return nil, fmt.Errorf("unknown placeholder %q: use {host}, {path}, {query}, {target}, {rest} or {1} to {8}", to[:min(len(to), 12)])
	}
	return pieces, nil
}

// Redirect returns where a request is sent instead of being answered: the
// Location and the status of its host's first redirect that applies. One that
// would lead to the very URL that was asked for does not apply, so that
// "https://www.example.com{target}" moves all other names and schemes there.
// A path must match both raw and normalised.
//
// Whatever the client sent, the Location is one line of visible ASCII and, for a
// To that begins with "/", stays on this host.
func (r *Route) Redirect(req *Request) (location string, status int, ok bool) {
	if len(r.redirects) == 0 || req.Target == "" || req.Target[0] != '/' {
		return "", 0, false
	}
	path, query, _ := strings.Cut(req.Target, "?")
	var cleanBuffer, buffer [1024]byte
	clean := path
	if !isNormal(path) {
		clean = asString(appendNormal(cleanBuffer[:0], path))
	}
	for i := range r.redirects {
		rule := &r.redirects[i]
		var found captures
		if !rule.match(clean, req, nil) || !rule.match(path, req, &found) {
			continue
		}
		to, usable := appendExpanded(buffer[:0], rule.to, req.Host, req.Target, path, query, &found)
		if !usable || isSameURL(asString(to), req.Scheme, req.Host, req.Target) {
			continue
		}
		return string(to), rule.status, true
	}
	return "", 0, false
}

// match says whether the redirect is for a request, and what the wildcards of its path
// stand for.
func (r *redirect) match(path string, req *Request, found *captures) bool {
	if r.scheme != "" && r.scheme != req.Scheme || r.path != nil && !r.path.match(path, found) {
		return false
	}
	if r.when != nil {
		if !r.when.matches(path, req) {
			return false
		}
		if r.path == nil && r.when.all.checksPath {
			return r.when.all.hasPath(path, found)
		}
	}
	if r.path == nil && found != nil {
		found.begin[0], found.end[0], found.n = min(1, len(path)), len(path), 1
	}
	return true
}

// appendTo fills the placeholders in. It reports false where a host is wanted
// and the request had none that could be written.
func appendExpanded(dst []byte, pieces []piece, host, target, path, query string, found *captures) ([]byte, bool) {
	for i, p := range pieces {
		switch p.placeholder {
		case 0:
			dst = append(dst, p.text...)
		case 'h':
			name := authority.WithoutPort(host)
			if name == "" || !isPlainHost(name) {
				return dst, false
			}
			dst = append(dst, name...)
		case 'p':
			dst = appendURLPart(dst, path)
		case 'q':
			endsQuery := i == len(pieces)-1 || strings.HasPrefix(pieces[i+1].text, "#")
			if query == "" && endsQuery && len(dst) > 0 && (dst[len(dst)-1] == '?' || strings.HasSuffix(pieces[i-1].text, "&")) {
				dst = dst[:len(dst)-1]
			}
			dst = appendVisible(dst, query)
		case 't':
			dst = appendURLPart(dst, target)
		case 'r':
			dst = appendURLPart(dst, found.text(path, found.n-1))
		default:
			dst = appendURLPart(dst, found.text(path, int(p.placeholder-'1')))
		}
	}
	return keepOnHost(dst), true
}

// appendURLPart appends a part of the client's URL. In a query it stays one value.
func appendURLPart(dst []byte, text string) []byte {
	inQuery := strings.Contains(asString(dst), "?")
	for {
		i := strings.IndexAny(text, "&;+")
		if !inQuery || i < 0 {
			return appendVisible(dst, text)
		}
		dst = append(appendVisible(dst, text[:i]), '%', upperHex[text[i]>>4], upperHex[text[i]&15])
		text = text[i+1:]
	}
}

// sameHost makes "//evil.example" and "/\evil.example", which browsers read as
// another host (RFC 3986 4.2), start with one "/".
func keepOnHost(location []byte) []byte {
	if len(location) == 0 || location[0] != '/' {
		return location
	}
	n := 1
	for n < len(location) && (location[n] == '/' || location[n] == '\\') {
		n++
	}
	return location[:1+copy(location[1:], location[n:])]
}

// appendVisible escapes what could end the field line or the URL.
func appendVisible(dst []byte, s string) []byte {
	for i := range len(s) {
		switch c := s[i]; {
		case c <= ' ' || c >= 0x7f || c == '"' || c == '<' || c == '>' || c == '#':
			dst = append(dst, '%', upperHex[c>>4], upperHex[c&15])
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// leadsBack reports whether location is the URL that was asked for.
func isSameURL(location, scheme, host, target string) bool {
	if rest, ok := strings.CutPrefix(location, scheme); ok {
		if rest, ok = strings.CutPrefix(rest, "://"); ok {
			if rest, ok = strings.CutPrefix(rest, host); ok {
				return rest == target || rest == "" && target == "/"
			}
		}
	}
	return location == target
}
