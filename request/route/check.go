package route

import (
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"edgecdn/internal/authority"
	"edgecdn/internal/target"
	"edgecdn/internal/unit"
	"edgecdn/request/pattern"
)

// HostsMax is the largest number of hosts in a configuration.
const HostsMax = 10_000

// Configuration limits. They are far above typical use, and keep matching, key building and reloads
// cheap.
const (
	namesMax      = 1_000
	routesMax     = 10_000
	rulesMax      = 100
	keyPartsMax   = 32
	parameterMax  = 128
	patternMax    = 1_024
	valueBytesMax = 4_096
	lifetimeMax   = 10 * 365 * 24 * time.Hour
)

// reporter receives each problem with its YAML path.
type reporter func(path, problem string)

func (report reporter) add(path, format string, args ...any) {
	report(path, fmt.Sprintf(format, args...))
}

// ValidateHosts reports each problem in hosts and how to fix it. Paths are relative to the list, such
// as "[0].routes[2].path". origin returns the problem with an origin name, or "" if there is none. If
// origin is nil, origin names are not checked.
func ValidateHosts(hosts []Host, origin func(name string) (problem string), report func(path, problem string)) {
	r := reporter(report)
	if len(hosts) > HostsMax {
		r.add("", "too many hosts (%d): the limit is %d", len(hosts), HostsMax)
		return
	}
	taken := make(map[string]string)
	seen := seenSet{}
	for i := range hosts {
		at := fmt.Sprintf("[%d]", i)
		validateNames(at, hosts[i].Names, taken, r)
		if seen.isFirstUse(idOf(hosts[i].Redirects)) {
			validateRedirects(at, hosts[i].Redirects, r)
		}
		validatePolicy(at, &hosts[i].Policy, origin, r)
		validateRoutes(at, &hosts[i], origin, r)
		validateRules(at+".rules", hosts[i].Rules, origin, r)
		hosts[i].validateSentParameters(at, r)
		hosts[i].validatePreviews(at+".previews", r)
		hosts[i].HSTS.validate(at+".hsts", r)
	}
	for list := range addressLists(hosts) {
		list.validate(r)
	}
	validateUsers(hosts, r)
}

func validateNames(at string, names []string, taken map[string]string, r reporter) {
	if len(names) == 0 {
		r.add(at+".names", `is empty: list the host's names, such as www.example.com, or "*" for all`)
	}
	if len(names) > namesMax {
		r.add(at+".names", "too many names (%d): the limit is %d", len(names), namesMax)
		return
	}
	for k, name := range names {
		path := fmt.Sprintf("%s.names[%d]", at, k)
		if problem := hostProblem(name); problem != "" {
			r.add(path, "%q %s", name, problem)
			continue
		}
		if other, ok := taken[strings.ToLower(name)]; ok {
			r.add(path, "%q is already used by %s: remove one", name, other)
			continue
		}
		taken[strings.ToLower(name)] = "hosts" + path
	}
}

// hostProblem returns why name is not a valid host name, or "" if it is valid.
func hostProblem(name string) string {
	if name == "*" {
		return ""
	}
	base := strings.TrimPrefix(name, "*.")
	for i := range len(base) {
		if base[i] >= 0x80 {
			return "is not ASCII: write it in punycode (xn--...)"
		}
	}
	if base == name && strings.HasPrefix(base, "[") && strings.HasSuffix(base, "]") {
		if addr, err := netip.ParseAddr(base[1 : len(base)-1]); err == nil && addr.Is6() && addr.Zone() == "" {
			return ""
		}
	}
	switch {
	case strings.Contains(base, "://"):
		return "is a URL: use only the host name"
	case strings.Contains(base, "*"):
		return `has a misplaced wildcard: write "*.example.com" or "*"`
	case authority.WithoutPort(base) != base:
		return "has a port: remove it, because names match on all ports"
	case strings.HasSuffix(base, "."):
		return "ends with a dot: remove it, because names match with and without the dot"
	case len(base) > 253:
		return "is longer than 253 bytes, the limit for DNS names"
	}
	for label := range strings.SplitSeq(base, ".") {
		if label == "" || len(label) > 63 {
			return "has a label that is empty or longer than 63 bytes"
		}
		for i := range len(label) {
			if c := label[i]; !target.Unreserved(c) || c == '~' {
				return fmt.Sprintf("contains %q, which is not allowed in a host name", c)
			}
		}
	}
	return ""
}

