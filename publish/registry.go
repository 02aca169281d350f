package publish

// registry.go holds all sites of a node and runs their background work.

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
	"edgecdn/internal/diskwait"
)

// Node connects Sites to the node that it runs on.
type Node struct {
	Name string
	Dir  string // created at the first upload
	// PreviousHosts lists the names of each configured host from the node's last run, if known.
	PreviousHosts [][]string
	// Host returns the first name of the configured host that serves a name, or "".
	Host func(name string) string
	// IsPreview, if set, reports whether a name is served as a preview.
	IsPreview func(name string) bool
	Cluster   Cluster // nil for a single node
	// Draining, if set, reports whether the node may be about to leave.
	Draining func() bool
	// ReadinessChanged, if set, is called when the result of Sites.NotReady may have changed.
	ReadinessChanged func()
	// AwaitPredecessors, if set, blocks until no earlier process of this node accepts requests. Only
	// then does a change count as applied.
	AwaitPredecessors func(context.Context) error
	// Writes, if set, tracks the writes to Dir.
	Writes *diskwait.Writes
}

func (s *Sites) awaitPredecessors(ctx context.Context) error {
	if await := s.previews.production.node.AwaitPredecessors; await != nil {
		return await(ctx)
	}
	return nil
}

// Stats holds the counters since startup.
type Stats struct {
	Bytes           atomic.Int64  `metric:"edge_publish_bytes" help:"Disk space counted against publish.bytes."`
	Switches        atomic.Uint64 `metric:"edge_publish_switches_total" help:"Site changes activated."`
	FetchedBytes    atomic.Uint64 `metric:"edge_publish_fetched_bytes_total" help:"Bytes received from peers."`
	RemoteReads     atomic.Uint64 `metric:"edge_publish_remote_reads_total" help:"Files read from a peer to serve a request."`
	Damaged         atomic.Uint64 // blobs that were lost or had the wrong hash
	ReadErrors      atomic.Uint64 // failed reads of blobs, which were kept
	FilesRefused    atomic.Uint64 // reads refused near the open file limit
	NoSpace         atomic.Uint64 `metric:"edge_publish_no_space_total" help:"Uploads and copies refused (publish.bytes or disk full)."`
	Refused         atomic.Uint64 `metric:"edge_publish_refused_total" help:"Failed or refused publish requests."`
	RetainedDropped atomic.Uint64 `metric:"edge_publish_retained_dropped_total" help:"Old versions' files dropped early (limit reached)."`
	RulesEvicted    atomic.Uint64 // versions whose parsed rules were dropped, at ruleBytesMax
	Expired         atomic.Uint64 // previews deleted after their TTL
	OverShare       atomic.Uint64 // those of NoSpace that were refused for the site's share
}

// Sites holds the published sites of a node. It is safe for concurrent use.
type Sites struct {
	node     Node
	log      *slog.Logger
	stats    Stats
	cfg      atomic.Pointer[Config]
	hosts    atomic.Pointer[hostTable] // written while holding bindMu
	bindMu   sync.Mutex
	now      func() time.Time // the clock for the timestamps of changes
	openedAt time.Time
	client   *cluster.Client
	server   *cluster.Server // nil for a single node
	wakeUp   chan struct{}
	// joinDone is closed once the node has fetched its peers' heads, or has given up.
	joinDone chan struct{}
	// wasReady is set once NotReady has returned "". startupDone is set once it will always return "".
	wasReady, startupDone atomic.Bool
	headSync              headSyncTracker
	rules                 ruleCache
	diskSlots             *diskwait.Slots // for reads of stored files

	previousHosts  [][]string               // the hosts passed to the last Apply
	restrictionsOf func(name string) string // see SetRestrictions; nil for previews

	previews *previewSet // shared by both Sites of a node

	refreshLock      chan struct{} // a lock
	lastRefreshStart time.Time     // when the last refresh began
	lastRefreshPeers []string      // the peers that responded to it

	mu     sync.Mutex
	byName map[string]*Site
}

// siteNamePattern matches host names, which are also safe as names of directories.
var siteNamePattern = regexp.MustCompile(`^[a-z0-9_*\[-][a-z0-9_.:\]-]{0,254}$`)

