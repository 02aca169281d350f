package admin

// What a token may do: scopes, and hosts for purges. What is not named is denied.

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"
)

// Scope is a kind of thing that a token may do.
type Scope string

// The scopes; see Token.Scopes.
const (
	ScopePurge    Scope = "purge"
	ScopePurgeAll Scope = "purge:all"
	ScopeRead     Scope = "read"
	ScopeRequests Scope = "requests"
	ScopeConfig   Scope = "config"
	ScopeDrain    Scope = "drain"
	ScopeDNS      Scope = "dns"
	ScopePublish  Scope = "publish"
	ScopePreviews Scope = "publish:previews"
	ScopePreload  Scope = "preload"
)

var allScopes = []Scope{ScopePurge, ScopePurgeAll, ScopeRead, ScopeRequests, ScopeConfig, ScopeDrain, ScopeDNS, ScopePublish, ScopePreload, ScopePreviews}

func scopeNames() string { return joinScopes(allScopes, ", ") }

func joinScopes(scopes []Scope, sep string) string {
	names := make([]string, len(scopes))
	for i, s := range scopes {
		names[i] = string(s)
	}
	return strings.Join(names, sep)
}

// A credential is a token that is let in, by its hash. It is not changed after
// it was made, but for its use.
type credential struct {
	name      string
	hash      [sha256.Size]byte
	scopes    []Scope
	hosts     []string // none: all
	expires   time.Time
	generated bool // under the data directory, not configured
	usage     *tokenUsage
}

// newCredential makes one of a token that is valid.
func newCredential(t Token) (*credential, error) {
	c := &credential{name: t.Name, hosts: t.Hosts, usage: new(tokenUsage)}
	if n, err := hex.Decode(c.hash[:], []byte(t.SHA256)); err != nil || n != len(c.hash) {
		return nil, fmt.Errorf("admin: token %q: sha256 is not 64 hexadecimal digits", t.Name)
	}
	for _, s := range t.Scopes {
		c.scopes = append(c.scopes, Scope(s))
	}
	if t.Expires != "" {
		at, err := time.Parse(time.RFC3339, t.Expires)
		if err != nil {
			return nil, fmt.Errorf("admin: token %q: expires: %w", t.Name, err)
		}
		c.expires = at
	}
	return c, nil
}

// expired says whether the token has had its time.
func (c *credential) expired(now time.Time) bool {
	return !c.expires.IsZero() && !now.Before(c.expires)
}

// may says whether the token has one of the scopes.
func (c *credential) hasAnyScope(anyOf []Scope) bool {
	return slices.ContainsFunc(c.scopes, func(s Scope) bool { return slices.Contains(anyOf, s) })
}

// mayPurge says whether host, canonical, is within the limit of the token.
func (c *credential) mayPurge(host string) bool {
	return slices.Contains(c.scopes, ScopePurge) && c.coversHost(host)
}

// coversHost reports whether host, canonical, is among the hosts of the token.
func (c *credential) coversHost(host string) bool {
	if len(c.hosts) == 0 {
		return true
	}
	name := host
	if bare, _, err := net.SplitHostPort(host); err == nil {
		name = bare
		if strings.Contains(bare, ":") {
			name = "[" + bare + "]"
		}
	}
	return slices.ContainsFunc(c.hosts, func(pattern string) bool {
		if suffix, ok := strings.CutPrefix(pattern, "*"); ok { // "*.example.com": ".example.com"
			return len(name) > len(suffix) && strings.HasSuffix(name, suffix)
		}
		return name == pattern
	})
}

const (
	// What one token may ask for: useBurst at once, then one every useEvery. A
	// purge costs one, and one more for each useTargets targets.
	rateBurst          = 500
	rateInterval       = 10 * time.Millisecond
	targetsPerCostUnit = 100
)

// use is how much a token has been used: a leaky bucket in one instant, and
// when it was last.
type tokenUsage struct {
	mu      sync.Mutex
	emptyAt time.Time
	last    time.Time
}

// take asks for cost units. It returns how long to wait where they are not to be
// had, and takes nothing then.
func (u *tokenUsage) take(cost int, now time.Time) (wait time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.last = now
	emptyAt := u.emptyAt
	if emptyAt.Before(now) {
		emptyAt = now
	}
	emptyAt = emptyAt.Add(time.Duration(cost) * rateInterval)
	if debt := emptyAt.Sub(now) - rateBurst*rateInterval; debt > 0 {
		return debt
	}
	u.emptyAt = emptyAt
	return 0
}

func (u *tokenUsage) lastUsed() time.Time {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.last
}

// AllScopes returns the names of all scopes.
func AllScopes() []string { return strings.Fields(joinScopes(allScopes, " ")) }