func validateRedirects(at string, redirects []Redirect, r reporter) {
	if len(redirects) > redirectsMax {
		r.add(at+".redirects", "too many redirects (%d): the limit is %d", len(redirects), redirectsMax)
		return
	}
	indexRedirects(redirects).validate(at+".redirects", r)
	for k := range redirects {
		rule, at := &redirects[k], fmt.Sprintf("%s.redirects[%d]", at, k)
		if rule.Scheme != "" && rule.Scheme != "http" && rule.Scheme != "https" {
			r.add(at+".scheme", "%q is not a valid scheme: use http or https", rule.Scheme)
		}
		if strings.HasPrefix(rule.Path, "/") && strings.ContainsAny(strings.TrimSuffix(rule.Path, "/*"), "*#") {
			if problem := pathProblem(rule.Path); problem != "" {
				r.add(at+".path", "%s", problem)
			}
		} else if rule.Path != "" {
			validatePattern(at+".path", rule.Path, r)
		}
		rule.When.validate(at+".when", r)
		if rule.Status != 0 && !slices.Contains([]int{301, 302, 303, 307, 308}, rule.Status) {
			r.add(at+".status", "%d is not a redirect status: use 301, 302, 303, 307 or 308", rule.Status)
		}
		if problem := locationProblem(rule.To); problem != "" {
			r.add(at+".to", "%s", problem)
		} else if known := rule.wildcardCount(); highestWildcard(rule.To) > known {
			r.add(at+".to", "{%d} has no matching wildcard: the path has only %d", highestWildcard(rule.To), known)
		}
	}
}

// locationProblem returns why to is not a valid redirect location, or "". In particular, a client must
// not be able to choose the host.
func locationProblem(to string) string {
	pieces, err := parseLocationTemplate(to)
	switch {
	case to == "":
		return `is missing: set the location, such as "https://{host}{target}"`
	case err != nil:
		return err.Error()
	case len(to) > patternMax:
		return fmt.Sprintf("is longer than %d bytes", patternMax)
	}
	for i := range len(to) {
		if to[i] <= ' ' || to[i] >= 0x7f {
			return "contains a space, control or non-ASCII character: percent-encode it"
		}
	}
	if first := pieces[0]; first.placeholder == 'p' || first.placeholder == 't' || strings.HasPrefix(first.text, "/") {
		return "" // relative: Redirect keeps it on the same host
	}
	rest, ok := strings.CutPrefix(to, "https://")
	if !ok {
		rest, ok = strings.CutPrefix(to, "http://")
	}
	if !ok {
		return `must start with "https://", "http://", "/", {path} or {target}`
	}
	authority := rest
	for _, end := range []string{"/", "{path}", "{target}"} {
		authority, _, _ = strings.Cut(authority, end)
	}
	if authority == "" {
		return "has no host after the scheme"
	}
	if strings.ContainsAny(strings.ReplaceAll(authority, "{host}", ""), `{}@\?#`) {
		return `would let the client choose the host (an open redirect): put "/" before {rest} and "?"`
	}
	return ""
}

func validateRoutes(at string, host *Host, origin func(string) string, r reporter) {
	if len(host.Routes) > routesMax {
		r.add(at+".routes", "too many routes (%d): the limit is %d", len(host.Routes), routesMax)
		return
	}
	paths := make(map[string]int)
	hasOrigin := host.Origin != "" || len(host.Redirects) > 0 ||
		slices.ContainsFunc(host.Rules, func(rule Rule) bool { return rule.Origin != "" || rule.Respond != nil })
	for k := range host.Routes {
		route, at := &host.Routes[k], fmt.Sprintf("%s.routes[%d]", at, k)
		hasOrigin = hasOrigin || route.Origin != ""
		validatePattern(at+".path", route.Path, r)
		if first, ok := paths[route.Path]; ok && route.Path != "" {
			r.add(at+".path", "%q is already the path of routes[%d]: merge them", route.Path, first)
		} else {
			paths[route.Path] = k
		}
		validatePolicy(at, &route.Policy, origin, r)
	}
	if !hasOrigin {
		r.add(at+".origin", "is missing: name an origin, or add redirects")
	}
}

// validatePattern validates a path pattern. It must be normalised, or it could never match both the raw
// and the normalised path.
func validatePattern(at, text string, r reporter) {
	switch base := strings.TrimSuffix(text, "/*"); {
	case text == "":
		r.add(at, "is missing: use a path such as /robots.txt or a prefix such as /static/*")
	case text[0] == '*', text[0] != '/' && strings.Contains(base, "*"):
		r.add(at, "%q is not a valid route path: use an exact path such as /robots.txt, or a prefix such as /images/*", text)
	case text[0] != '/':
		r.add(at, "%q must start with a slash: write %q", text, "/"+text)
	case len(text) > patternMax:
		r.add(at, "is longer than %d bytes", patternMax)
	case strings.ContainsAny(text, "?#"):
		r.add(at, "%q contains a query or fragment: remove it, because routes match only the path", text)
	case strings.Contains(base, "*"):
		r.add(at, "%q has a misplaced wildcard: use /prefix/* or an exact path", text)
	case base != "" && !pattern.IsNormal(base):
		suffix := text[len(base):]
		clean := string(pattern.AppendNormal(nil, base))
		if suffix != "" {
			clean = strings.TrimSuffix(clean, "/")
		}
		r.add(at, "%q is not normalised (RFC 3986 6.2.2): write %q", text, clean+suffix)
	case strings.HasSuffix(base, "/") && base != text:
		r.add(at, "%q is not normalised: write %q", text, strings.TrimRight(base, "/")+"/*")
	}
}

