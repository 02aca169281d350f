package route

// site_rules.go limits what the _headers and _redirects files of a published site can do. Their
// rewrites do not follow from the configuration, so they are checked when the file is fetched.

import (
	"cmp"
	"encoding/json"
	"fmt"
	"hash/fnv"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// CheckResponseHeader returns an error if rules cannot set a response header.
func CheckResponseHeader(name, value string) error {
	if !isToken(name) || !isFieldValue(value) {
		return fmt.Errorf("expected a header name, and a value of at most %d bytes without control characters", valueBytesMax)
	}
	if reason := cmp.Or(reservedResponseFields[strings.ToLower(name)], reservedFields[strings.ToLower(name)]); reason != "" {
		return fmt.Errorf("%s cannot be changed: it %s", name, reason)
	}
	return nil
}

// ServesSite reports whether the route's host has a published site.
func (r *Route) ServesSite() bool { return r.publishedVersion != nil }

// AccessKey is the part of a published file's cache key that changes with the host's
// restrictions. Without it, a stored rewrite would outlive a reload that protects its target.
func (r *Route) AccessKey() string { return r.accessKey }

// setAccessKey hashes the settings that Protected and the shared results of CheckRewrite depend
// on: which paths have which kinds of checks. Keys are shown to operators, so secrets stay out.
func (h *host) setAccessKey() {
	cfg := &h.config
	sum := fnv.New64a()
	add := func(p *Policy, more ...any) {
		a := &p.Access
		more = append(more, a.Allow, a.Deny, a.Public, a.hasUsers(), a.Signed != nil, a.Ask != nil)
		_ = json.NewEncoder(sum).Encode(append(more, p.Methods, p.Origin, p.Rewrite, p.Fallback)) // plain data always encodes
	}
	add(&cfg.Policy, cfg.ClientCA)
	for _, p := range cfg.Routes {
		add(&p.Policy, p.Path)
		if cfg.inheritanceOf(&p, h.list.nested).restrictsAccess() {
			_, _ = sum.Write([]byte("inherits")) // what 0.11 stored for this host may be restricted now
		}
	}
	for _, r := range cfg.Rules {
		add(&r.Policy, r.When.Path, r.When.Not.Path, r.Respond)
	}
	h.accessKey = strconv.FormatUint(sum.Sum64(), 36)
}

// ActiveRules records the rules whose non-path conditions a request matched on arrival. They cannot be
// evaluated later, because access checks remove and add headers and parameters.
type ActiveRules struct {
	ruleMask uint64
	recorded bool
}

// Visit is the client request that caused a fetch from a published site.
type Visit struct {
	Request
	Route *Route // with its rules applied
}

// Protected reports whether some clients may need credentials, a certificate or a listed address for the path.
func (v *Visit) Protected() bool {
	own := v.Route.restrictions(0)
	return v.Route.ClientCA != "" || own.allow != nil || own.credentials.Required() || v.ruleMayApply(func(r *rule) bool {
		return r.access.Allow != nil || r.credentials.Required() || r.policy.Access.Public
	})
}

// ruleMayApply reports whether a rule selected by kind can match some client's request for the path.
func (v *Visit) ruleMayApply(kind func(*rule) bool) bool {
	if v.Route.ruleState == nil {
		return false
	}
	path, _, _ := strings.Cut(v.Target, "?")
	for i := range v.Route.ruleState.rules.list {
		if r := &v.Route.ruleState.rules.list[i]; kind(r) && (!r.required.checksPath || r.required.hasPath(path, nil)) && !r.excluded.hasPath(path, nil) {
			return true
		}
	}
	return false
}

// HasFolderTokens reports whether clients need a token before the path.
func (c *Credentials) HasFolderTokens() bool { return c.Signature != nil && c.Signature.Prefix() != "" }

// isPerPath reports whether the same client may pass the checks for one path and fail them for another.
func (c *Credentials) isPerPath() bool { return c.Ask != nil || c.Signature != nil }

// CheckRewrite reports whether the client may get file in place of the fetched path, and whether that
// result is the same for all clients that can request the URL. file is decoded. captured is true if the
// client chose a part of it.
func (v *Visit) CheckRewrite(fetched, file string, captured bool) (allowed, shared bool) {
	needsApproval := captured || !isFolderPage(file, fetched)
	if needsApproval && v.Route.Credentials.isPerPath() {
		return false, false
	}
	shared = !needsApproval || !v.ruleMayApply(func(r *rule) bool { return r.credentials.isPerPath() || r.policy.Access.Public })
	g := v.Route.guard
	if g == nil {
		return true, shared
	}
	buffer := pathBuffers.Get().(*pathBuffer)
	defer buffer.recycle()
	path, _, _ := strings.Cut(v.Target, "?")
	file = (&url.URL{Path: file}).EscapedPath()
	in := accessCheck{guard: g, pathBuffer: buffer, request: v.Request, path: path, matchedRoute: g.host.find(path), effectiveRoute: v.Route, activeRuleMask: ^uint64(0)}
	if !in.bypassesForPublishedFile(fetched, file, checkScope{anyClient: true}) {
		return true, shared
	}
	in.activeRuleMask = v.ActiveRules.ruleMask
	return v.ActiveRules.recorded && v.Client.IsValid() && !in.bypassesForPublishedFile(fetched, file, checkScope{}), false
}

// isFolderPage reports whether file is the index or 404 page of a folder that contains path.
func isFolderPage(file, path string) bool {
	i := strings.LastIndexByte(file, '/') + 1
	return (file[i:] == "index.html" || file[i:] == "404.html") && strings.HasPrefix(path+"/", file[:i])
}

// bypassesForPublishedFile checks a published file under its own path, and under the paths that the
// configured rewrites of the host and of the request map to it.
func (in *accessCheck) bypassesForPublishedFile(fetched, file string, s checkScope) bool {
	s.origin, s.ignoreExceptions = Published, true
	layout := in.layouts[Published]
	if layout == nil {
		return true
	}
	for _, w := range []*rewriter{in.effectiveRoute.rewriteAt(Published), in.host.rootRoute().rewriteAt(Published)} {
		if w == nil {
			continue
		}
		outer, inner := w.stripPrefix, w.addPrefix
		if w.to != nil {
			outer, inner = cutCommonSegments(foldText(in.path), foldText(fetched))
		}
		if rest, ok := in.cutFolder(file, inner); ok && (in.bypassesForFile(outer+rest, layout, &s) || in.bypassesForFile(rest, layout, &s)) {
			return true
		}
	}
	s.skipRewritingRoutes = true
	return in.bypassesForFile(file, layout, &s)
}

// cutCommonSegments removes the trailing segments that both paths share.
func cutCommonSegments(a, b string) (string, string) {
	for {
		i := strings.LastIndexByte(a, '/')
		if i < 0 || !strings.HasSuffix(b, a[i:]) {
			return a, b
		}
		a, b = a[:i], strings.TrimSuffix(b, a[i:])
	}
}

// anyClientBypassesRoute is like bypassesRoute, but for any client of the requested path. It may return
// false positives.
func (in *accessCheck) anyClientBypassesRoute(r *Route, ruleMask ruleSet) bool {
	if r.entry == in.matchedRoute.entry && ruleMask.matchSomeForms == 0 && ruleMask == in.rulesFor(in.path, foldText(in.path), in.activeRuleMask) {
		return false
	}
	for rest := ruleMask.matchAllForms | ruleMask.matchSomeForms; ; rest &= rest - 1 {
		want := r.restrictions(rest & -rest)
		unreadable := want.methods != nil && !slices.Contains(want.methods, "GET")
		limitsClients := want.allow != nil || !want.denials.isEmpty() || want.credentials.Required()
		if unreadable || want.blockedByRule || limitsClients {
			return true
		}
		if rest == 0 {
			return false
		}
	}
}
