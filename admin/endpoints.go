package admin

// endpoints.go has the route table, with the scopes that each endpoint requires.

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/pprof"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// methodPurge is the nonstandard HTTP method that caches commonly use for invalidation.
const methodPurge = "PURGE"

// receiptScopes lists the scopes that allow a token to see purge receipts, at least its own.
var receiptScopes = []Scope{ScopeRead, ScopePurge, ScopePurgeAll}

// endpoint is an entry of the route table.
type endpoint struct {
	method string // GET also matches HEAD
	path   string // an http.ServeMux pattern
	// A token needs at least one of scopes, so an empty list denies all tokens.
	scopes []Scope
	public bool // no token is required
	handle http.HandlerFunc
}

// endpoints returns the route table. The PURGE method is handled separately.
func (s *Server) endpoints() []endpoint {
	read := []Scope{ScopeRead}
	purge := []Scope{ScopePurge, ScopePurgeAll}
	config := []Scope{ScopeConfig}
	drain := []Scope{ScopeDrain}
	dns := []Scope{ScopeDNS}
	metrics := promhttp.HandlerFor(newRegistry(s.sources.Samples), promhttp.HandlerOpts{
		ErrorLog:            slog.NewLogLogger(s.log.Handler(), slog.LevelError),
		MaxRequestsInFlight: scrapesMax,
	}).ServeHTTP
	explain := s.limitTenants(newSlots(explainsPerTenantMax, tenantExplainsMax), "explanations", s.explain)
	history := s.limitTenants(newSlots(queriesPerTenantMax, tenantQueriesMax), "history queries", s.serveHistory)
	return append([]endpoint{
		{method: "GET", path: "/healthz", public: true, handle: s.serveHealth},
		{method: "GET", path: "/readyz", public: true, handle: s.serveReadiness},
		{method: "GET", path: "/{$}", public: true, handle: s.servePage},
		{method: "GET", path: "/page/{file}", public: true, handle: s.servePage},
		{method: "GET", path: "/v1/me", scopes: []Scope{ScopeRead, ScopeRequests, ScopeHistory, ScopePurge, ScopePurgeAll, ScopeMeasures}, handle: s.currentToken},
		{method: "GET", path: "/v1/live", scopes: read, handle: s.watchOverview},
		{method: "GET", path: "/v1/history", scopes: []Scope{ScopeRead, ScopeHistory}, handle: history},
		{method: "GET", path: "/v1/tail", scopes: []Scope{ScopeRequests}, handle: s.tail},
		{method: "POST", path: "/v1/explain", scopes: []Scope{ScopeRead, ScopeRequests}, handle: explain},
		{method: "POST", path: "/v1/probe", scopes: config, handle: s.probe},
		{method: "GET", path: "/metrics", scopes: read, handle: metrics},
		{method: "GET", path: "/v1/openapi.json", scopes: read, handle: s.openapi},
		{method: "GET", path: "/v1/status", scopes: read, handle: s.status},
		{method: "GET", path: "/v1/locate", scopes: read, handle: s.locate},
		{method: "GET", path: "/v1/locate/countries", scopes: read, handle: s.locateCountries},
		{method: "GET", path: "/v1/origins", scopes: read, handle: s.origins},
		{method: "GET", path: "/v1/streams", scopes: read, handle: s.listStreams},
		{method: "GET", path: "/v1/nodes", scopes: read, handle: s.listNodes},
		{method: "POST", path: "/v1/nodes", scopes: drain, handle: s.changeNodes},
		{method: "GET", path: "/v1/dns/txt", scopes: dns, handle: s.listTXT},
		{method: "PUT", path: "/v1/dns/txt/{name}", scopes: dns, handle: s.putTXT},
		{method: "DELETE", path: "/v1/dns/txt/{name}", scopes: dns, handle: s.deleteTXT},
		{method: "GET", path: "/v1/config", scopes: read, handle: s.serveConfig},
		{method: "POST", path: "/v1/reload", scopes: config, handle: s.reload},
		{method: "POST", path: "/v1/drain", scopes: drain, handle: s.drainHandler(true)},
		{method: "POST", path: "/v1/undrain", scopes: drain, handle: s.drainHandler(false)},
		{method: "POST", path: "/v1/release", scopes: drain, handle: s.releaseFence},
		{method: "GET", path: "/v1/measures", scopes: []Scope{ScopeRead, ScopeMeasures}, handle: s.listMeasures},
		{method: "POST", path: "/v1/measures", scopes: []Scope{ScopeMeasures}, handle: s.orderMeasure},
		{method: "POST", path: "/v1/notify/test", scopes: config, handle: s.testWebhook},
		{method: "GET", path: "/v1/tokens", scopes: config, handle: s.listTokens},
		{method: "DELETE", path: "/v1/tokens/{name}", scopes: config, handle: s.revokeToken},
		{method: "POST", path: "/v1/purges", scopes: purge, handle: s.postPurge},
		{method: "GET", path: "/v1/purges", scopes: receiptScopes, handle: s.listPurges},
		{method: "GET", path: "/v1/purges/{id}", scopes: receiptScopes, handle: s.getPurge},
		{method: "GET", path: "/v1/purges/events", scopes: receiptScopes, handle: s.watchPurges},
		{method: "GET", path: "/debug/pprof/", scopes: read, handle: pprof.Index},
		{method: "GET", path: "/debug/pprof/cmdline", scopes: read, handle: pprof.Cmdline},
		{method: "GET", path: "/debug/pprof/profile", scopes: read, handle: pprof.Profile},
		{method: "GET", path: "/debug/pprof/symbol", scopes: read, handle: pprof.Symbol},
		{method: "GET", path: "/debug/pprof/trace", scopes: read, handle: pprof.Trace},
	}, slices.Concat(s.siteEndpoints(), s.preloadEndpoints(), s.certificateEndpoints())...)
}

