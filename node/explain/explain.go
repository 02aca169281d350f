// Package explain tells how a node, or a configuration that no node runs, would handle a request.
package explain

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cache"
	"edgecdn/cache/cachekey"
	"edgecdn/cache/policy"
	"edgecdn/config"
	"edgecdn/internal/reason"
	"edgecdn/internal/trace"
	"edgecdn/purge"
	"edgecdn/request/message"
	"edgecdn/request/prefetch"
	"edgecdn/request/route"
	"edgecdn/server/gate"
)

var actionTexts = map[cache.Action]string{
	cache.ActionHit:      "serves from cache",
	cache.ActionStale:    "serves stale, then revalidates",
	cache.ActionValidate: "revalidates with the origin",
	cache.ActionFetch:    "fetches from the origin",
	cache.ActionRefuse:   "responds with 504 itself",
}

// Explainer tells how the node would handle a request, and probes origins (probe.go). It is made for one question,
// and owns no state. Nothing that changes a stored response or the node belongs in it.
type Explainer struct {
	Config *config.Config
	Server Previewer
	Cache  *cache.Cache
	Purges *purge.Log // nil for a file
	View   *view.View

	ServiceWorkers *prefetch.Workers // nil for a file
}

// A Previewer decides about made-up requests, as a server with these listeners would.
type Previewer interface {
	Preview(*message.Request) *gate.Exchange
	Addresses() (plain, secure []string)
}

// Explain describes how this node would handle a request.
func (ex Explainer) Explain(q view.ExplainQuery) view.NodeExplanation {
	parsed, err := q.Parse()
	if err != nil {
		return view.NodeExplanation{Action: "unknown", Why: err.Error()}
	}
	e := ex.explainRequest(parsed)
	if e.Copy == nil && e.Key != nil && e.Note != view.RedirectLoopNote {
		parsed.Scheme = "https"
		if strings.HasPrefix(e.URL, "https:") {
			parsed.Scheme = "http"
		}
		if other := ex.explainRequest(parsed); other.Copy != nil {
			e.Note = "a copy is stored for " + other.URL + "; http and https are cached separately"
		}
	}
	return e
}

// preview takes a request through the steps before the cache.
func (ex Explainer) preview(parsed view.ParsedQuery) *gate.Exchange {
	scheme, local := ex.listenerFor(parsed.Scheme, parsed.Authority)
	return ex.Server.Preview(&message.Request{
		Method: parsed.Method, Scheme: scheme, Authority: parsed.Authority, Target: parsed.Target,
		Fields: slices.Clone(parsed.Fields), Client: netip.AddrPortFrom(parsed.Client, 0), Local: local, Proto: message.HTTP1,
	})
}

func (ex Explainer) explainRequest(parsed view.ParsedQuery) (e view.NodeExplanation) {
	x := ex.preview(parsed)
	r := &x.Request
	_, hasAccept := message.Get(parsed.Fields, "accept")
	if !hasAccept && r.Route != nil && r.Route.ConvertsImages() && route.IsImagePath(r.Path()) {
		// A rule or the origin's Vary may give browsers another key.
		parsed.Fields = append(slices.Clip(parsed.Fields), message.Field{"accept", route.PageImageAccept})
		return ex.explainRequest(parsed)
	}
	e.URL = r.Scheme + "://" + r.Host + r.Target
	if r.Route != nil {
		e.Route = r.Route.Host + " " + r.Route.Pattern
		e.Rules = matchedRules(ex.Config, r.Route)
	}
	if x.Status != 0 {
		e.Action, e.Why = fmt.Sprintf("responds with %d itself", x.Status), replyReason(x)
		e.Status = x.Status
		e.Location = replyLocation(x)
		if x.Status/100 == 3 && r.Route != nil {
			e.Rules = answeringRedirect(ex.Config, r)
		}
		if x.RefusalReason != "" && r.Route != nil && r.Route.Credentials.Signature != nil {
			ex.explainSigned(&e, r)
		}
		return e
	}
	explained := ex.Cache.Explain(r)
	e.Hit = explained.Action <= cache.ActionStale
	e.Action = actionTexts[explained.Action]
	e.Why = view.ReasonWithPosition(explained.Why.String(), bypassLine(ex.Config, r.Route))
	e.Why = view.WithCredential(e.Why, explained.Credential)
	if explained.Peer != "" {
		e.Action = strings.Replace(e.Action, "the origin", "node "+explained.Peer, 1)
	}
	ex.explainRemedy(&e, r, explained.Why, explained.Credential)
	ex.explainMembersMiss(&e, r)
	if want := r.Route.Credentials; want.Ask != nil {
		e.Action += " if origin " + want.Ask.Origin + " allows the request"
	} else if want.Passwords != nil {
		e.Action += " if the password is correct"
	}
	e.Origin, e.Vary, e.Variants, e.Copy = r.Route.Origin, explained.Vary, explained.Variants, (*view.StoredCopy)(explained.Copy)
	e.Image = explained.Image
	e.Target = originTarget(r, explained.Key != "")
	e.Bypass = r.Route.Bypass
	e.Headers = configuredHeaders(r)
	e.Prefetch = ex.explainPrefetch(r, &explained)
	if explained.Key != "" {
		e.Key, e.Purges = strings.Split(explained.Key, "\n"), ex.matchingPurges(r, explained.Copy)
	}
	ex.explainRedirectLoop(&e, r, &explained)
	if r.Speculative && !e.Hit {
		e.Action, e.Why = "responds with 412 itself", "only cached pages are prefetched"
		e.Reason, e.Remedy = "", ""
		e.Status = http.StatusPreconditionFailed
	}
	return e
}

