package route

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"edgecdn/internal/buffers"
	"edgecdn/internal/glob"
	"edgecdn/request/pattern"
)

// When selects the requests that a rule or redirect applies to. A request must meet every condition
// that is set, and none under `not`. A list matches if any of its items does.
type When struct {
	Conditions `yaml:",inline"`
	// Excludes requests that meet any of these conditions. Accepts the other keys of `when`.
	Not Conditions `yaml:"not"`
}

// Conditions are tests on a request. Lists have at most 256 items, except `clients`, which may have
// 10,000.
type Conditions struct {
	// Path patterns. `/robots.txt` is exact; `/static/*` matches `/static` and everything below. Elsewhere
	// `*` matches text without a slash, `**` any text, `/**/` also a single slash, and `#` a number. A
	// pattern without a leading slash (`*.jpg`) matches any path segment, ignoring case.
	Path []string `yaml:"path"`
	// Request methods to match. GET and HEAD are equivalent.
	Methods []string `yaml:"methods"`
	// Request scheme to match: `http` or `https`.
	Scheme string `yaml:"scheme"`
	// Query parameters to match, as `name` or `name=value`. `*` matches any text. In values, `#` matches a
	// number and case is ignored.
	Query []string `yaml:"query"`
	// Request headers to match, as `name` or `name=value`, such as `User-Agent=*iPhone*`.
	Headers []string `yaml:"headers"`
	// Cookies to match, as `name` or `name=value`, such as `wordpress_logged_in_*`.
	Cookies []string `yaml:"cookies"`
	// Client addresses and networks to match.
	Clients []string `yaml:"clients"`
	// Client countries to match, as ISO codes such as `DE`. Uses the databases in `dns.places`, or else
	// the built-in table.
	Countries []string `yaml:"countries"`
	// Local ports to match against the port that received the request.
	Ports []int `yaml:"ports"`
	// Share of the clients to match, from 1 to 99. A fixed hash of the IPv4 address or IPv6 /64 chooses the same
	// clients on every node, and a higher value only adds clients. This is no access control.
	Percent *int `yaml:"percent" json:",omitzero"`
}

// Request holds the parts of a request that rules and redirects examine. Its strings need only be valid
// during the call that receives it.
type Request struct {
	Method, Scheme string
	Host           string // as passed to Match
	Target         string // as passed to Match
	Fields         []struct{ Name, Value string }
	Client         netip.Addr
	Country        string      // "" if unknown or not needed
	Port           uint16      // the local port
	ActiveRules    ActiveRules // set by Apply
}

func (r *Request) isRead() bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// conditions is a compiled Conditions.
type conditions struct {
	empty      bool
	checksPath bool               // there is a path condition
	paths      []pattern.Pattern  // patterns for the whole path
	segments   []pattern.Pattern  // patterns for a single segment
	filter     *pattern.Prefilter // for segments
	methods    []string
	scheme     string
	query      *pairPatterns
	headers    *pairPatterns
	cookies    *pairPatterns
	clients    Addresses
	countries  []string
	ports      []int
	percent    int // 0 if not set
}

// pairPattern matches a query parameter, header or cookie by its name and, optionally, its value.
type pairPattern struct {
	name  string           // may contain "*"
	value *pattern.Pattern // nil matches any value
}

// pairPatterns is a list of patterns, at least one of which must match.
type pairPatterns struct {
	list   []pairPattern
	filter pattern.Prefilter
}

// when is a compiled When.
type when struct{ required, excluded conditions }

func compileWhen(w *When, sets AddressSets) when {
	return when{compileConditions(&w.Conditions, sets), compileConditions(&w.Not, sets)}
}

func compileConditions(c *Conditions, sets AddressSets) conditions {
	out := conditions{
		checksPath: c.Path != nil, methods: c.Methods, scheme: c.Scheme, query: compilePairs(c.Query, false), cookies: compilePairs(c.Cookies, false),
		headers: compilePairs(c.Headers, true), clients: sets.of(c.Clients), ports: c.Ports,
	}
	if c.Percent != nil {
		out.percent = *c.Percent
	}
	for _, text := range c.Path {
		if strings.HasPrefix(text, "/") {
			out.paths = append(out.paths, pattern.CompilePath(text))
		} else {
			out.segments = append(out.segments, pattern.CompileSegment(text))
			out.filter = cmp.Or(out.filter, new(pattern.Prefilter))
			out.filter.Add(text)
		}
	}
	for _, country := range c.Countries {
		out.countries = append(out.countries, strings.ToUpper(country))
	}
	out.empty = !out.checksPath && out.scheme == "" && !out.testsMoreThanURL()
	return out
}

