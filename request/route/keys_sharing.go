package route

// keys_sharing.go finds the settings that keep members' responses out of the cache. When one is added or changed, what was
// fetched with credentials before is no longer used. No other change of who or what serves a URL removes anything:
// operators make those in an incident, when they need their stale copies.

import (
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"edgecdn/request/credential"
)

// SharingLimits records such settings of one host. Its digests are saved, and compared between nodes.
type SharingLimits struct {
	// Routes has the cookie settings by pattern; "/*" stands for the host. It is nil if an earlier release saved it.
	Routes map[string]SharingLimit `json:",omitempty"`
	// Members and Logins map the digests of bypasses to the purge orders at which they were added. A response does not
	// record whether its request had Authorization, so one of Logins concerns all responses.
	Members, Logins map[uint64]uint64 `json:",omitempty"`
}

// SharingLimit is the digest of a route's cookie settings, or 0, and the purge order since which its paths have them.
type SharingLimit struct {
	Digest, Since uint64 `json:",omitempty"`
}

// noCookiesDigest is the digest of the settings under which no fetch for the cache has cookies outside the key.
const noCookiesDigest = 1

func sharingLimitsOf(h *Host) SharingLimits {
	l := SharingLimits{Routes: map[string]SharingLimit{}, Members: map[uint64]uint64{}, Logins: map[uint64]uint64{}}
	var ofRules uint64 // a rule may apply on any route
	for i := range h.Rules {
		l.addBypass(&h.Rules[i])
		ofRules += h.Rules[i].cookieSettingsDigest()
	}
	l.Routes["/*"] = SharingLimit{Digest: cookieDigest(&h.Policy) + ofRules}
	for i := range h.Routes {
		merged := merge(&h.Policy, &h.Routes[i].Policy)
		l.Routes[h.Routes[i].Path] = SharingLimit{Digest: cookieDigest(&merged) + ofRules}
	}
	return l
}

// cookieDigest digests how p keeps cookies from making a shared response personal. It is 0 if p does not.
func cookieDigest(p *Policy) uint64 {
	isCookie := func(name string) bool { return strings.EqualFold(name, "cookie") }
	switch key := &p.Cache.Key; {
	case isTrue(key.Only), slices.ContainsFunc(p.Request.Remove, isCookie):
		return noCookiesDigest
	case len(key.Cookies) > 0:
		return xxh3.HashString(fmt.Sprint(slices.Sorted(slices.Values(key.Cookies))))
	}
	return 0
}

// cookieSettingsDigest is cookieDigest for a rule and its paths. Its other conditions are part of the cache key.
func (r *Rule) cookieSettingsDigest() uint64 {
	digest := cookieDigest(&r.Policy)
	if digest == 0 && r.Cache.Key.Only == nil && r.Cache.Key.Cookies == nil {
		return 0
	}
	return r.digestWithPaths(fmt.Sprint(digest))
}

func (r *Rule) digestWithPaths(text string) uint64 {
	return xxh3.HashString(fmt.Sprint(text, r.When.Path, r.When.Not.Path))
}

// addBypass adds a limit for each cookie and credential header for which a rule bypasses the cache.
func (l *SharingLimits) addBypass(rule *Rule) {
	if !isTrue(rule.Cache.Bypass) {
		return
	}
	for _, cookie := range rule.When.Cookies {
		l.Members[rule.digestWithPaths(cookie)] = 0
	}
	for _, header := range rule.When.Headers {
		name, _, _ := strings.Cut(strings.ToLower(header), "=")
		switch {
		case name == "authorization":
			l.Logins[rule.digestWithPaths(header)] = 0
		case name == "cookie" || credential.HasTellingWord(name):
			l.Members[rule.digestWithPaths(header)] = 0
		}
	}
}

// BypassesOnlyCookies reports whether SharingLimits covers every change to the conditions of r's bypass.
func (r *Rule) BypassesOnlyCookies() bool {
	rest := r.When
	rest.Cookies, rest.Path, rest.Not.Path = nil, nil, nil
	return len(r.When.Cookies) > 0 && reflect.ValueOf(rest).IsZero()
}

// updateSince keeps the orders of the limits that were there before, and gives the new ones order.
func (l *SharingLimits) updateSince(before *SharingLimits, order uint64) {
	if before.Routes == nil {
		return
	}
	updateBypassesSince(l.Members, before.Members, order)
	updateBypassesSince(l.Logins, before.Logins, order)
	for _, routes := range [...]map[string]SharingLimit{l.Routes, before.Routes} {
		for pattern := range routes {
			route := l.routeOf(pattern)
			is, was := l.Routes[route], before.Routes[before.routeOf(pattern)]
			if is.Digest != was.Digest && was.Digest != noCookiesDigest {
				was.Since = order
			}
			l.Routes[route] = SharingLimit{is.Digest, max(is.Since, was.Since)}
		}
	}
}

func updateBypassesSince(bypasses, before map[uint64]uint64, order uint64) {
	for digest, since := range bypasses {
		earlier, known := before[digest]
		if !known {
			earlier = order
		}
		bypasses[digest] = max(since, earlier)
	}
}

// routeOf returns the pattern of the route that serves the paths of a pattern.
func (l *SharingLimits) routeOf(pattern string) string {
	if _, ok := l.Routes[pattern]; ok {
		return pattern
	}
	prefix := strings.TrimSuffix(pattern, "/*")
	for prefix != "" {
		if _, ok := l.Routes[prefix+"/*"]; ok {
			break
		}
		prefix = prefix[:max(strings.LastIndexByte(prefix, '/'), 0)]
	}
	return prefix + "/*"
}

// applyTo sets what r needs of its host's limits.
func (l *SharingLimits) applyTo(r *Route) {
	own := l.Routes[r.Pattern]
	r.KeysSince.Members = own.Since
	r.SharingDigest = own.Digest
	for digest, since := range l.Members {
		r.KeysSince.Members = max(r.KeysSince.Members, since)
		r.SharingDigest += digest
	}
	for digest, since := range l.Logins {
		r.KeysSince.All = max(r.KeysSince.All, since)
		r.SharingDigest += digest
	}
}

func isTrue(b *bool) bool { return b != nil && *b }
