package admin

// auth.go checks a request's Host header and token, and the token's scopes and rate limit.

import (
	"context"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// checkHost rejects requests whose Host is not allowed, to prevent DNS rebinding. A web page can point
// its own name at this address, but it cannot choose the Host header that the browser sends.
func (s *Server) checkHost(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.stats.Requests.Add(1)
		if !s.hostAllowed(r) {
			s.stats.HostRefused.Add(1)
			writeProblem(w, http.StatusMisdirectedRequest, fmt.Sprintf("Host %.80q is not allowed on the admin listener: to allow it, add it to admin.hosts", r.Host))
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (s *Server) hostAllowed(r *http.Request) bool {
	name := hostname(r.Host)
	switch name {
	case "":
		return false
	case "localhost", "127.0.0.1", "::1":
		return true
	}
	if s.activeConfig.Load().hosts[name] || s.certificateCoversName(r, name) {
		return true
	}
	// Allow the connection's local address: clients use it to reach a wildcard listener, and DNS
	// rebinding cannot put an IP address in Host.
	local, _ := r.Context().Value(http.LocalAddrContextKey).(net.Addr)
	if local == nil {
		return false
	}
	localAddr, err := netip.ParseAddrPort(local.String())
	hostAddr, hostErr := netip.ParseAddr(name)
	return err == nil && hostErr == nil && localAddr.Addr().Unmap().WithZone("") == hostAddr.Unmap().WithZone("")
}

type credentialKey struct{}

func withCredential(ctx context.Context, c *credential) context.Context {
	return context.WithValue(ctx, credentialKey{}, c)
}

// credentialOf returns the credential that authenticated r.
func credentialOf(r *http.Request) *credential {
	c, _ := r.Context().Value(credentialKey{}).(*credential)
	return c
}

// checkToken passes only requests with a valid token to next.
func (s *Server) checkToken(next http.Handler) http.Handler {
	next = s.limitTenants(s.tenantRequests, "requests", next.ServeHTTP)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := s.authenticate(w, r); c != nil {
			defer markInUse(r)()
			next.ServeHTTP(w, r.WithContext(withCredential(r.Context(), c)))
		}
	})
}

// authenticate returns the credential for the request's token, or responds with 401 and returns nil.
// Failed attempts are not throttled: a token has 256 random bits, and throttling would lock out clients
// that share an address with one whose token is outdated.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request) *credential {
	token, sent := bearerToken(r)
	refusal := "a token is required: send it as Authorization: Bearer TOKEN"
	if sent {
		c := findCredential(s.activeConfig.Load().credentials, token)
		if refusal = s.rejectionReason(c, time.Now()); refusal == "" {
			return c
		}
	}
	s.stats.AuthFailures.Add(1)
	// RFC 6750 3: omit the error code if no token was sent.
	challenge := `Bearer realm="edge"`
	if sent {
		challenge += `, error="invalid_token"`
	}
	w.Header().Set("WWW-Authenticate", challenge)
	writeProblem(w, http.StatusUnauthorized, refusal)
	return nil
}

// rejectionReason returns why c is not accepted, or "" if it is valid.
func (s *Server) rejectionReason(c *credential, now time.Time) string {
	if c == nil {
		if all := s.activeConfig.Load().credentials; len(all) > 0 && !all[0].fromTokenFile {
			return "this token is unknown: it is not in admin.tokens, and that list replaces the generated admin.token"
		}
		return "this token is unknown"
	}
	if _, ok := s.revocations.revokedAt(c.hash); ok {
		return "this token is revoked"
	}
	if c.expired(now) {
		return "this token has expired"
	}
	return ""
}

// authorize reports whether c has one of the scopes and is within its rate limit. If not, it writes the
// error response.
func (s *Server) authorize(w http.ResponseWriter, r *http.Request, c *credential, anyOf ...Scope) bool {
	if !c.hasAnyScope(anyOf) {
		s.forbid(w, anyOf, s.missingScopeMessage(c, anyOf...))
		if isMutating(r.Method) {
			s.audit.record(c, r, "not looked at", http.StatusForbidden, "no scope "+joinScopes(anyOf, " or "))
		}
		return false
	}
	return s.chargeRateLimit(w, c, 1)
}

// missingScopeMessage returns the error message for a token that has none of the scopes, with a hint on
// how to get the first one.
func (s *Server) missingScopeMessage(c *credential, anyOf ...Scope) string {
	text := fmt.Sprintf("the token %s lacks the scope %s", c.name, joinScopes(anyOf, " or "))
	switch {
	case len(anyOf) == 0:
		return text
	case len(c.hosts) > 0: // a new token without hosts would show all sites
		return text + ", and is limited to hosts: ask the operator"
	case s.sources.ScopesPosition != nil:
		return fmt.Sprintf("%s: add %q to its scopes at %s", text, anyOf[0], s.sources.ScopesPosition(c.name))
	}
	return text
}

// forbid responds with 403 (RFC 6750 3.1).
func (s *Server) forbid(w http.ResponseWriter, wanted []Scope, detail string, fields ...FieldError) {
	s.stats.Forbidden.Add(1)
	w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="edge", error="insufficient_scope", scope="%s"`, joinScopes(wanted, " ")))
	writeFieldProblem(w, http.StatusForbidden, detail, fields...)
}

// chargeRateLimit charges cost to the token's rate limit. If that would exceed the limit, it responds
// with 429 and returns false.
func (s *Server) chargeRateLimit(w http.ResponseWriter, c *credential, cost int) bool {
	wait := c.usage.consumeRateLimit(cost, time.Now())
	if wait > 0 {
		s.stats.TokenLimited.Add(1)
		setRetryAfter(w, wait)
		writeProblem(w, http.StatusTooManyRequests, fmt.Sprintf("the token %s exceeded its rate limit: wait, and batch more targets into each request", c.name))
	}
	return wait == 0
}

func setRetryAfter(w http.ResponseWriter, wait time.Duration) {
	w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(wait.Seconds()))))
}

func isMutating(method string) bool { return method != http.MethodGet && method != http.MethodHead }

// bearerToken returns the token if there is exactly one Authorization header (RFC 6750 2.1).
func bearerToken(r *http.Request) (string, bool) {
	fields := r.Header["Authorization"]
	if len(fields) != 1 {
		return "", false
	}
	scheme, token, _ := strings.Cut(fields[0], " ")
	token = strings.TrimSpace(token)
	return token, strings.EqualFold(scheme, "Bearer") && token != ""
}

func clientAddr(r *http.Request) netip.Addr {
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return netip.Addr{} // unknown address
	}
	return remote.Addr()
}
