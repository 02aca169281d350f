package dnsgeo

// guard.go protects against spoofed source addresses. It applies DNS cookies and response rate limiting
// to both the fast and the slow path.

import (
	"crypto/rand"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"edgecdn/internal/textfile"
)

// Cookies configures DNS cookies (RFC 7873). A valid cookie proves the client's address and exempts it
// from response rate limiting.
type Cookies struct {
	// Disables DNS cookies.
	Off bool `yaml:"off"`
	// Requires a valid DNS cookie over UDP. Clients that support cookies get BADCOOKIE with a new cookie;
	// others must retry over TCP.
	Required bool `yaml:"required"`
	// File whose first line is the cookie secret (at least 16 bytes), shared by all DNS servers of a zone.
	// After a rotation, keep old secrets on further lines for one hour. Default: the cluster secret, or
	// else random at startup.
	SecretFile string `yaml:"secret_file"`
}

const (
	secretsMax      = 8
	secretBytesMin  = 16
	secretsBytesMax = 16 << 10
)

// readSecrets reads a file with one secret per line. It skips comment lines ("# ..."): if they counted
// as secrets, anyone who guessed one could forge cookies.
func readSecrets(path string) ([][]byte, error) {
	text, err := textfile.Read(path, secretsBytesMax)
	if err != nil {
		return nil, fmt.Errorf("cookies: %w", err)
	}
	var secrets [][]byte
	for line := range strings.Lines(text) {
		if line = textfile.Trim(line); line != "" && line != "#" && !strings.HasPrefix(line, "# ") {
			secrets = append(secrets, []byte(line))
		}
	}
	short := slices.ContainsFunc(secrets, func(s []byte) bool { return len(s) < secretBytesMin })
	if len(secrets) == 0 || len(secrets) > secretsMax || short {
		return nil, fmt.Errorf("cookies: %s must have 1 to %d lines of at least %d bytes: generate a secret with openssl rand -hex 32", path, secretsMax, secretBytesMin)
	}
	return secrets, nil
}

func (c Cookies) validate(report func(path, problem string)) {
	if c.Off && c.Required {
		report("required", "conflicts with off: remove one of the two settings")
	}
	if c.Off && c.SecretFile != "" {
		report("secret_file", "has no effect while cookies are off: remove one of the two settings")
	}
}

// spoofGuard limits the responses to source addresses that may be spoofed.
type spoofGuard struct {
	cookies               *cookieKeys // nil if cookies are off
	limiter               *limiter    // nil if rate limiting is off
	cookieRequired        bool
	amplificationRatioMax int // maximum ratio of response size to query size; 0 for no limit
}

func newSpoofGuard(cfg *Config) (*spoofGuard, error) {
	g := &spoofGuard{cookieRequired: cfg.Cookies.Required}
	if g.limiter = newLimiter(cfg.ResponseLimits, new(LimitStats)); g.limiter != nil {
		g.amplificationRatioMax = cfg.ResponseLimits.withDefaults().Amplification
	}
	if cfg.Cookies.Off {
		return g, nil
	}
	secrets := cfg.Secrets
	if file := cfg.Cookies.SecretFile; file != "" {
		var err error
		if secrets, err = readSecrets(file); err != nil {
			return nil, err
		}
	}
	if len(secrets) == 0 {
		var random [32]byte
		_, _ = rand.Read(random[:]) // never fails
		secrets = [][]byte{random[:]}
	}
	var err error
	g.cookies, err = newCookieKeys(secrets...)
	return g, err
}

// verifyCookie checks a query's cookie. It returns cookieNone if cookies are off.
func (g *spoofGuard) verifyCookie(cookie []byte, from netip.Addr, now time.Time) cookieStatus {
	if cookie == nil || g.cookies == nil {
		return cookieNone
	}
	return g.cookies.verify(cookie, from, now)
}

// rateLimit charges a response to the rate limit and returns what to do with it. TCP clients and
// clients with a valid cookie are exempt.
func (g *spoofGuard) rateLimit(q *query, class rateClass, zone uint32) limitAction {
	if q.transport == tcp || q.edns.cookieStatus.verified() {
		return limitSend
	}
	return g.limiter.check(q.from, class, zone, q.now)
}

// maySign reports whether the signing rate limit allows a signature for a nonexistent name or a
// wildcard match.
func (g *spoofGuard) maySign(q *query) bool {
	if g.limiter == nil || q.transport == tcp || q.edns.cookieStatus.verified() || g.limiter.signBudget.allow(g.limiter.signInterval, g.limiter.nanos(q.now)) {
		return true
	}
	g.limiter.stats.Unproven.Add(1)
	return false
}

// writeCookie writes the response's cookie to dst. It echoes the query's cookie if that is valid and
// not due for renewal, and otherwise issues a new one.
func (k *cookieKeys) writeCookie(dst, option []byte, status cookieStatus, from netip.Addr, now time.Time) {
	if status == cookieValid {
		copy(dst, option)
		return
	}
	k.issue(dst, option, from, now)
}

// rateClassOf returns the rate limit class of a response.
func rateClassOf(m *dns.Msg, res *resolution) rateClass {
	switch {
	case res.zone == nil || m.Rcode != dns.RcodeSuccess && m.Rcode != dns.RcodeNameError:
		return rateError
	case res.kind == kindNoData || res.kind == kindNXDomain:
		return rateNegative
	}
	return rateAnswer
}

// zoneID returns the zone's ID for rate limiting, or 0 if there is no zone.
func (res *resolution) zoneID() uint32 {
	if res.zone == nil {
		return 0
	}
	return res.zone.id
}

// usesRandomSecret reports whether no cookie secret is configured, so that a random one is used.
func (c *Config) usesRandomSecret() bool { return len(c.Secrets) == 0 && c.Cookies.SecretFile == "" }

// carryOverState connects newly compiled zones to the responder's counters and signature cache, and
// reuses state from prev, which may be nil. randomSecret is set if both the old and the new
// configuration use a random cookie secret.
func (r *Responder) carryOverState(z, prev *zones, randomSecret bool) {
	for _, zone := range z.byApex {
		zone.stats = r.stats.zone(zone.apex)
		if zone.signer != nil && zone.signer.cache != r.signatures { // a kept zone's signer is in use
			zone.signer.cache = r.signatures
		}
	}
	// A reload must not invalidate issued cookies or reset unchanged rate limits.
	if prev != nil && randomSecret && z.spoofGuard.cookies != nil && prev.spoofGuard.cookies != nil {
		z.spoofGuard.cookies = prev.spoofGuard.cookies
	}
	if prev != nil && z.spoofGuard.limiter.sameSettings(prev.spoofGuard.limiter) {
		z.spoofGuard.limiter = prev.spoofGuard.limiter
	} else if z.spoofGuard.limiter != nil {
		z.spoofGuard.limiter.stats = &r.stats.Limits
	}
}

func (r *limiter) sameSettings(other *limiter) bool {
	return r != nil && other != nil && r.signInterval == other.signInterval && len(r.slots) == len(other.slots) && r.nanosPerResponse == other.nanosPerResponse &&
		r.slipInterval == other.slipInterval && fmt.Sprint(r.exemptNetworks) == fmt.Sprint(other.exemptNetworks)
}
