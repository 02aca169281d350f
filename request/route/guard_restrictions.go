package route

// guard_restrictions.go works out which checks a route and a set of rules put on a request.

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"math/bits"
	"net/http"
)

func (a *Access) hasUsers() bool { return a.Users != nil || a.UsersFile != "" }

func (a *Access) addsCredentials() bool { return a.hasUsers() || a.Signed != nil || a.Ask != nil }

// definesAllowedClients reports whether a defines which clients may access the content, by credentials,
// public or an allow list. Deny lists and rate limits do not count.
func (a *Access) definesAllowedClients() bool {
	return a.addsCredentials() || a.Public || a.Allow != nil
}

// changesAccess reports whether p adds, replaces or drops a restriction.
func (p *Policy) changesAccess() bool {
	return p.Access.definesAllowedClients() || p.Access.Deny != nil || p.Methods != nil
}

// restrictions holds the settings of a route, with its rules applied, that decide whether a request is
// served.
type restrictions struct {
	credentials   Credentials
	allow         Addresses
	denials       denials
	methods       []string
	blockedByRule bool // a rule responds with an error
	origin        string
	fallbacks     []string
}

// restrictions returns the restrictions of r.withRules(ruleMask) without creating that route.
func (r *Route) restrictions(ruleMask uint64) restrictions {
	out := restrictions{credentials: r.Credentials, methods: r.Methods, origin: r.Origin, fallbacks: r.Fallbacks}
	if r.Access != nil {
		out.allow, out.denials = r.Access.Allow, r.Access.denials
	}
	for ; ruleMask != 0; ruleMask &= ruleMask - 1 {
		i := bits.TrailingZeros64(ruleMask)
		rule := &r.ruleState.rules.list[i]
		out.credentials, out.origin = rule.credentials.applyOver(out.credentials), cmp.Or(rule.policy.Origin, out.origin)
		if rule.access.Allow != nil {
			out.allow = rule.access.Allow
		}
		out.denials.addRule(r.ruleState.rules.list, i)
		if rule.policy.Methods != nil {
			out.methods = rule.policy.Methods
		}
		if rule.fallbacks != nil {
			out.fallbacks = rule.fallbacks
		}
		if rule.respond != nil {
			out.blockedByRule = rule.respond.Status >= http.StatusBadRequest
			break
		}
	}
	return out
}

// refuses reports whether the request is refused regardless of its credentials.
func (s *restrictions) refuses(r *Request) bool {
	allowsMethod := s.methods == nil || listsMethod(s.methods, r.Method)
	allowsClient := (s.allow == nil || s.allow.Contains(r.Client)) && !s.denials.contain(r.Client)
	return s.blockedByRule || !allowsMethod || !allowsClient
}

// checkSettings maps each check in Credentials to its configuration, so that the same users
// on two routes count as one check.
type checkSettings map[any]string

// add records the checks of c that a configures.
func (s checkSettings) add(c Credentials, a *Access) {
	record := func(check any, settings ...any) {
		if text, err := json.Marshal(settings); err == nil {
			s[check] = string(text)
		}
	}
	if a.hasUsers() {
		record(c.Passwords, hex.EncodeToString(c.Passwords.inlineDigest[:]), a.UsersFile)
	}
	if a.Signed != nil {
		record(c.Signature, a.Signed)
	}
	if a.Ask != nil {
		record(c.Ask, a.Ask)
	}
}

// covers reports whether have includes every check of want.
func (s checkSettings) covers(have, want *Credentials) bool {
	same := func(a, b any) bool { return a == b || s[a] != "" && s[a] == s[b] }
	return (want.Passwords == nil || same(have.Passwords, want.Passwords)) &&
		(want.Signature == nil || same(have.Signature, want.Signature)) &&
		(want.Ask == nil || same(have.Ask, want.Ask))
}
