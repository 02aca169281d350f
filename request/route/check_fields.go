package route

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// reservedSet maps each header that rules cannot change to the reason.
type reservedSet map[string]string

const (
	reasonFraming     = "controls message framing"
	reasonHopByHop    = "is a hop-by-hop header"
	reasonSetByEdge   = "is set by edge"
	reasonUsedByCache = "is used by the cache itself"
)

// reservedFields holds the hop-by-hop headers (RFC 9110 7.6.1) and the framing headers. They are
// reserved in both requests and responses.
var reservedFields = reservedSet{
	"connection":          reasonHopByHop,
	"content-length":      reasonFraming,
	"http2-settings":      reasonHopByHop,
	"keep-alive":          reasonHopByHop,
	"proxy-authenticate":  reasonHopByHop,
	"proxy-authorization": reasonHopByHop,
	"proxy-connection":    reasonHopByHop,
	"te":                  reasonHopByHop,
	"trailer":             reasonFraming,
	"transfer-encoding":   reasonFraming,
	"upgrade":             reasonHopByHop,
}

var reservedRequestFields = reservedSet{
	"cdn-loop":            reasonSetByEdge,
	"expect":              reasonFraming,
	"host":                "selects the host: set origins.NAME.host instead",
	"if-match":            reasonUsedByCache,
	"if-modified-since":   reasonUsedByCache,
	"if-none-match":       reasonUsedByCache,
	"if-range":            reasonUsedByCache,
	"if-unmodified-since": reasonUsedByCache,
	"range":               reasonUsedByCache,
	"via":                 reasonSetByEdge,
}

var reservedResponseFields = reservedSet{
	"age":           reasonSetByEdge,
	"alt-svc":       reasonSetByEdge,
	"cache-status":  reasonSetByEdge,
	"content-range": reasonFraming,
	"via":           reasonSetByEdge,
}

// removableResponseFields are reserved headers that edge adds to responses, but that rules may remove.
var removableResponseFields = []string{"cache-status", "via"}

// validateFields validates header rules. They must not change a header in reserved or reservedFields,
// except to remove one in removable.
func validateFields(at string, f Fields, reserved reservedSet, removable []string, r reporter) {
	if n := len(f.Set) + len(f.Add) + len(f.Default) + len(f.Remove); n > rulesMax {
		r.add(at, "too many header rules (%d): the limit is %d", n, rulesMax)
		return
	}
	check := func(path, name string) {
		reason, found := reserved[strings.ToLower(name)]
		if !found {
			reason, found = reservedFields[strings.ToLower(name)]
		}
		switch {
		case !isToken(name):
			r.add(path, "%q is not a valid header name: use letters, digits and hyphens", name)
		case found:
			r.add(path, "%s cannot be changed: it %s", name, reason)
		}
	}
	validateValues(at+".set.", "set", f.Set, check, r)
	validateValues(at+".add.", "added", f.Add, check, r)
	validateValues(at+".default.", "given", f.Default, check, r)
	for k, name := range f.Remove {
		if slices.Contains(removable, strings.ToLower(name)) {
			continue
		}
		check(fmt.Sprintf("%s.remove[%d]", at, k), name)
	}
}

// validateValues validates the names and values of one Set, Add or Default map. verb names the
// operation in messages.
func validateValues(at, verb string, values map[string]string, check func(path, name string), r reporter) {
	seen := make(map[string]bool)
	for _, name := range slices.Sorted(maps.Keys(values)) {
		path := at + name
		check(path, name)
		if seen[strings.ToLower(name)] {
			r.add(path, "is %s twice (header names ignore case): remove one", verb)
		}
		seen[strings.ToLower(name)] = true
		if value := values[name]; !isFieldValue(value) {
			r.add(path, "%q is not a valid header value: use one line of at most %d bytes, without leading or trailing spaces", value, valueBytesMax)
		}
	}
}