// configuredHeaders returns the headers that the route gives to a 200 response without any of its own.
func configuredHeaders(r *message.Request) (lines []string) {
	fields := policy.ApplyClientCacheControl(r, nil, http.StatusOK, time.Now())
	for _, f := range message.ApplyResponseRules(message.Drop(fields, "date"), r) {
		lines = append(lines, f.Name+": "+f.Value)
	}
	slices.Sort(lines)
	return lines
}

// explainSigned adds what is stored for signed links to a refusal. Operators purge and preload without a signature.
func (ex Explainer) explainSigned(e *view.NodeExplanation, r *message.Request) {
	r.Target = r.Route.Credentials.Signature.Unsigned(r.Target)
	explained := ex.Cache.Explain(r)
	e.Copy, e.Image = (*view.StoredCopy)(explained.Copy), explained.Image
	e.Purges = ex.matchingPurges(r, explained.Copy)
	e.Note = "stored copies and purges are shown for a link with a valid signature"
}

// explainMembersMiss adds a note and a remedy to a hit, if the cookie or header of a recent request would still make it
// a miss. The operator may not know which one to ask about.
func (ex Explainer) explainMembersMiss(e *view.NodeExplanation, r *message.Request) {
	if !e.Hit {
		return
	}
	last := ex.View.LastFetch(r.Host, r.Target)
	member := r.Clone()
	if name, isCookie := strings.CutPrefix(last.Credential, trace.CookiePrefix); isCookie {
		member.Fields = append(member.Fields, message.Field{"cookie", name + "=1"})
	} else if name, isHeader := strings.CutPrefix(last.Credential, trace.HeaderPrefix); isHeader {
		member.Fields = append(member.Fields, message.Field{name, "1"})
	} else {
		return
	}
	if explained := ex.Cache.Explain(member); explained.Why.Has(reason.SparesGuests) {
		e.Note = "recent requests with the " + view.Printable(last.Credential) + " did not get this copy: " +
			explained.Why.Text()
		e.Remedy = remedyFor(explained.Why, last.Credential)
	}
}

// explainRedirectLoop replaces e's reason and note if r's URL redirects to itself. It judges a hit by the stored
// copy, and any other GET or HEAD by the last response. A purge since then may have been part of the cure.
func (ex Explainer) explainRedirectLoop(e *view.NodeExplanation, r *message.Request, explained *cache.Explanation) {
	loops, purgedSince := explained.RedirectsToItself, false
	if !e.Hit && (r.Method == http.MethodGet || r.Method == http.MethodHead) {
		var seen time.Time
		loops, seen = ex.View.LastRedirectedToItself(r.Scheme, r.Host, r.Target)
		purgedSince = len(e.Purges) > 0 && e.Purges[0].Time.After(seen)
	}
	switch {
	case loops && purgedSince:
		e.Why = "redirected to itself before the last purge; request it again to check"
		e.Note = ""
		e.Remedy = ""
	case loops:
		e.Why = "redirect loop (the last response redirects to this same URL)"
		e.Note = view.RedirectLoopNote
		e.Remedy = ""
	}
}

// matchedRules lists the parts of the configuration that make up a route.
func matchedRules(cfg *config.Config, r *route.Route) (all []string) {
	for _, p := range policiesOf(cfg, r) {
		text := cfg.Describe(p.path)
		if p.Cache.Bypass != nil && *p.Cache.Bypass && (!p.isParentRoute || p.passesOnBypass(r)) {
			text += " (sets cache.bypass)"
		}
		all = append(all, text+describeCondition(p.when))
	}
	return all
}

// patternValue matches the value in a printed list of patterns such as name=value.
var patternValue = regexp.MustCompile(`=(\\.|[^"])*`)

// describeCondition returns the condition that a request has met, or "". It omits values, which may be secrets.
func describeCondition(when route.When) (text string) {
	for field, value := range reflect.ValueOf(when.Conditions).Fields() {
		if !value.IsZero() {
			key := field.Tag.Get("yaml")
			if key == "cookies" || key == "headers" || key == "query" {
				key += " " + patternValue.ReplaceAllString(fmt.Sprintf("%q", value), "")
			}
			text += ", by when." + key
		}
	}
	return text
}

