package explain

// offline.go answers questions about a configuration that no node runs. It connects the node's own gate, cache and
// proxy to an imagined origin, so it has no rules of its own.

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cache"
	"edgecdn/cache/dictionary"
	"edgecdn/cache/store"
	"edgecdn/config"
	"edgecdn/dnsgeo/geo"
	"edgecdn/internal/sitefile"
	"edgecdn/origin"
	"edgecdn/origin/proxy"
	"edgecdn/publish"
	"edgecdn/request/access"
	"edgecdn/request/message"
	"edgecdn/request/route"
	"edgecdn/server/gate"
)

// imaginedFillTimeout limits the wait until the imagined response is stored.
const imaginedFillTimeout = time.Minute

// Offline is a node without sockets or a data directory. Each question begins with an empty cache.
// It is not safe for concurrent use.
type Offline struct {
	config  *config.Config
	table   *route.Table
	gate    *gate.Gate
	view    *view.View        // it has recorded no request
	skipped route.Credentials // the checks that the latest preview has skipped
}

// NewOffline compiles cfg, which it may change. A file that cannot be used counts as empty.
func NewOffline(cfg *config.Config) (*Offline, error) {
	forgetMissingBodies(cfg.Hosts)
	table, err := route.LoadTable(cfg.Hosts, nil, sitefile.Fault.IsUnreadable)
	if err != nil {
		return nil, err
	}
	table.SetLayouts(origin.Layouts(cfg.Origins))
	o := &Offline{config: cfg, table: table, view: view.New(view.Config{})}
	hooks := gate.Hooks{
		Match: table.Match, AddressPurge: table.AddressPurgeRoute, Secrets: table.Secrets, MayPurge: table.MayPurge,
		Node: cfg.Node, Country: builtinCountry,
	}
	o.gate = gate.NewForPreviews(hooks, cfg.Server.Limits)
	o.gate.SetAffinityCookies(cfg.Server.AffinityCookies)
	return o, nil
}

// forgetMissingBodies keeps the status of a fixed response whose file only the node has.
func forgetMissingBodies(hosts []route.Host) {
	for i := range hosts {
		for k := range hosts[i].Rules {
			respond := hosts[i].Rules[k].Respond
			if respond == nil || respond.File == "" {
				continue
			}
			if _, err := os.ReadFile(respond.File); err != nil {
				respond.File = ""
			}
		}
	}
}

func builtinCountry(client netip.Addr) string {
	if !client.IsValid() || client.IsLoopback() || client.IsPrivate() {
		return ""
	}
	return geo.BuiltinCountry(client)
}

// Preview implements Previewer. It assumes that the request's credentials are right.
func (o *Offline) Preview(r *message.Request) *gate.Exchange {
	o.skipped = route.Credentials{}
	return o.gate.PreviewWith(access.NewTrusting(&o.skipped), r)
}

// Addresses implements Previewer. Only the ports matter.
func (o *Offline) Addresses() (plain, secure []string) {
	onAnyAddress := func(listeners []string) (addresses []string) {
		for _, listener := range listeners {
			_, port, _ := net.SplitHostPort(listener) // other kinds of listener have no port
			addresses = append(addresses, "0.0.0.0:"+port)
		}
		return addresses
	}
	return onAnyAddress(o.config.Server.HTTP), onAnyAddress(o.config.Server.HTTPS)
}

// Explain describes how the first request of its kind would be handled.
func (o *Offline) Explain(q view.ExplainQuery) (view.NodeExplanation, error) {
	result, err := o.try(q, nil)
	if result.Why == CauseUnknown {
		result.Why = "the cache is empty"
		result.Remedy = ""
	}
	return result.NodeExplanation, err
}

// A trial is what has happened to one request.
type trial struct {
	view.NodeExplanation
	request *message.Request
	// ttl is how long the imagined response would be served from the cache to the same request.
	ttl time.Duration
	// whyNoTTL is the reason for a ttl of 0, if the cache has kept it.
	whyNoTTL string
	// header is that of edge's own response, or of the imagined response from a warm cache.
	header http.Header
}

