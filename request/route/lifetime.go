package route

import (
	"slices"
	"strconv"
	"strings"
	"time"
)

// lifetime is a compiled Freshness rule.
type lifetime struct {
	statusCodes     []int  // exact status codes
	statusClassMask uint16 // bit 4 for 4xx
	types           []string
	ttl             time.Duration
	max             time.Duration // 0 for no limit
	force           bool
	noTTL           bool // the rule leaves the TTL unchanged
	ignored         Ignored
	cacheControl    string // sent to clients
}

// Ignored is a set of the origin's caching restrictions that the cache ignores.
type Ignored uint8

// The values of freshness[].ignore.
const (
	IgnoreNoCache Ignored = 1 << iota
	IgnoreNoStore
	IgnorePrivate
	IgnoreVary
)

var ignorableDirectives = map[string]Ignored{"no-cache": IgnoreNoCache, "no-store": IgnoreNoStore, "private": IgnorePrivate, "vary": IgnoreVary}

// statusDefault is the status that a freshness rule matches if it lists none.
const statusDefault = "200"

func compileLifetimes(rules []Freshness) []lifetime {
	out := make([]lifetime, 0, len(rules))
	for _, rule := range rules {
		l := lifetime{ttl: rule.Lifetime, max: rule.Max, force: rule.Force, cacheControl: rule.CacheControl}
		l.noTTL = rule.Lifetime == 0 && !rule.Force && (rule.CacheControl != "" || rule.Ignore != nil || rule.Max != 0)
		for _, name := range rule.Ignore {
			l.ignored |= ignorableDirectives[strings.ToLower(name)]
		}
		for _, status := range rule.Status {
			code, class, _ := parseStatus(status)
			if class != 0 {
				l.statusClassMask |= 1 << class
			} else {
				l.statusCodes = append(l.statusCodes, code)
			}
		}
		l.types = compileTypes(rule.Types)
		out = append(out, l)
	}
	return out
}

// parseStatus parses a status ("404") or class ("4xx"). It rejects 1xx, because only final responses
// can be stored.
func parseStatus(text string) (code, class int, ok bool) {
	if len(text) == 3 && strings.EqualFold(text[1:], "xx") && text[0] >= '2' && text[0] <= '5' {
		return 0, int(text[0] - '0'), true
	}
	code, err := strconv.Atoi(text)
	return code, 0, err == nil && len(text) == 3 && code >= 200 && code <= 599
}

// Lifetime returns the TTL that the first matching rule sets for a response with this status and
// Content-Type. force reports whether it overrides the response's own TTL. ok is false if no rule
// matches, or if that rule sets no TTL.
func (r *Route) Lifetime(status int, contentType string) (d time.Duration, force, ok bool) {
	if l := r.lifetime(status, contentType); l != nil && !l.noTTL {
		return l.ttl, l.force, true
	}
	return 0, false, false
}

// MaxLifetime returns how long after its arrival a response may stay fresh, or 0 if there is no limit.
func (r *Route) MaxLifetime(status int, contentType string) time.Duration {
	if l := r.lifetime(status, contentType); l != nil {
		return l.max
	}
	return 0
}

// Ignores returns the caching restrictions to ignore in a response with this status and Content-Type.
func (r *Route) Ignores(status int, contentType string) Ignored {
	if l := r.lifetime(status, contentType); l != nil {
		return l.ignored
	}
	return 0
}

// CacheControl returns the Cache-Control value to send to clients for this status and Content-Type, or
// "" to keep the response's own.
func (r *Route) CacheControl(status int, contentType string) string {
	if l := r.lifetime(status, contentType); l != nil {
		return l.cacheControl
	}
	return ""
}

// lifetime returns the first rule that matches a response, or nil.
func (r *Route) lifetime(status int, contentType string) *lifetime {
	for i := range r.lifetimes {
		if l := &r.lifetimes[i]; l.hasStatus(status) && (len(l.types) == 0 || hasType(l.types, contentType)) {
			return l
		}
	}
	return nil
}

func (l *lifetime) hasStatus(status int) bool {
	if slices.Contains(l.statusCodes, status) {
		return true
	}
	if l.ttl > 0 && RefusesOneVisitor(status) {
		return false
	}
	return status >= 200 && status <= 599 && l.statusClassMask&(1<<(status/100)) != 0
}

// RefusesOneVisitor reports whether a status is usually about who asks or how, so that storing it would lock everybody
// out. Any client can provoke 400 and 431 for any URL, with a large or malformed header.
func RefusesOneVisitor(status int) bool {
	switch status {
	case 400, 401, 403, 428, 429, 431, 511:
		return true
	}
	return false
}

// hasType reports whether contentType matches one of types, ignoring parameters and case (RFC 9110
// 8.3.1).
func hasType(types []string, contentType string) bool {
	mediaType, _, _ := strings.Cut(contentType, ";")
	mediaType = strings.Trim(mediaType, " \t")
	for _, want := range types {
		if len(mediaType) < len(want) {
			continue
		}
		if star := strings.IndexByte(want, '*'); star >= 0 {
			prefix, suffix := want[:star], want[star+1:]
			if strings.EqualFold(mediaType[:star], prefix) && strings.EqualFold(mediaType[len(mediaType)-len(suffix):], suffix) {
				return true
			}
		} else if len(mediaType) == len(want) && strings.EqualFold(mediaType, want) {
			return true
		}
	}
	return false
}