// testsMoreThanURL reports whether c tests more than the path and scheme, so that requests for one
// cached URL may differ in the result. Methods count, because the response to a POST (GraphQL) may be
// stored for GET.
func (c *conditions) testsMoreThanURL() bool {
	return c.methods != nil || c.query != nil || c.headers != nil || c.cookies != nil ||
		c.clients != nil || c.countries != nil || c.ports != nil || c.percent != 0
}

func compilePairs(texts []string, lowerNames bool) *pairPatterns {
	if len(texts) == 0 {
		return nil
	}
	out := new(pairPatterns)
	for _, text := range texts {
		name, value, hasValue := strings.Cut(text, "=")
		if lowerNames {
			name = strings.ToLower(name)
		}
		out.filter.Add(name)
		m := pairPattern{name: name}
		if hasValue {
			w := pattern.CompileValue(value)
			m.value = &w
		}
		out.list = append(out.list, m)
	}
	return out
}

// matches reports whether r meets the conditions. path is r's path, raw or normalised.
func (w *when) matches(path string, r *Request) bool {
	return w.required.matchesAll(path, r) && (w.excluded.empty || !w.excluded.matchesAny(path, r))
}

// noticesHeaders reports whether one of r's headers or cookies matches a condition, even one under `not`.
func (w *when) noticesHeaders(r *Request) bool {
	return hasField(w.required.headers, r) || hasCookie(w.required.cookies, r) ||
		hasField(w.excluded.headers, r) || hasCookie(w.excluded.cookies, r)
}

func (c *conditions) matchesAll(path string, r *Request) bool {
	return c.empty || (!c.checksPath || c.hasPath(path, nil)) &&
		(c.methods == nil || c.hasMethod(r.Method)) &&
		(c.scheme == "" || c.scheme == r.Scheme) &&
		(c.query == nil || hasParameter(c.query, r.Target)) &&
		(c.headers == nil || hasField(c.headers, r)) &&
		(c.cookies == nil || hasCookie(c.cookies, r)) &&
		(c.clients == nil || c.clients.Contains(r.Client)) &&
		(c.countries == nil || slices.Contains(c.countries, r.Country)) &&
		(c.ports == nil || slices.Contains(c.ports, int(r.Port))) &&
		(c.percent == 0 || c.hasInShare(r.Client))
}

func (c *conditions) matchesAny(path string, r *Request) bool {
	return c.hasPath(path, nil) || c.hasMethod(r.Method) || c.scheme != "" && c.scheme == r.Scheme ||
		hasParameter(c.query, r.Target) || hasField(c.headers, r) || hasCookie(c.cookies, r) ||
		c.clients.Contains(r.Client) || slices.Contains(c.countries, r.Country) ||
		slices.Contains(c.ports, int(r.Port)) || c.hasInShare(r.Client)
}

func (c *conditions) hasInShare(client netip.Addr) bool {
	return c.percent != 0 && client.IsValid() && clientPosition(client) < c.percent
}

// clientPosition returns a number from 0 to 99 for an IPv4 address or an IPv6 /64. Nodes compare cache keys that
// depend on that number, so it must be the same in every release.
func clientPosition(client netip.Addr) int {
	address := client.As16()
	if client.Unmap().Is6() {
		clear(address[8:])
	}
	sum := sha256.Sum256(address[:])
	return int(binary.BigEndian.Uint64(sum[:]) % 100)
}

func (c *conditions) hasMethod(method string) bool {
	for _, want := range c.methods {
		if want == method || want == "GET" && method == "HEAD" || want == "HEAD" && method == "GET" {
			return true
		}
	}
	return false
}