// try explains a request. Unless given is nil, it also serves the request from an origin that sends those headers.
func (o *Offline) try(q view.ExplainQuery, given []message.Field) (t trial, err error) {
	parsed, err := q.Parse()
	if err != nil {
		return t, err
	}
	if parsed.Scheme == "" && len(o.config.Server.HTTP)+len(o.config.Server.HTTPS) == 0 {
		parsed.Scheme = "https"
	}
	memory, err := store.Open(store.Config{
		Memory: store.MemoryConfig{Bytes: store.MemoryBytesMin}, Disk: []store.DiskConfig{}, Prepare: cache.Prepare,
	}, nil)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, memory.Close()) }()
	ex := Explainer{Config: o.config, Server: o, Cache: o.newCache(memory, given), View: o.view}
	defer ex.Cache.Close()
	t.NodeExplanation = ex.explainRequest(parsed)
	t.Node = o.config.Node
	x := ex.preview(parsed)
	t.request = &x.Request
	t.Requires = o.requirements(t.request)
	t.header = http.Header{}
	for _, f := range x.Reply.Fields {
		t.header.Add(f.Name, f.Value)
	}
	if given != nil && t.Status == 0 {
		t.header, err = ex.warmUp(parsed)
	}
	if hsts := x.HSTS(); hsts != "" && err == nil {
		t.header.Set("Strict-Transport-Security", hsts)
	}
	if given == nil || t.Status != 0 || err != nil {
		return t, err
	}
	if next := ex.explainRequest(parsed); next.Hit {
		t.ttl = time.Duration(next.Copy.Lifetime) * time.Second
	} else if next.Why != CauseUnknown {
		t.whyNoTTL = next.Why
	}
	return t, nil
}

// requirements lists the credentials that the latest preview, of r, has assumed.
func (o *Offline) requirements(r *message.Request) (names []string) {
	if r.Route != nil && r.Route.ClientCA != "" && r.Scheme == "https" {
		names = append(names, config.RequiresCertificate)
	}
	if o.skipped.Signature != nil {
		names = append(names, config.RequiresSignature)
	}
	if o.skipped.Passwords != nil {
		names = append(names, config.RequiresPassword)
	}
	if o.skipped.Ask != nil {
		names = append(names, config.RequiresAsk)
	}
	return names
}

func (o *Offline) newCache(memory cache.Store, given []message.Field) *cache.Cache {
	isLocal := func(name string) bool {
		configured, ok := o.config.Origins[name]
		return !ok || configured.Directory != "" // the only origin that is not configured serves published sites
	}
	isReadOnly := func(name string) bool { return isLocal(name) || o.config.Origins[name].S3 != nil }
	noVersions := func(string) (none publish.KeptVersions, ok bool) { return none, false }
	return cache.New(cache.Config{
		Store: memory, Match: o.table.Match, Dictionaries: dictionary.New(noVersions, o.table.Match),
		Proxy: proxy.New(proxy.Config{Origin: imaginedOrigin{given, o.config.Origins}, Local: isLocal, ReadOnly: isReadOnly}),
	})
}

// warmUp serves a guest's request for the URL, and then the request itself three times, because a guest fetch may
// follow only the second. It returns the header of the last response.
func (ex Explainer) warmUp(asked view.ParsedQuery) (header http.Header, err error) {
	guest := asked
	guest.Fields = nil
	for _, q := range []view.ParsedQuery{guest, asked, asked, asked} {
		if x := ex.preview(q); x.Status == 0 && err == nil {
			header, err = serveOnce(ex.Cache, &x.Request)
		}
	}
	return header, err
}

// serveOnce lets c serve r, and waits until it has stored what it fetched.
func serveOnce(c *cache.Cache, r *message.Request) (http.Header, error) {
	ctx, cancel := context.WithTimeout(message.NewContext(context.Background(), r), imaginedFillTimeout)
	defer cancel()
	request := &http.Request{Method: r.Method, Host: r.Authority, Header: http.Header{}, Body: http.NoBody}
	client := discardingWriter{}
	c.ServeHTTP(client, request.WithContext(ctx))
	for c.Stats().Fills.Load() > 0 && ctx.Err() == nil {
		<-time.After(100 * time.Microsecond)
	}
	return client.Header(), ctx.Err()
}

// An imaginedOrigin answers every request with 200, the given headers and an empty body. A directory sends its own
// Cache-Control.
type imaginedOrigin struct {
	given   []message.Field
	configs map[string]origin.Config
}

// Forward implements proxy.Origin.
func (o imaginedOrigin) Forward(r message.OriginRequest) (*http.Response, []message.Field, error) {
	r.DropScratch()
	fields := append(slices.Clone(o.given), message.Field{Name: "content-length", Value: "0"})
	if cfg := o.configs[r.Origin]; cfg.CacheControl != "" {
		fields = message.Set(fields, "cache-control", cfg.CacheControl)
	} else if cfg.Directory != "" {
		fields = message.Drop(fields, "cache-control")
	}
	return &http.Response{StatusCode: http.StatusOK, ProtoMajor: 1, ProtoMinor: 1, Body: http.NoBody}, fields, nil
}

// discardingWriter is a client that ignores the body of its response.
type discardingWriter http.Header

func (w discardingWriter) Header() http.Header       { return http.Header(w) }
func (discardingWriter) Write(b []byte) (int, error) { return len(b), nil }
func (discardingWriter) WriteHeader(int)             {}
func (discardingWriter) Flush()                      {}
