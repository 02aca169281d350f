package route

// host.go loads a host, and compiles its routes. All that can fail happens in the load.

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"

	"edgecdn/request/pattern"
)

// host is a loaded Host.
type host struct {
	config  Host     // with defaults; Previews is set only for the host of its wildcard names
	index   int      // see Route.HostIndex
	names   []string // in lower case
	origins []string
	layouts map[string]*Layout // by origin; see SetLayouts
	// pathSensitive makes Match refuse dot segments, because origins resolve them in different ways.
	pathSensitive bool
	// dropsSingleDots makes Match refuse "/./", because an access check or every origin would.
	dropsSingleDots bool

	list     *routeList
	compiled []atomic.Pointer[Route] // by entry; see keptRoutes
	kept     *keptRoutes
	shared   *shared

	rules     *rules
	redirects *redirectList
	guard     *guard

	// What the routes inherit, and what all of them get. See the fields of Route.
	clients            ownClients
	credentials        Credentials
	purgeFrom          Addresses
	forwardAuthHeaders []string
	sharesKeys         bool
	prefetch           Prefetch
	accessKey          string
	keys               *HostKeys // nil before SetKeysSince
	publishedVersion   func(host string) string
	lastOrder          *atomic.Uint64
}

// loadHost prepares a validated host, or its previews, and reads its files.
func (t *Table) loadHost(cfg Host, index int, previews bool, s *shared) (*host, error) {
	list, listErr := s.routeListOf(cfg.Routes, index)
	cfg.Routes = list.configured
	cfg.Previews = previews
	h := &host{config: cfg.WithDefaults(), index: index, list: list, kept: &t.kept, shared: s, lastOrder: t.lastOrder}
	h.compiled = make([]atomic.Pointer[Route], len(list.entries))
	for _, name := range cfg.Names {
		h.names = append(h.names, strings.ToLower(name))
	}
	h.origins = cfg.origins()
	h.prefetch = cfg.usualPrefetch()
	h.pathSensitive = cfg.dependsOnPath()
	h.redirects = s.redirectsOf(&h.config)
	h.rules = compileRules(&h.config, s)
	h.clients = compileClients(&cfg.Access, s.addresses)
	setRateIDs(h.clients.Rates, h.names[0], "")
	h.sharesKeys = slices.ContainsFunc(list.entries, func(e entry) bool { return !h.keyHasHost(&e) })
	if err := errors.Join(s.loadPages(h), listErr, h.loadCredentials()); err != nil {
		return nil, err
	}
	h.compileGuard()
	if cfg.UsesPublished() {
		h.setAccessKey()
	}
	h.purgeFrom = s.addresses.of(h.policyOf(list.root, inheritance{}).PurgeFrom)
	t.kept.makeRoomFor(h)
	return h, nil
}

func (h *host) keyHasHost(e *entry) bool {
	hasHost := e.config.Cache.Key.Host
	inherit(&hasHost, h.config.Cache.Key.Host)
	return *hasHost
}

// policyOf returns the policy of an entry, merged with the host's.
func (h *host) policyOf(e *entry, from inheritance) *Policy {
	if e.index == len(h.list.configured) {
		return &h.config.Policy
	}
	return new(merge(from.narrow(h.config.Policy), &e.config.Policy))
}

// route returns the Route of an entry. Two calls may return different copies, so compare entries instead.
func (h *host) route(e *entry) *Route {
	if r := h.compiled[e.index].Load(); r != nil {
		return r
	}
	return h.kept.compile(h, e)
}

func (h *host) rootRoute() *Route { return h.route(h.list.root) }

func (h *host) find(path string) *Route { return h.route(h.list.find(path)) }

// compile returns a new Route for an entry. It reads no file.
func (h *host) compile(e *entry) *Route {
	from := h.config.inheritanceOf(e.config, h.list.nested)
	policy := h.policyOf(e, from)
	r := h.compilePolicy(e, *policy)
	r.Access = h.clientsOf(e, from)
	r.Credentials = h.credentialsOf(e)
	if r.rewrite != nil || r.fallbackRewrite != nil || h.rules != nil {
		r.capturePatterns = &conditions{paths: []pattern.Pattern{pattern.CompilePath(e.pattern)}}
	}
	if h.rules != nil {
		r.ruleState = &ruleMergeState{policy: policy, rules: h.rules}
	}
	return r
}

// compilePolicy returns a Route with a merged policy, and with all that the host gives an entry whichever rules apply.
func (h *host) compilePolicy(e *entry, p Policy) *Route {
	r := compileRoute(p, h.config.Previews, h.shared.addresses)
	r.Host, r.HostIndex, r.Pattern = h.names[0], h.index, e.pattern
	r.ownerHost, r.entry, r.guard = h, e, h.guard
	r.redirects, r.redirectIndex = h.redirects.redirects, h.redirects.index
	r.ClientCA = h.config.ClientCA
	r.HSTS = h.config.HSTS.value()
	r.ForwardAuthHeaders = h.forwardAuthHeaders
	r.SharesKeys = h.sharesKeys
	r.HostPrefetch = h.prefetch
	r.accessKey = h.accessKey
	r.publishedVersion = h.publishedVersion
	r.lastOrder = h.lastOrder
	if h.keys != nil {
		r.KeysSince = h.keys.Since
		h.keys.Sharing.applyTo(r)
	}
	h.shared.pages.fill(r)
	return r
}
