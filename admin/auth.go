package admin

// Who is let in: the Host is one of ours, and a token is shown.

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

// checkHost refuses requests whose Host is not one of ours. A web page may point
// a name of its own at this address (DNS rebinding) and have its reader's browser
// ask us, but it cannot choose what the browser writes in Host.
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
	if s.live.Load().hosts[name] || s.certifiedName(r, name) {
		return true
	}
	// The address that the connection came in on: it is what a wildcard listener
	// is reached by, and no name can be made to look like it.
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

// credentialOf returns the credential that the request was let in with.
func credentialOf(r *http.Request) *credential {
	c, _ := r.Context().Value(credentialKey{}).(*credential)
	return c
}

// checkToken lets those in who show a token.
func (s *Server) checkToken(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if c := s.authenticate(w, r); c != nil {
			defer markInUse(r)()
			next.ServeHTTP(w, r.WithContext(withCredential(r.Context(), c)))
		}
	})
}

// authenticate returns the credential of the token that the request shows, or
// answers and returns nil. Guesses are not slowed: a token has 256 random bits, and a
// limit would shut out those who share an address with somebody whose token is old.
func (s *Server) authenticate(w http.ResponseWriter, r *http.Request) *credential {
	token, sent := bearerToken(r)
	refusal := "a token is required: send it as Authorization: Bearer TOKEN"
	if sent {
		c := findCredential(s.live.Load().credentials, token)
		if refusal = s.rejectionReason(c, time.Now()); refusal == "" {
			return c
		}
	}
	s.stats.AuthFailures.Add(1)
	// RFC 6750 3: no error code where no token came.
	challenge := `Bearer realm="edge"`
	if sent {
		challenge += `, error="invalid_token"`
	}
	w.Header().Set("WWW-Authenticate", challenge)
	writeProblem(w, http.StatusUnauthorized, refusal)
	return nil
}

// invalid says why a credential is not let in; "" when it is.
func (s *Server) rejectionReason(c *credential, now time.Time) string {
	if c == nil {
		if all := s.live.Load().credentials; len(all) > 0 && !all[0].generated {
			return "this token is unknown: it is not in admin.tokens, and that list replaces the generated admin.token"
		}
		return "this token is unknown"
	}
	if _, ok := s.revoked.revokedAt(c.hash); ok {
		return "this token is revoked"
	}
	if c.expired(now) {
		return "this token has expired"
	}
	return ""
}

// authorize reports whether the request's token has one of the scopes and has
// not been used too often; else it answers.
func (s *Server) authorize(w http.ResponseWriter, r *http.Request, c *credential, anyOf ...Scope) bool {
	if !c.hasAnyScope(anyOf) {
		s.forbid(w, anyOf, s.missingScopeMessage(c, anyOf...))
		if changes(r.Method) {
			s.audit.record(c, r, "not looked at", http.StatusForbidden, "no scope "+joinScopes(anyOf, " or "))
		}
		return false
	}
	return s.chargeRateLimit(w, c, 1)
}

// missingScope says that a token has none of the scopes, and where to add the first.
func (s *Server) missingScopeMessage(c *credential, anyOf ...Scope) string {
	text := fmt.Sprintf("the token %s lacks the scope %s", c.name, joinScopes(anyOf, " or "))
	switch {
	case len(anyOf) == 0:
		return text
	case len(c.hosts) > 0:
		return fmt.Sprintf("%s, and is limited to hosts: create another with edge token new NAME --scope %s", text, anyOf[0])
	case s.src.ScopesAt != nil:
		return fmt.Sprintf("%s: add %q to its scopes at %s", text, anyOf[0], s.src.ScopesAt(c.name))
	}
	return text
}

// forbid answers 403 (RFC 6750 3.1).
func (s *Server) forbid(w http.ResponseWriter, wanted []Scope, detail string) {
	s.stats.Forbidden.Add(1)
	w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Bearer realm="edge", error="insufficient_scope", scope="%s"`, joinScopes(wanted, " ")))
	writeProblem(w, http.StatusForbidden, detail)
}

// spend takes cost from what the token may use, or answers 429.
func (s *Server) chargeRateLimit(w http.ResponseWriter, c *credential, cost int) bool {
	wait := c.usage.take(cost, time.Now())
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

func changes(method string) bool { return method != http.MethodGet && method != http.MethodHead }

// bearer returns the token of the one Authorization field (RFC 6750 2.1).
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
		return netip.Addr{} // all of unknown origin are one
	}
	return remote.Addr()
}