// answeringRedirect lists the line that redirects a request, which comes before its routes and rules.
func answeringRedirect(cfg *config.Config, r *message.Request) []string {
	if path := redirectPath(r); path != "" {
		return []string{cfg.Describe(path)}
	}
	return matchedRules(cfg, r.Route)
}

// redirectPath returns the path in the configuration of the redirect that matches r, or "".
func redirectPath(r *message.Request) string {
	request := r.ForRules(r.Host, r.Target)
	position := r.Route.RedirectPosition(&request)
	if position < 0 {
		return ""
	}
	return fmt.Sprintf("hosts[%d].redirects[%d]", r.Route.HostIndex, position)
}

// policyWithPath is a policy and its path in the configuration.
type policyWithPath struct {
	path string
	*route.Policy
	isParentRoute bool       // a parent of the matching route; only its restrictions are inherited
	when          route.When // of a rule
}

// passesOnBypass reports whether r may have its bypass from p.
func (p policyWithPath) passesOnBypass(r *route.Route) bool {
	return r.Bypass && p.Cache.Bypass != nil && *p.Cache.Bypass
}

// policiesOf returns the policies that make up a route. Later ones override earlier ones.
func policiesOf(cfg *config.Config, r *route.Route) []policyWithPath {
	if r.HostIndex >= len(cfg.Hosts) { // a reload is in progress
		return nil
	}
	host, at := &cfg.Hosts[r.HostIndex], fmt.Sprintf("hosts[%d]", r.HostIndex)
	var routes []int
	for i := range host.Routes {
		prefix, encloses := strings.CutSuffix(host.Routes[i].Path, "*")
		if prefix == r.Pattern || encloses && strings.HasPrefix(r.Pattern+"/", prefix) {
			routes = append(routes, i)
		}
	}
	depth := func(i int) int {
		if path := host.Routes[i].Path; path != r.Pattern {
			return len(path)
		}
		return math.MaxInt32
	}
	slices.SortStableFunc(routes, func(a, b int) int { return depth(a) - depth(b) })
	all := []policyWithPath{{path: at, Policy: &host.Policy}}
	for _, i := range routes {
		all = append(all, policyWithPath{fmt.Sprintf("%s.routes[%d]", at, i), &host.Routes[i].Policy, host.Routes[i].Path != r.Pattern, route.When{}})
	}
	for i := range host.Rules {
		if r.MatchedRules&(1<<i) != 0 && !host.IsClosed() { // the rule of a closed host is in no file
			all = append(all, policyWithPath{fmt.Sprintf("%s.rules[%d]", at, i), &host.Rules[i].Policy, false, host.Rules[i].When})
		}
	}
	return all
}

// listenerFor guesses which listener would receive a request: the one with the request's port, or else
// the first for its scheme. If scheme is empty, it prefers https.
func (ex Explainer) listenerFor(scheme, authority string) (found string, local netip.AddrPort) {
	plain, secure := ex.Server.Addresses()
	addresses := map[string][]string{"http": plain, "https": secure}
	for _, candidate := range []string{"https", "http"} {
		for _, text := range addresses[candidate] {
			address, _ := netip.ParseAddrPort(text) // zero for a unix socket
			if cmp.Or(scheme, candidate) == candidate && (found == "" || strings.HasSuffix(authority, fmt.Sprint(":", address.Port()))) {
				found, local = candidate, address
			}
		}
	}
	return cmp.Or(found, scheme), local
}

// originTarget returns what r's origin is asked for. A fetch for the cache has only the query of the key.
func originTarget(r *message.Request, isForCache bool) string {
	target := r.Target
	if isForCache {
		target = string(cachekey.AppendFetchTarget(nil, r))
	}
	return r.OriginTarget(r.Route.Origin, target)
}

func replyLocation(x *gate.Exchange) string {
	for _, f := range x.Reply.Fields {
		if f.Name == "location" {
			return f.Value
		}
	}
	return ""
}

func replyReason(x *gate.Exchange) string {
	if location := replyLocation(x); location != "" {
		return "redirect to " + location
	}
	return cmp.Or(x.RefusalReason, "response from a rule")
}

func (ex Explainer) matchingPurges(r *message.Request, stored *cache.Copy) (all []view.Purge) {
	if ex.Purges == nil {
		return nil
	}
	var groups []string
	if stored != nil {
		groups = stored.Groups
	}
	for _, e := range ex.Purges.Search(ex.Cache.Purges().Matcher(r, groups), view.PurgesShownMax) {
		p := e.Purges[0]
		all = append(all, view.Purge{ID: e.ID.String(), Time: e.Time, Actor: e.Actor, What: strings.TrimSpace(p.Kind.String() + " " + p.String()), Soft: p.Soft})
	}
	return all
}
