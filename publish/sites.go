package publish

// All sites of a node, and their background work.

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cluster"
)

// Node is what Sites needs of the node that it runs on.
type Node struct {
	Name string
	Dir  string // created at the first upload
	// Host returns the first name of the configured host that serves a name, or "".
	Host    func(name string) string
	Cluster Cluster // nil for a single node
}

// Stats counts since the start.
type Stats struct {
	Bytes           atomic.Int64  // counted against Config.Bytes now
	Switches        atomic.Uint64 // states that went live here
	FetchedBytes    atomic.Uint64 // copied from other nodes
	RemoteReads     atomic.Uint64 // requests answered with a file of another node
	Damaged         atomic.Uint64 // blobs that were lost or had the wrong hash
	NoSpace         atomic.Uint64 // uploads and copies that did not fit
	Refused         atomic.Uint64 // API requests that failed; counted by package admin
	RetainedDropped atomic.Uint64 // retained files dropped early, at retainedMax
}

// Sites holds the published sites of a node. It is safe for concurrent use.
type Sites struct {
	node   Node
	log    *slog.Logger
	stats  Stats
	cfg    atomic.Pointer[Config]
	hosts  atomic.Pointer[map[string]host] // by each of their names
	client *cluster.Client
	server *cluster.Server // nil for a single node
	wakeUp chan struct{}
	// joined is closed when the node has asked its peers for their heads, or given up.
	joined chan struct{}

	refreshing sync.Mutex
	refreshed  time.Time // when the last refresh began

	mu  sync.Mutex
	all map[string]*Site
}

// host is a configured host, as one Site for each of its names. It serves the first that
// was ever published, so names can be added and reordered.
type host []*Site

func (h host) site() *Site {
	for _, s := range h {
		if s.exists() {
			return s
		}
	}
	return h[0]
}

// siteName matches host names, which are also safe as names of directories.
var siteName = regexp.MustCompile(`^[a-z0-9_*\[-][a-z0-9_.:\]-]{0,254}$`)

// Open reads the sites that are on disk. Apply must be called before they are used.
func Open(node Node, log *slog.Logger) (*Sites, error) {
	s := &Sites{node: node, log: log, all: map[string]*Site{}, wakeUp: make(chan struct{}, 1), joined: make(chan struct{})}
	s.client = cluster.NewClient(node.Cluster, protocol)
	if node.Cluster != nil {
		s.server = cluster.NewServer(node.Cluster, protocol, log)
	}
	entries, err := os.ReadDir(node.Dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("publish: %w", err)
	}
	for _, entry := range entries {
		if entry.IsDir() && siteName.MatchString(entry.Name()) {
			if err := s.site(entry.Name()).restore(); err != nil {
				return nil, fmt.Errorf("publish: %w", err)
			}
		}
	}
	return s, nil
}

// Apply sets the limits and the hosts that serve published sites, each as its names.
func (s *Sites) Apply(cfg Config, hosts [][]string) {
	s.cfg.Store(new(cfg.WithDefaults()))
	byName := map[string]host{}
	for _, names := range hosts {
		h := make(host, len(names))
		for i, name := range names {
			name = strings.ToLower(name)
			h[i], byName[name] = s.site(name), h
		}
	}
	s.hosts.Store(&byName)
}

// CacheVersion returns a function that gives the cache key part for the configured host
// with a name, or nil if that host serves no published site. The part changes with every
// change of the site and never repeats.
func (s *Sites) CacheVersion(name string) func() string {
	h := (*s.hosts.Load())[name]
	if h == nil {
		return nil
	}
	return func() string { return h.site().latest.Load().cacheVersion }
}

// Stats returns the counters.
func (s *Sites) Stats() *Stats { return &s.stats }

func (s *Sites) site(name string) *Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all[name] == nil {
		s.all[name] = newSite(s, name)
	}
	return s.all[name]
}

func (s *Sites) list() []*Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.all))
}

// Published returns the sites to which something was ever published, by name.
func (s *Sites) Published() []*Site {
	all := slices.DeleteFunc(s.list(), func(site *Site) bool { return !site.exists() })
	slices.SortFunc(all, func(a, b *Site) int { return strings.Compare(a.name, b.name) })
	return all
}

// Site returns the site that is served under a host name. With unserved it also finds a
// site that is stored under that name but no longer configured.
func (s *Sites) Site(name string, unserved bool) (*Site, error) {
	hosts := *s.hosts.Load()
	if h := hosts[name]; h != nil {
		return h.site(), nil
	}
	s.mu.Lock()
	stored := s.all[name]
	s.mu.Unlock()
	if unserved && stored != nil && stored.exists() {
		return stored, nil
	}
	if h := hosts[s.node.Host(name)]; h != nil {
		return h.site(), nil
	}
	return nil, fail(ErrNotFound, "%.260q is not a published host: give it origin: published under hosts in the configuration", name)
}

// admit returns the site of a name, unless that would be one too many.
func (s *Sites) admit(name string) (*Site, error) {
	if !siteName.MatchString(name) {
		return nil, fail(ErrInvalid, "%.260q is not a host name", name)
	}
	s.mu.Lock()
	known := s.all[name]
	s.mu.Unlock()
	if (known == nil || !known.exists()) && len(s.Published()) >= sitesMax {
		return nil, fail(ErrInvalid, "the limit of %d published sites is reached", sitesMax)
	}
	return s.site(name), nil
}

func (s *Sites) wake() {
	select {
	case s.wakeUp <- struct{}{}:
	default:
	}
}

// maintainersMax limits the sites that are copied or collected at once.
const maintainersMax = 4

// Run answers other nodes, copies missing files and removes unused ones, until ctx ends.
func (s *Sites) Run(ctx context.Context) error {
	var work sync.WaitGroup
	defer s.client.Close()
	defer work.Wait()
	if s.node.Cluster != nil {
		work.Go(func() { s.servePeers(ctx) })
		s.join(ctx)
	}
	close(s.joined)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	slots := make(chan struct{}, maintainersMax)
	for {
		for _, site := range s.list() {
			site.announce()
			if site.claimMaintenance() {
				work.Go(func() {
					slots <- struct{}{}
					defer func() { <-slots }()
					site.maintain(ctx)
				})
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		case <-s.wakeUp:
		}
	}
}
