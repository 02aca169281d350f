package admin

// The listener and the table of what it answers.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"sync/atomic"
	"syscall"
	"time"

	"edgecdn/internal/listen"
	"edgecdn/preload"
	"edgecdn/publish"
	"edgecdn/view"
)

// What this listener bears: it serves few clients, so that bounds can be tight.
const (
	headerBytesMax = 16 << 10
	bodyBytesMax   = 4 << 20 // 10,000 URLs of 400 bytes
	scrapesMax     = 4       // at the same time
	headerTimeout  = 5 * time.Second
	// messageTimeout bounds reading and writing alike: net/http cancels a request
	// that is being answered when its read timeout passes, and profiles take long.
	requestTimeout = 2 * time.Minute
	idleTimeout    = time.Minute
	stopTimeout    = 5 * time.Second
)

// Sources are what the listener shows, filled in by package node. All must be set and
// may be called from many goroutines at once.
type Sources struct {
	// Sockets carries the listeners across a restart. It may be nil.
	Sockets *listen.Sockets
	// DNSOnly says that the node has neither origins nor a cache.
	DNSOnly bool
	// Data is the directory where the token is made if none is configured.
	Data string
	// NotReady returns why the node does not want traffic; none: it does.
	NotReady func() []string
	// Status of the node; NotReady, Problems and UptimeSeconds are filled in here.
	Status func() Status
	// Problems returns what is wrong in the cluster, the worst first.
	Problems func(context.Context) []view.Problem
	// View shows the traffic of the cluster; nil while the node starts.
	View func() *view.View
	// Origins returns the configured origins, none while the node starts.
	Origins func() []Origin
	// Streams returns the layer 4 streams. nil: there are none.
	Streams func() []Stream
	// Config writes the configuration in force as JSON, secrets masked.
	Config func(io.Writer) error
	// ScopesAt returns where the scopes of a token are configured, as file:line. May be nil.
	ScopesAt func(token string) string
	// Reload reads the configuration again and returns when it is in force, or
	// why it is not.
	Reload func(context.Context) error
	// Drain has clients told to go elsewhere or, with false, takes that back; an
	// error says why that cannot be now.
	Drain func(drain bool) error
	// Release lifts the fence of a node that has not caught up; an error says why that
	// cannot be. May be nil: there is no fence.
	Release func() error
	// Samples gives every metric of the node.
	Samples func(emit func(Sample))
	// Locate tells which nodes DNS gives to a client at an address or network for a
	// name, "" for any, and why. An error says what is wrong with the question.
	Locate func(client, name string) (any, error)
	// World returns the PoP that DNS gives to each country for a name, "" for the first.
	World func(ctx context.Context, name string) (any, error)
	// Nodes are those of the cluster.
	Nodes func() NodeList
	// Change does what an operator says of a node or a site; an error says why it
	// cannot be done.
	Change func(NodeChange) error
	// Revoked tells the other nodes of a token that was revoked here, by its hash.
	Revoked func(hash, name string) error
	// Texts keeps temporary TXT records; nil where the node answers no DNS.
	Texts func() TXTStore
	// Purges forgets what operators name; nil while the node starts.
	Purges func() Purges
	// Sites are the published sites; nil while the node starts or answers only DNS.
	Sites func() *publish.Sites
	// Probe fetches a URL without the cache. It is called only while the node serves.
	Probe func(ctx context.Context, q view.ParsedQuery, client netip.Addr) Probe
	// Preloader is nil when Sites is.
	Preloader func() *preload.Preloader
	// Certificates is nil when Sites is.
	Certificates func() Certificates
}

const dnsOnlyProblem = "this node serves only DNS and has no origins or cache: use a node that runs edge serve"

// Stats counts what happened on the listener since the start.
type Stats struct {
	Requests           atomic.Uint64 // requests of all kinds
	HostRefused        atomic.Uint64 // Host was not one of ours
	AuthFailures       atomic.Uint64 // no token came, or one that is wrong, revoked or expired
	Forbidden          atomic.Uint64 // the token may not do what it asked for
	TokenLimited       atomic.Uint64 // a token was used too often
	ConnectionsRefused atomic.Uint64 // closed because too many were open: unused ones, or the new one
	PurgesAccepted     atomic.Uint64 // purges that were made, by API and by method
	PurgesRefused      atomic.Uint64 // purges that were refused, by API and by method, once a token was shown
	Watchers           atomic.Int64  // streams of events that are open
	WatchersRefused    atomic.Uint64 // streams refused: too many were open
	Viewers            atomic.Int64  // open streams of the overview and the tail
	ViewersRefused     atomic.Uint64
	AuditErrors        atomic.Uint64 // lines that are missing in the audit log
}

// live is what Apply replaces.
type live struct {
	hosts       map[string]bool
	credentials []*credential
	keyPair     *keyPair // nil without TLS
}

// Server is the operators' side of a node.
type Server struct {
	cfg        Config
	src        Sources
	log        *slog.Logger
	live       atomic.Pointer[live]
	revoked    *revocationList
	audit      *auditLog
	purgeSlots chan struct{} // slots for purges that are read
	watchers   streamLimit   // of events of purges and preloads
	viewers    streamLimit   // of the overview and the tail
	stats      Stats
	http       *http.Server
	listener   net.Listener
	limiter    *limitListener // below TLS, if there is any
}

