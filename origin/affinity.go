package origin

// affinity.go implements sticky sessions. Nodes keep no state for them: a cookie identifies the
// endpoint, or a header is hashed the same way on every node.

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	wire "edgecdn/internal/h1"
	client "edgecdn/request/message"

	"edgecdn/internal/ticket"
)

// Affinity keeps the requests of a session at one endpoint.
type Affinity struct {
	// Name of a cookie that edge sets to remember the endpoint. Origins never receive the cookie, so choose a name
	// that the application does not use.
	Cookie string `yaml:"cookie"`
	// Request header whose value is hashed to choose the endpoint.
	Header string `yaml:"header"`
}

// applicationCookies are the session cookies of common frameworks. They are rejected as affinity
// cookies, because edge would replace them.
var applicationCookies = []string{"JSESSIONID", "PHPSESSID", "ASP.NET_SessionId", ".AspNetCore.Session", "connect.sid", "laravel_session", "sessionid"}

func (c *Config) validateAffinity(report func(path, problem string)) {
	switch a := c.Affinity; {
	case a == Affinity{}:
	case a.Cookie == ticket.Cookie:
		report("affinity.cookie", a.Cookie+" is reserved for tickets: use a name such as edge_app")
	case c.Directory != "" || c.S3 != nil:
		report("affinity", "has no effect on a directory or a bucket: remove it")
	case a.Cookie != "" && a.Header != "":
		report("affinity", "has both cookie and header: remove one")
	case a.Cookie != "" && !wire.IsToken(a.Cookie):
		report("affinity.cookie", fmt.Sprintf("%q is not a valid cookie name: use a name such as edge_app", a.Cookie))
	case slices.Contains(applicationCookies, a.Cookie):
		report("affinity.cookie", fmt.Sprintf("%s is an application's cookie, which edge would replace and hide from all origins: use a new name such as edge_app", a.Cookie))
	case a.Header != "" && !wire.IsToken(a.Header):
		report("affinity.header", fmt.Sprintf("%q is not a valid header name: use a name such as X-Session-Id", a.Header))
	}
}

// applyAffinity ties the call to the endpoint of its session. A connection-based login or a WHIP
// session takes precedence.
func (c *call) applyAffinity() {
	switch name := c.upstream.cfg.Affinity.Header; {
	case c.hint.Prefer != "":
	case c.affinityCookie != nil:
		c.hint.Prefer = c.upstream.endpointForTag(c.affinityCookie.endpointTag)
	case name != "":
		value := firstValue(c.Fields, name)
		if strings.EqualFold(name, "host") {
			value = strings.ToLower(c.Host)
		}
		if value != "" {
			c.hint.Hash, c.hint.Sticky = xxh3.HashString(value), true
		}
	}
}

// affinityCookie is the state of one request's affinity cookie.
type affinityCookie struct {
	endpointTag string // the endpoint tag that the client sent
	servedBy    string // the endpoint's address; "" unless its response was a success
}

// followCookie sends m to the endpoint in the client's affinity cookie. If another endpoint
// serves it, the response carries a new cookie.
func (up *upstream) followCookie(m message) (*http.Response, []Field, error) {
	name, secure := up.cfg.Affinity.Cookie, m.From.Scheme == "https"
	m.affinityCookie = &affinityCookie{endpointTag: m.From.AffinityCookie(name)}
	resp, fields, err := up.retry(m)
	if tag := endpointTag(m.affinityCookie.servedBy); m.affinityCookie.servedBy != "" && tag != m.affinityCookie.endpointTag {
		cookie := http.Cookie{Name: name, Value: tag, Path: "/", HttpOnly: true, Secure: secure, SameSite: http.SameSiteLaxMode}
		if secure { // it is not a credential, and pages on other sites need it too
			cookie.SameSite = http.SameSiteNoneMode
		}
		resp.Header = http.Header{client.AffinityHeader: {cookie.String()}}
	}
	return resp, fields, err
}
