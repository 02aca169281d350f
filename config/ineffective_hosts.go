package config

// ineffective_hosts.go warns of ineffective settings in hosts, routes and rules.

import (
	"fmt"
	"slices"
	"strings"

	"edgecdn/origin"
	"edgecdn/request/route"
)

// hostFeatures records the features that any policy of a host enables. Settings are inherited, so a
// setting that depends on a feature is reported only if the whole host lacks that feature.
type hostFeatures struct {
	sharedEvents, fallbackOrigins, fallbackPage, codings    bool
	disablesBypass                                          bool // a route or rule has bypass: false
	hasNonBucketOrigin, hasServerOrigin, hasPublishedOrigin bool
}

func (c *Config) featuresOf(h *route.Host) (f hostFeatures) {
	f.hasPublishedOrigin = h.UsesPublished()
	for p := range h.Policies {
		f.sharedEvents = f.sharedEvents || isTrue(p.Events.Share)
		f.fallbackOrigins = f.fallbackOrigins || p.Fallback.HasOrigins()
		f.fallbackPage = f.fallbackPage || p.Fallback.Page != ""
		f.codings = f.codings || len(p.Cache.Compress.Codings) > 0
		f.disablesBypass = f.disablesBypass || p != &h.Policy && p.Cache.Bypass != nil && !*p.Cache.Bypass
		origins := append([]string{p.Origin, p.Fallback.Origin}, p.Fallback.Origins...)
		f.hasServerOrigin = f.hasServerOrigin || slices.ContainsFunc(origins, func(name string) bool {
			o, ok := c.Origins[name]
			return ok && o.Directory == "" && o.S3 == nil
		})
		f.hasNonBucketOrigin = f.hasNonBucketOrigin || p.Access.Ask != nil ||
			slices.ContainsFunc(origins, func(name string) bool {
				return name != "" && c.Origins[name].S3 == nil
			})
	}
	return f
}

func isTrue(b *bool) bool { return b != nil && *b }

func (c *Config) warnIneffectiveOnHost(d *decoder, path string, h *route.Host) {
	features, defaults := c.featuresOf(h), route.Host{}.WithDefaults()
	check := func(path string, p *route.Policy) {
		s := block{d, path, p, &defaults.Policy}
		features.warn(s, p)
		if !features.disablesBypass && (isTrue(p.Cache.Bypass) || isTrue(h.Cache.Bypass)) {
			const reason = "with cache.bypass"
			s.warnUnusedIf(true, reason, "cache.stale_while_revalidate", "cache.stale_if_error", "cache.max_bytes", "cache.request_directives", "cache.compress.dictionary")
			s.warnUnusedIf(!slices.ContainsFunc(p.Cache.Freshness, func(f route.Freshness) bool { return f.CacheControl != "" }), reason, "cache.freshness")
		}
		if !features.hasNonBucketOrigin || p != &h.Policy && c.Origins[p.Origin].S3 != nil && !features.fallbackOrigins {
			s.warnUnusedIf(true, "on a bucket, which receives only range and conditional headers, Accept-Encoding, Origin and User-Agent", headersNotSentToBuckets(p.Request)...)
		}
	}
	check(path, &h.Policy)
	for i := range h.Routes {
		check(fmt.Sprintf("%s.routes[%d]", path, i), &h.Routes[i].Policy)
	}
	for i := range h.Rules {
		at, rule := fmt.Sprintf("%s.rules[%d]", path, i), &h.Rules[i]
		if rule.Respond == nil {
			check(at, &rule.Policy)
		}
		block{d, at, rule, route.Rule{}}.warnUnusedIf(rule.Respond != nil, "with respond", "origin", "cache", "rewrite", "replace", "graphql", "events")
	}
}

func (f hostFeatures) warn(s block, p *route.Policy) {
	s.warnUnusedIf(!f.sharedEvents, "without events.share", "events.replay")
	s.warnUnusedIf(!f.codings, "without compress.codings", "cache.compress.types", "cache.compress.min_bytes", "cache.compress.passing")
	s.warnUnusedIf(!f.hasPublishedOrigin, "without origin: published", "cache.compress.dictionary")
	s.warnUnusedIf(!f.fallbackOrigins, "without fallback.origins", "fallback.rewrite")
	s.warnUnusedIf(!f.fallbackOrigins && p.Fallback.Page == "", "without fallback.origins, or fallback.page in the same block", "fallback.statuses")
	s.warnUnusedIf(!f.fallbackPage && !p.Fallback.HasOrigins(), "without fallback.page, or fallback.origins in the same block", "fallback.status")
	s.warnUnusedIf(!f.fallbackPage && p.Fallback.HasOrigins() && p.Fallback.Status < 400, "on fallback.origins unless it is 400 or higher", "fallback.status")
	s.warnUnusedIf(!f.hasServerOrigin, "on a directory, bucket or published site", "upgrade", "idempotency_key")
}

// headersNotSentToBuckets returns the keys of the request headers that a bucket does not receive.
func headersNotSentToBuckets(f route.Fields) (keys []string) {
	for verb, headers := range map[string]map[string]string{"set": f.Set, "add": f.Add, "default": f.Default} {
		for name := range headers {
			if !slices.Contains(origin.BucketHeaders, strings.ToLower(name)) {
				keys = append(keys, "request."+verb+"."+name)
			}
		}
	}
	slices.Sort(keys)
	return keys
}