// hasPath reports whether path matches a path or segment pattern. If found is not nil, it receives that
// pattern's wildcard captures.
func (c *conditions) hasPath(path string, found *pattern.Captures) bool {
	for i := range c.paths {
		if c.paths[i].Match(path, found) {
			return true
		}
	}
	if len(c.segments) == 0 {
		return false
	}
	for rest := path[min(1, len(path)):]; rest != ""; {
		at := len(path) - len(rest)
		var name string
		if name, rest = cutByte(rest, '/'); !c.filter.Allows(name) {
			continue
		}
		for i := range c.segments {
			if c.segments[i].Match(name, found) {
				if found != nil {
					found.Shift(at)
				}
				return true
			}
		}
	}
	return false
}

// cutByte is strings.Cut for one byte, small enough to be inlined.
func cutByte(s string, separator byte) (before, after string) {
	for i := range len(s) {
		if s[i] == separator {
			return s[:i], s[i+1:]
		}
	}
	return s, ""
}

// has reports whether a parameter, header or cookie matches one of the patterns.
func (m *pairPatterns) has(name, value string) bool {
	if name == "" || !m.filter.Allows(name) {
		return false
	}
	for _, want := range m.list {
		if (want.name[0] == name[0] || want.name[0] == '*') && (want.name == name || glob.Match(want.name, name)) &&
			(want.value == nil || want.value.Match(value, nil)) {
			return true
		}
	}
	return false
}

func hasField(wanted *pairPatterns, r *Request) bool {
	for k := 0; wanted != nil && k < len(r.Fields); k++ {
		if f := &r.Fields[k]; wanted.filter.Allows(f.Name) && wanted.has(f.Name, strings.TrimSpace(f.Value)) {
			return true
		}
	}
	return false
}

func hasCookie(wanted *pairPatterns, r *Request) bool {
	for k := 0; wanted != nil && k < len(r.Fields); k++ {
		if r.Fields[k].Name != "cookie" {
			continue
		}
		for rest := r.Fields[k].Value; rest != ""; {
			if rest[0] <= ' ' || rest[0] == ';' {
				rest = rest[1:]
				continue
			}
			end := strings.IndexByte(rest, ';')
			if end < 0 {
				end = len(rest)
			}
			name, value := cutByte(rest[:end], '=')
			for name != "" && name[len(name)-1] <= ' ' {
				name = name[:len(name)-1]
			}
			if rest = rest[end:]; wanted.filter.Allows(name) && wanted.has(name, strings.TrimSpace(value)) {
				return true
			}
		}
	}
	return false
}

// hasParameter reports whether a query parameter of target matches. It decodes parameters first, as
// origins do.
func hasParameter(wanted *pairPatterns, target string) bool {
	at := strings.IndexByte(target, '?')
	if wanted == nil || at < 0 {
		return false
	}
	query := target[at+1:]
	var buffer [512]byte
	for query != "" {
		var pair string
		pair, query = cutParameter(query)
		name, value, _ := strings.Cut(pair, "=")
		if strings.ContainsAny(pair, "%+") {
			b := appendDecoded(buffer[:0], name)
			n := len(b)
			b = appendDecoded(b, value)
			name, value = buffers.UnsafeString(b[:n]), buffers.UnsafeString(b[n:])
		}
		if wanted.has(name, value) {
			return true
		}
	}
	return false
}

// cutParameter splits query at the first "&" or ";". Some origins treat both as separators.
func cutParameter(query string) (first, rest string) {
	for i := range len(query) {
		if query[i] == '&' || query[i] == ';' {
			return query[:i], query[i+1:]
		}
	}
	return query, ""
}

func appendDecoded(b []byte, raw string) []byte {
	for i := 0; i < len(raw); {
		c, size := decodeAt(raw, i)
		b = append(b, c)
		i += size
	}
	return b
}

const conditionsMax = 256

func (w *When) validate(at string, r reporter) {
	w.Conditions.validate(at, r)
	w.Not.validate(at+".not", r)
}