// isToken reports whether s is a token (RFC 9110 5.6.2), the syntax of header names and methods.
func isToken(s string) bool {
	for i := range len(s) {
		c := s[i]
		if !(c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || strings.IndexByte("!#$%&'*+-.^_`|~", c) >= 0) {
			return false
		}
	}
	return s != ""
}

// isFieldValue reports whether s can be sent as a header value (RFC 9110 5.5).
func isFieldValue(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' && c != '\t' || c == 0x7f {
			return false
		}
	}
	return strings.Trim(s, " \t") == s && len(s) <= valueBytesMax
}

func validateCache(at string, c *Cache, r reporter) {
	if len(c.Freshness) > rulesMax {
		r.add(at+".freshness", "too many rules (%d): the limit is %d", len(c.Freshness), rulesMax)
		return
	}
	for k := range c.Freshness {
		validateFreshness(fmt.Sprintf("%s.freshness[%d]", at, k), &c.Freshness[k], r)
	}
	if d := c.StaleWhileRevalidate; d != nil && (*d < 0 || *d > lifetimeMax) {
		r.add(at+".stale_while_revalidate", "%v is out of range: use 0s to 87600h", *d)
	}
	if d := c.StaleIfError; d != nil && (*d < 0 || *d > lifetimeMax) {
		r.add(at+".stale_if_error", "%v is out of range: use 0s to 87600h", *d)
	}
	validateTargets(at+".targets", c.Targets, r)
	if len(c.Groups) > keyPartsMax {
		r.add(at+".groups", "too many headers (%d): the limit is %d", len(c.Groups), keyPartsMax)
	}
	for k, name := range c.Groups {
		if !isToken(name) || reservedFields[strings.ToLower(name)] != "" {
			r.add(fmt.Sprintf("%s.groups[%d]", at, k), "%q cannot carry cache tags: use a header such as xkey", name)
		}
	}
	for k, name := range c.NoStoreHeaders {
		if !isToken(name) || strings.Contains(name, "*") || reservedFields[strings.ToLower(name)] != "" {
			r.add(fmt.Sprintf("%s.no_store_headers[%d]", at, k), "%q is not a valid end-to-end header name: use a header such as X-Logged-In", name)
		}
	}
	validatePrefetch(at+".prefetch", c.Prefetch, r)
	validateVary(at+".vary", c.Vary, r)
	validateKey(at+".key", &c.Key, r)
	validateCompress(at+".compress", &c.Compress, r)
	validateImages(at+".images", c.Images, r)
}

func validateTargets(at string, targets []string, r reporter) {
	if len(targets) > keyPartsMax {
		r.add(at, "too many headers (%d): the limit is %d", len(targets), keyPartsMax)
		return
	}
	for k, name := range targets {
		path := fmt.Sprintf("%s[%d]", at, k)
		switch {
		case !isToken(name):
			r.add(path, "%q is not a valid header name", name)
		case strings.EqualFold(name, "cache-control"):
			r.add(path, "Cache-Control already applies when no listed header is present: remove it")
		}
	}
}

func validateVary(at string, vary map[string][]string, r reporter) {
	if len(vary) > keyPartsMax {
		r.add(at, "too many headers (%d): the limit is %d", len(vary), keyPartsMax)
		return
	}
	seen := make(map[string]bool)
	for _, name := range slices.Sorted(maps.Keys(vary)) {
		path, low := at+"."+name, strings.ToLower(name)
		reason, reserved := reservedRequestFields[low]
		if !reserved {
			reason, reserved = reservedFields[low]
		}
		switch {
		case !isToken(name):
			r.add(path, "%q is not a valid header name", name)
		case reserved:
			r.add(path, "%s cannot be changed: it %s", name, reason)
		case low == "accept-encoding":
			r.add(path, "Accept-Encoding is normalised automatically: remove it")
		case seen[low]:
			r.add(path, "is listed twice (header names ignore case): remove one")
		case len(vary[name]) == 0 || len(vary[name]) > parameterMax:
			r.add(path, "has %d values: list 1 to %d", len(vary[name]), parameterMax)
		}
		seen[low] = true
		for k, value := range vary[name] {
			if value == "" || !isFieldValue(value) || strings.ContainsAny(value, ",;") {
				r.add(fmt.Sprintf("%s[%d]", path, k), "%q is not a single value: use a value without commas or semicolons, such as en", value)
			}
		}
	}
}