// handler routes requests by the route table. Everything but the public endpoints requires a token,
// including unknown paths.
func (s *Server) handler() http.Handler {
	public, protected := http.NewServeMux(), http.NewServeMux()
	byPath := map[string][]endpoint{}
	for _, e := range s.endpoints() {
		byPath[e.path] = append(byPath[e.path], e)
	}
	for path, methods := range byPath {
		mux := protected
		if methods[0].public {
			mux = public
		}
		mux.Handle(path, s.dispatch(methods))
	}
	public.Handle("/", s.checkToken(protected))
	protected.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		writeProblem(w, http.StatusNotFound, fmt.Sprintf("unknown API path %.80q", r.URL.Path))
	})
	hostChecked := s.checkHost(public)
	purge := s.checkToken(http.HandlerFunc(s.purgeMethod))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		w.Header().Set("X-Content-Type-Options", "nosniff")
		if r.URL.Path == preloadsPath {
			r.Body = http.MaxBytesReader(w, r.Body, preloadBytesMax)
		} else if !strings.HasPrefix(r.URL.Path, sitesPrefix) {
			r.Body = http.MaxBytesReader(w, r.Body, bodyBytesMax)
		}
		if r.Method == methodPurge {
			// Skip the Host check, because Host names the purge target. Browsers send this method only
			// after a CORS preflight (Fetch 4.8), and do not have the token.
			s.stats.Requests.Add(1)
			purge.ServeHTTP(w, r)
			return
		}
		hostChecked.ServeHTTP(w, r)
	})
}

// dispatch returns a handler that selects a path's endpoint by method and authorizes the token.
func (s *Server) dispatch(methods []endpoint) http.Handler {
	var allowed []string
	for _, e := range methods {
		if allowed = append(allowed, e.method); e.method == http.MethodGet {
			allowed = append(allowed, http.MethodHead)
		}
	}
	allow := strings.Join(allowed, ", ")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		method := r.Method
		if method == http.MethodHead {
			method = http.MethodGet
		}
		i := slices.IndexFunc(methods, func(e endpoint) bool { return e.method == method })
		if i < 0 {
			w.Header().Set("Allow", allow)
			writeProblem(w, http.StatusMethodNotAllowed, "method not allowed: use "+allow+" for this path")
			return
		}
		if e := methods[i]; e.public || s.authorize(w, r, credentialOf(r), e.scopes...) {
			e.handle(w, r)
		}
	})
}