func (c *Conditions) validate(at string, r reporter) {
	for _, list := range []struct {
		key     string
		items   []string
		problem func(string) string
	}{
		{".path", c.Path, pathProblem}, {".methods", c.Methods, methodProblem},
		{".query", c.Query, pairProblem}, {".headers", c.Headers, headerProblem}, {".cookies", c.Cookies, pairProblem},
		{".countries", c.Countries, countryProblem},
	} {
		if list.items != nil && (len(list.items) == 0 || len(list.items) > conditionsMax) {
			r.add(at+list.key, "has %d items: list 1 to %d, or remove the key", len(list.items), conditionsMax)
			continue
		}
		for k, item := range list.items {
			if problem := list.problem(item); problem != "" {
				r.add(at+list.key+"["+strconv.Itoa(k)+"]", "%s", problem)
			}
		}
	}
	if c.Clients != nil && len(c.Clients) == 0 { // addressList.validate checks the items
		r.add(at+".clients", "has 0 items: list 1 to %d, or remove the key", accessListMax)
	}
	if c.Scheme != "" && c.Scheme != "http" && c.Scheme != "https" {
		r.add(at+".scheme", "%q is not a valid scheme: use http or https", c.Scheme)
	}
	if c.Percent != nil && (*c.Percent < 1 || *c.Percent > 99) {
		r.add(at+".percent", "%d is out of range: use 1 to 99; remove the rule for no client, or the condition for all", *c.Percent)
	}
	if c.Ports != nil && (len(c.Ports) == 0 || len(c.Ports) > conditionsMax) {
		r.add(at+".ports", "has %d items: list 1 to %d, or remove the key", len(c.Ports), conditionsMax)
		return
	}
	for k, port := range c.Ports {
		if port < 1 || port > 65535 {
			r.add(at+".ports["+strconv.Itoa(k)+"]", "%d is not a valid port: use 1 to 65535", port)
		}
	}
}

// wildcardFiller replaces the wildcards of a pattern with text that they match.
var wildcardFiller = strings.NewReplacer("/**/", "/a/", "**", "a", "*", "a", "#", "1")

func pathProblem(text string) string {
	if text == "" {
		return "is empty: use a path, or a name such as *.jpg"
	}
	w := pattern.CompilePath(text)
	plain := wildcardFiller.Replace(strings.TrimSuffix(text, "/*"))
	switch {
	case pattern.Problem(text, w) != "":
		return pattern.Problem(text, w)
	case strings.Contains(text, "?"):
		return fmt.Sprintf("%q contains a query: move that part to when.query", text)
	case text[0] != '/' && strings.Contains(text, "/"):
		return fmt.Sprintf("%q is neither an absolute path nor a single segment: write %q", text, "/"+text)
	case text[0] != '/':
		plain = "/" + plain
	}
	if strings.Contains(plain, "//") && !pattern.IsNormal(plain) {
		return fmt.Sprintf("%q has a repeated slash: write only one", text)
	}
	if plain != "" && !pattern.IsNormal(plain) {
		return fmt.Sprintf("%q is not normalised (RFC 3986 6.2.2): percent-encode only spaces, control and non-ASCII characters, with upper-case hex digits", text)
	}
	return ""
}

func pairProblem(text string) string {
	name, value, _ := strings.Cut(text, "=")
	switch {
	case name == "":
		return fmt.Sprintf("%q has no name: write NAME or NAME=VALUE", text)
	case pattern.Problem(text, pattern.CompileValue(value)) != "":
		return pattern.Problem(text, pattern.CompileValue(value))
	}
	return ""
}

func headerProblem(text string) string {
	name, _, _ := strings.Cut(text, "=")
	switch {
	case !isToken(name):
		return fmt.Sprintf("%q is not a valid header condition: write NAME or NAME=VALUE", text)
	case strings.EqualFold(name, "cookie"):
		return "the whole Cookie header differs for each client: list individual cookies under cookies"
	case strings.EqualFold(name, "host"):
		return "Host cannot be a condition: use hosts[].names"
	}
	return pairProblem(text)
}

func countryProblem(code string) string {
	if len(code) != 2 || !isToken(code) || strings.Trim(strings.ToUpper(code), "ABCDEFGHIJKLMNOPQRSTUVWXYZ") != "" {
		return fmt.Sprintf("%q is not a valid country: use a two-letter ISO 3166 code, such as DE", code)
	}
	return ""
}