// New makes a server. It makes the token under the data directory if none is
// configured and none is there, and logs where.
func New(cfg Config, src Sources, log *slog.Logger) (*Server, error) {
	s := &Server{
		cfg: cfg.WithDefaults(), src: src, log: log,
		purgeSlots: make(chan struct{}, purgeBodiesMax),
	}
	s.watchers = streamLimit{make(chan struct{}, watchersMax), &s.stats.Watchers, &s.stats.WatchersRefused}
	s.viewers = streamLimit{make(chan struct{}, watchersMax), &s.stats.Viewers, &s.stats.ViewersRefused}
	s.audit = newAuditLog(src.Data, log, &s.stats.AuditErrors)
	var err error
	if s.revoked, err = openRevocationList(src.Data); err != nil {
		return nil, err
	}
	if err := s.Apply(cfg); err != nil {
		return nil, err
	}
	s.renameUnusedToken()
	s.http = &http.Server{
		Handler:           s.requireTLS(s.handler()),
		ConnContext:       withConn,
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       requestTimeout,
		WriteTimeout:      requestTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    headerBytesMax,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
	return s, nil
}

// Check tells whether Apply would take the configuration, and changes nothing.
func (s *Server) Check(cfg Config) error {
	cfg = cfg.WithDefaults()
	var problems []error
	cfg.Validate(func(path, problem string) {
		problems = append(problems, fmt.Errorf("admin.%s: %s", path, problem))
	})
	if cfg.Listen != s.cfg.Listen || cfg.Public != s.cfg.Public {
		problems = append(problems, fmt.Errorf("admin.listen: changing from %s to %s requires a restart", s.cfg.Listen, cfg.Listen))
	}
	_, err := cfg.TLS.load(s.log)
	return errors.Join(append(problems, err)...)
}

// Apply replaces the hosts and tokens that are let in. On an error the old ones stay.
func (s *Server) Apply(cfg Config) error {
	if err := s.Check(cfg); err != nil {
		return err
	}
	next := &live{hosts: make(map[string]bool)}
	for _, host := range cfg.Hosts {
		next.hosts[hostname(host)] = true
	}
	if s.cfg.Listen != listenOff {
		host, _, err := net.SplitHostPort(s.cfg.Listen)
		if err != nil {
			return fmt.Errorf("admin: listen address: %w", err)
		}
		if addr, err := netip.ParseAddr(host); err != nil || !addr.IsUnspecified() {
			next.hosts[hostname(host)] = true
		}
	}
	var generatedPath string
	var err error
	if next.keyPair, err = cfg.TLS.load(s.log); err != nil {
		return err
	}
	if next.credentials, generatedPath, err = loadCredentials(cfg.WithDefaults(), s.src.Data); err != nil {
		return err
	}
	if generatedPath != "" {
		s.log.Info("admin: generated a token because none is configured", "file", generatedPath)
	}
	s.warnIfTokenDisabled(next)
	s.carryOverUsage(next)
	s.live.Store(next)
	return nil
}

// keepUse carries over how much the tokens have been used: a reload forgives nothing.
func (s *Server) carryOverUsage(next *live) {
	last := s.live.Load()
	if last == nil {
		return
	}
	for _, c := range next.credentials {
		for _, old := range last.credentials {
			if old.hash == c.hash {
				c.usage = old.usage
			}
		}
	}
}

// Listen opens the listener. It does nothing where it is configured off.
func (s *Server) Listen() error {
	if s.cfg.Listen == listenOff {
		return nil
	}
	ln, err := s.src.Sockets.Listen(listen.TCP(socketOwner, s.cfg.Listen), func() (net.Listener, error) { return net.Listen("tcp", s.cfg.Listen) })
	if errors.Is(err, syscall.EADDRINUSE) {
		return fmt.Errorf("admin: %s is already in use: stop the other program, or choose another address with admin.listen or --admin: %w", s.cfg.Listen, err)
	}
	if err != nil {
		return fmt.Errorf("admin: %w", err)
	}
	s.limiter = &limitListener{Listener: ln, refused: &s.stats.ConnectionsRefused}
	s.listener = s.limiter
	return nil
}

// Addr returns the address that Listen opened, "" if none is open.
func (s *Server) Addr() string {
	if s.listener == nil {
		return ""
	}
	return s.listener.Addr().String()
}

// Stats returns the counters; they may be read at any time.
func (s *Server) Stats() *Stats { return &s.stats }

// Run serves until ctx ends, then gives requests in flight a few seconds.
func (s *Server) Run(ctx context.Context) error {
	if s.listener == nil {
		<-ctx.Done()
		return nil
	}
	// Requests end with the server: a profile under way is cut to what it has.
	s.http.BaseContext = func(net.Listener) context.Context { return ctx }
	served := make(chan error, 1)
	go func() { served <- s.http.Serve(tlsListener{s.listener, &s.live}) }()
	select {
	case err := <-served:
		if !errors.Is(err, net.ErrClosed) { // by HandOver
			return fmt.Errorf("admin: serve: %w", err)
		}
		close(served)
		<-ctx.Done()
	case <-ctx.Done():
	}
	stop, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	err := s.http.Shutdown(stop)
	if errors.Is(err, context.DeadlineExceeded) {
		err = s.http.Close()
	}
	<-served
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("admin: stop: %w", err)
	}
	return nil
}