func validateFreshness(at string, f *Freshness, r reporter) {
	for k, status := range f.Status {
		if _, _, ok := parseStatus(status); !ok {
			r.add(fmt.Sprintf("%s.status[%d]", at, k), "%q is not a valid status: use 200 to 599, or a class such as 4xx", status)
		}
	}
	if f.Status != nil && len(f.Status) == 0 {
		r.add(at+".status", "has 0 items: list a status, or remove the key to match 200")
	}
	if f.Types != nil && len(f.Types) == 0 {
		r.add(at+".types", "has 0 items: list a type, or remove the key to match all types")
	}
	validateTypes(at, f.Types, r)
	for k, name := range f.Ignore {
		if ignorableDirectives[strings.ToLower(name)] == 0 {
			r.add(fmt.Sprintf("%s.ignore[%d]", at, k), "%q cannot be ignored: use no-cache, no-store, private or vary", name)
		}
	}
	if !isFieldValue(f.CacheControl) {
		r.add(at+".cache_control", "%q is not a valid header value: use a value such as max-age=60", f.CacheControl)
	}
	if f.Lifetime < 0 || f.Lifetime > lifetimeMax {
		r.add(at+".lifetime", "%v is out of range: use 0s (not cached) to 87600h", f.Lifetime)
	}
	switch {
	case f.Max == 0:
	case f.Max < time.Second || f.Max > lifetimeMax:
		r.add(at+".max", "%v is out of range: use 1s to 87600h", f.Max)
	case f.Force:
		r.add(at+".max", "cannot be combined with force, which makes lifetime the TTL: remove one")
	case f.Max < f.Lifetime:
		r.add(at+".max", "%v is less than lifetime: use at least %v", f.Max, f.Lifetime)
	}
}

func validateKey(at string, key *Key, r reporter) {
	count := func(path string, n, limit int) bool {
		if n > limit {
			r.add(path, "too many names (%d): the limit is %d", n, limit)
		}
		return n <= limit
	}
	if count(at+".headers", len(key.Headers), keyPartsMax) {
		for k, name := range key.Headers {
			path := fmt.Sprintf("%s.headers[%d]", at, k)
			switch {
			case !isToken(name):
				r.add(path, "%q is not a valid header name", name)
			case strings.EqualFold(name, "cookie"):
				r.add(path, "the whole Cookie header differs for each client: list individual cookies under cookies")
			}
		}
	}
	if count(at+".cookies", len(key.Cookies), keyPartsMax) {
		for k, name := range key.Cookies {
			if !isToken(name) {
				r.add(fmt.Sprintf("%s.cookies[%d]", at, k), "%q is not a valid cookie name", name)
			}
		}
	}
	parameters := func(path string, names []string) {
		if !count(path, len(names), parameterMax) {
			return
		}
		for k, name := range names {
			if base := strings.TrimSuffix(name, "*"); name == "" || strings.ContainsAny(base, "*&=;?#") {
				r.add(fmt.Sprintf("%s[%d]", path, k), `%q is not a valid parameter name: use the decoded name, such as utm_source, optionally ending in "*"`, name)
			}
		}
	}
	if key.Query.Allow != nil {
		parameters(at+".query.allow", *key.Query.Allow)
	}
	parameters(at+".query.deny", key.Query.Deny)
}

// SameHeaderName reports whether CGI, PHP and WSGI treat two lower-case header names as equal. They do
// not distinguish "-", "_" and ".".
func SameHeaderName(a, b string) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range len(a) {
		if a[i] != b[i] && !(isSeparator(a[i]) && isSeparator(b[i])) {
			return false
		}
	}
	return true
}

func isSeparator(c byte) bool { return c == '-' || c == '_' || c == '.' }