func validatePolicy(at string, p *Policy, origin func(string) string, r reporter) {
	validateOrigin(at+".origin", p.Origin, origin, r)
	validateCredentials(at+".access", &p.Access, origin, r)
	validateFallback(at+".fallback", p, origin, r)
	if p.Methods != nil && len(p.Methods) == 0 {
		r.add(at+".methods", "is empty, which would refuse every request: list methods, or remove the key")
	}
	for k, method := range p.Methods {
		if problem := methodProblem(method); problem != "" {
			r.add(fmt.Sprintf("%s.methods[%d]", at, k), "%s", problem)
		}
	}
	validateAccess(at+".access", &p.Access, r)
	if p.Events.Replay < 0 || p.Events.Replay > 16*unit.MiB {
		r.add(at+".events.replay", "%s is out of range: use 1B to 16MiB", p.Events.Replay)
	}
	if p.BodyBytes < 0 || p.BodyBytes > unit.TiB {
		r.add(at+".body_bytes", "%s is out of range: use 1B to 1TiB", p.BodyBytes)
	}
	p.Replace.validate(at+".replace", r)
	p.Rewrite.validate(at+".rewrite", r)
	validateFields(at+".request", p.Request, reservedRequestFields, nil, r)
	p.Request.validateURLHeaders(at+".request", r)
	p.Response.validateURLHeaders(at+".response", r)
	validateFields(at+".response", p.Response, reservedResponseFields, removableResponseFields, r)
	validateUpgrade(at+".upgrade", p.Upgrade, r)
	p.GRPCWeb.validate(at+".grpc_web", r)
	validateCache(at+".cache", &p.Cache, r)
}

func methodProblem(method string) string {
	switch {
	case !isToken(method):
		return fmt.Sprintf("%q is not a valid method: use a method such as GET", method)
	case method == "CONNECT":
		return "CONNECT tunnels are not supported: remove it"
	case method == "PURGE":
		return "PURGE is handled by edge and never forwarded: remove it, and set purge: true to allow it"
	case strings.ToUpper(method) != method && slices.Contains(knownMethods, strings.ToUpper(method)):
		return fmt.Sprintf("methods are case-sensitive: write %q instead of %q", strings.ToUpper(method), method)
	}
	return ""
}

func validateOrigin(at, name string, origin func(string) string, r reporter) {
	if name != "" && origin != nil {
		if problem := origin(name); problem != "" {
			r.add(at, "%s", problem)
		}
	}
}

func validateRewriteTo(at string, w *Rewrite, r reporter) {
	switch {
	case w.To == "":
	case w.StripPrefix+w.AddPrefix != "":
		r.add(at, "replaces the whole path: remove strip_prefix and add_prefix")
	case locationProblem(w.To) != "":
		r.add(at, "%s", locationProblem(w.To))
	case strings.Contains(w.To, "{host}"), strings.HasPrefix(w.To, "http"):
		r.add(at, "must be a path without a host, such as /pages/{1}.html")
	}
}

var knownMethods = []string{
	http.MethodGet, http.MethodHead, http.MethodPost, http.MethodPut,
	http.MethodPatch, http.MethodDelete, http.MethodOptions, http.MethodTrace,
}

func validateRewrite(at, prefix string, r reporter) {
	if prefix == "" {
		return
	}
	if prefix[0] != '/' {
		r.add(at, "%q must start with a slash: write %q", prefix, "/"+prefix)
		return
	}
	if len(prefix) > patternMax {
		r.add(at, "is longer than %d bytes", patternMax)
	}
	if strings.HasPrefix(prefix, "//") {
		r.add(at, `%q starts with "//", which would be read as a host: use one slash`, prefix)
	}
	for i := range len(prefix) {
		if c := prefix[i]; c <= ' ' || c >= 0x7f || c == '?' || c == '#' || c == '\\' {
			r.add(at, "%q contains %q, which is not allowed in a path: percent-encode it", prefix, c)
			return
		}
	}
}
