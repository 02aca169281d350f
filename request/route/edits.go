package route

// edits.go compiles header field rules into a list, which hits can apply without
// iterating over maps or parsing placeholders.

import (
	"maps"
	"slices"
	"strings"
)

// Edit is one entry of Fields.Set, Add or Default.
type Edit struct {
	Name  string
	Value Template
	// Replaces is true for Set, IfMissing for Default.
	Replaces, IfMissing bool
}

// Template is a string split at its placeholders. The last part has no placeholder.
type Template []struct{ Text, Placeholder string }

func compileTemplate(text string, response bool) (t Template) {
	for more := true; more; {
		var before, name string
		before, name, text, more = cutPlaceholder(text, response)
		t = append(t, Template{{before, name}}...)
	}
	return t
}

func compileEdits(f *Fields, response bool) (edits []Edit) {
	add := func(values map[string]string, e Edit) {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			e.Name, e.Value = name, compileTemplate(values[name], response)
			edits = append(edits, e)
		}
	}
	add(f.Set, Edit{Replaces: true})
	add(f.Add, Edit{})
	add(f.Default, Edit{IfMissing: true})
	return edits
}

// RequestEdits returns the compiled Set, Add and Default rules for request headers, in that order.
func (r *Route) RequestEdits() []Edit { return r.requestEdits }

// ResponseEdits is like RequestEdits, but for response headers.
func (r *Route) ResponseEdits() []Edit { return r.responseEdits }

// SecurityEdits returns the ResponseEdits that also apply to edge's own redirects and errors.
func (r *Route) SecurityEdits() []Edit { return r.securityEdits }

// Withholds reports whether the route's origins never get the client's value of a header. A bucket needs Origin only
// for its CORS headers, so it gets none if the route sets those. A server may also refuse requests by Origin.
func (r *Route) Withholds(name string) bool {
	_, replaced := r.Request.Set[name]
	if replaced || r.Request.Removes(name) {
		return true
	}
	if name != "origin" {
		return false
	}
	_, setsCORS := r.Response.Set["access-control-allow-origin"]
	h := r.ownerHost
	return setsCORS && !h.mayBeServer(r.Origin) && !slices.ContainsFunc(r.Fallbacks, h.mayBeServer)
}

// securityEdits selects CORS and browser security headers. Others may describe the content, or
// be meant only for clients that pass the access checks.
func securityEdits(edits []Edit) []Edit {
	return slices.DeleteFunc(slices.Clone(edits), func(e Edit) bool {
		switch strings.TrimSuffix(e.Name, "-report-only") {
		case "vary", "timing-allow-origin", "content-security-policy", "permissions-policy", "referrer-policy", "strict-transport-security",
			"x-frame-options", "x-permitted-cross-domain-policies", "x-robots-tag", "x-xss-protection":
			return false
		}
		return !strings.HasPrefix(e.Name, "access-control-") && !strings.HasPrefix(e.Name, "cross-origin-")
	})
}

// ForLoginService returns the route of a request to access.ask. The site's TTLs and fallbacks must not
// apply to a refusal, nor its Content-Security-Policy to a login page. Its CORS headers do, so that
// scripts can read a 401.
func (r *Route) ForLoginService() *Route {
	login := &Route{Origin: r.Credentials.Ask.Origin, Preview: r.Preview, HSTS: r.HSTS, Response: Fields{Remove: r.Response.Remove}, securityEdits: r.securityEdits}
	for _, e := range r.securityEdits {
		if strings.HasPrefix(e.Name, "access-control-") {
			e.Replaces, e.IfMissing = false, true
			login.responseEdits = append(login.responseEdits, e)
		}
	}
	return login
}