func newSites(node Node, protocol cluster.Protocol, previews *previewSet, log *slog.Logger) *Sites {
	s := &Sites{node: node, log: log, previews: previews, byName: map[string]*Site{}, wakeUp: make(chan struct{}, 1), joinDone: make(chan struct{})}
	s.now, s.openedAt, s.refreshLock, s.headSync.peers = time.Now, time.Now(), make(chan struct{}, 1), map[string]peerHeadSync{}
	s.diskSlots = diskwait.New()
	s.hosts.Store(new(hostTable))
	s.previousHosts, s.rules.parserSlots = node.PreviousHosts, make(chan struct{}, parsersMax)
	s.client = cluster.NewClient(node.Cluster, protocol)
	if node.Cluster != nil {
		s.server = cluster.NewServer(node.Cluster, protocol, log)
	}
	return s
}

// Preflight returns the error that Open would return for a directory.
func Preflight(dir string) error {
	_, err := listSites(dir)
	return err
}

func listSites(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("publish: %w", err)
	}
	return entries, nil
}

// restore reads the sites that are on disk.
func (s *Sites) restore() error {
	entries, err := listSites(s.node.Dir)
	if err != nil {
		return err
	}
	for _, entry := range entries {
		if entry.IsDir() && siteNamePattern.MatchString(entry.Name()) {
			if err := s.site(entry.Name()).restore(); err != nil {
				return fmt.Errorf("publish: %w", err)
			}
		}
	}
	return nil
}

// Stats returns the counters.
func (s *Sites) Stats() *Stats { return &s.stats }

func (s *Sites) site(name string) *Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName[name] == nil {
		s.byName[name] = newSite(s, name)
	}
	return s.byName[name]
}

// lookup returns the site that is stored under a name, or nil.
func (s *Sites) lookup(name string) *Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[name]
}

func (s *Sites) list() []*Site {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byName))
}

// Published returns the sites that have ever been published, sorted by name.
func (s *Sites) Published() []*Site {
	all := slices.DeleteFunc(s.list(), func(site *Site) bool { return !site.exists() })
	slices.SortFunc(all, func(a, b *Site) int { return strings.Compare(a.name, b.name) })
	return all
}

// getOrCreateSite returns the site for a name, creating it if needed. It fails if that would exceed
// sitesMax.
func (s *Sites) getOrCreateSite(name string) (*Site, error) {
	if !siteNamePattern.MatchString(name) {
		return nil, fail(ErrInvalid, "%.260q is not a host name", name)
	}
	if known := s.lookup(name); !s.holdsPreviews() && (known == nil || !known.exists()) && len(s.Published()) >= sitesMax {
		return nil, fail(ErrInvalid, "the limit of %d published sites is reached", sitesMax)
	}
	return s.site(name), nil
}

func (s *Sites) hasJoined() bool {
	select {
	case <-s.joinDone:
		return true
	default:
		return false
	}
}

func (s *Sites) wake() {
	select {
	case s.wakeUp <- struct{}{}:
	default:
	}
}

// concurrentMaintenanceMax limits the sites that are copied or collected at once.
const concurrentMaintenanceMax = 4

func (s *Sites) run(ctx context.Context) {
	var work sync.WaitGroup
	defer s.client.Close()
	defer work.Wait()
	if s.node.Cluster != nil {
		work.Go(func() { s.servePeers(ctx) })
		if !s.holdsPreviews() || s.hasHosts() {
			s.join(ctx)
		}
		work.Go(func() { s.syncHeadsLoop(ctx) })
	}
	s.copySplitSites(ctx, s.hosts.Load())
	close(s.joinDone)
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	slots := make(chan struct{}, concurrentMaintenanceMax)
	for {
		s.copySplitSites(ctx, s.hosts.Load())
		s.NotReady() // sets startupDone even if readiness is never polled
		if s.node.ReadinessChanged != nil {
			s.node.ReadinessChanged()
		}
		for _, site := range s.list() {
			site.announce()
			site.acceptRestrictions(ctx) // now, since peers may be down at the next request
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
			return
		case <-tick.C:
			if s.holdsPreviews() {
				s.previews.sweep()
			}
		case <-s.wakeUp:
		}
	}
}
