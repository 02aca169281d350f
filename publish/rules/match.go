package rules

// Paths and patterns, as both files write them.

import (
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// URL is what a client requested. Host may have a port, and Path and Query are escaped.
type URL struct{ Scheme, Host, Path, Query string }

// canonical gives all spellings of a path one form, whose parts are safe to put in a Location.
func canonical(path string) string {
	segments := strings.Split(path, "/")
	for i, segment := range segments {
		if decoded, err := url.PathUnescape(segment); err == nil {
			segment = decoded
		}
		escaped := (&url.URL{Path: "/" + norm.NFC.String(segment)}).EscapedPath()
		segments[i] = strings.ReplaceAll(escaped[1:], "/", "%2F")
	}
	return strings.Join(segments, "/")
}

// source is the URLs to which a rule applies.
type source struct {
	scheme, host string   // "" for all
	exact        string   // canonical, without a final slash
	pattern      *pattern // nil for an exact path
}

var (
	absoluteURL = regexp.MustCompile(`^(?i)(https?)://([^/?#]*)`)
	hostName    = regexp.MustCompile(`^[a-z0-9_.-]+$`)
	wildcard    = regexp.MustCompile(`\*|/:[A-Za-z]\w*`)
	placeholder = regexp.MustCompile(`:[A-Za-z]\w*`)
)

func parseSource(text string) (s source, err error) {
	if m := absoluteURL.FindStringSubmatch(text); m != nil {
		s.scheme, s.host, text = strings.ToLower(m[1]), strings.ToLower(m[2]), "/"+strings.TrimPrefix(text[len(m[0]):], "/")
		if !hostName.MatchString(s.host) {
			return s, errors.New("the host must be an ASCII name without a port or placeholder")
		}
	}
	wildcards := wildcard.FindAllStringIndex(text, placeholdersMax+1)
	switch {
	case !utf8.ValidString(text):
		return s, errNotUTF8
	case !strings.HasPrefix(text, "/") && !strings.HasPrefix(text, "*"):
		return s, errors.New("the path must begin with /")
	case strings.ContainsAny(text, "?#"):
		return s, errors.New("a query or fragment cannot be matched")
	case len(text) > urlBytesMax || len(wildcards) > placeholdersMax:
		return s, fmt.Errorf("the path has more than %d bytes or %d placeholders", urlBytesMax, placeholdersMax)
	case wildcards == nil:
		s.exact = strings.TrimSuffix(canonical(text), "/")
		return s, nil
	}
	s.pattern = compilePattern(strings.TrimSuffix(text, "/"), wildcards)
	return s, nil
}

// bytes estimates the memory that s refers to.
func (s *source) bytes() int {
	n := len(s.host) + len(s.exact)
	if s.pattern != nil {
		n += len(s.pattern.prefix)
		for _, w := range s.pattern.parts {
			n += itemBytes + len(w.literal)
		}
	}
	return n
}

// usedIn reports whether text has one of the source's placeholders.
func (s *source) usedIn(text string) bool {
	return s.pattern != nil && slices.ContainsFunc(placeholder.FindAllString(text, -1), func(name string) bool {
		return s.pattern.index(name[1:]) >= 0
	})
}

// table has the rules of one file.
type table[T any] struct {
	rules    []entry[T]
	exact    map[string][]int // indexes of rules
	patterns []int
	hasHosts bool
	steps    int // of all patterns
	bytes    int // see Set.Bytes
}

type entry[T any] struct {
	source
	action T
}

func (t *table[T]) add(s source, action T) error {
	if t.exact == nil {
		t.exact = map[string][]int{}
	}
	if t.bytes += ruleBytes + s.bytes(); s.pattern == nil {
		t.exact[s.exact] = append(t.exact[s.exact], len(t.rules))
	} else {
		t.patterns = append(t.patterns, len(t.rules))
		t.steps += s.pattern.steps()
	}
	t.rules, t.hasHosts = append(t.rules, entry[T]{s, action}), t.hasHosts || s.host != ""
	if len(t.patterns) > patternsMax || len(t.rules)-len(t.patterns) > exactMax {
		return fmt.Errorf("too many rules: the limits are %d exact paths and %d patterns", exactMax, patternsMax)
	}
	return nil
}

// matching returns the rules for u, in the order of the file.
func (t *table[T]) matching(u URL) (found []*entry[T]) {
	if len(t.rules) == 0 {
		return nil
	}
	path, host := canonical(u.Path), strings.TrimSuffix((&url.URL{Host: u.Host}).Hostname(), ".")
	candidates := slices.Concat(t.exact[strings.TrimSuffix(path, "/")], t.patterns)
	slices.Sort(candidates)
	for _, i := range candidates {
		e := &t.rules[i]
		if (e.host == "" || e.host == host && e.scheme == u.Scheme) && (e.pattern == nil || e.pattern.match(path, nil)) {
			found = append(found, e)
		}
	}
	return found
}
