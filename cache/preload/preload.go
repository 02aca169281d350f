// Package preload fetches URLs into the caches of a cluster before clients request them.
//
// The node that receives the request runs the job: it reads sitemaps and playlists, and instructs the
// owner of each URL in each PoP to fetch it. Bodies do not pass through that node. Jobs are kept only
// in memory. Running a job again skips the URLs that are already cached.
package preload

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/cache"
	"edgecdn/cluster"
	"edgecdn/request/message"
	"edgecdn/request/route"
)

const (
	jobsPerActorMax = 8
	jobsForOthers   = 4 // can run beside those of an actor that has reached its limit
	runningJobsMax  = jobsPerActorMax + jobsForOthers
	receiptsMax     = 64
)

// ErrBusy means that too many jobs are running.
var ErrBusy = errors.New("wait for one to end, or cancel one")

var errStopping = errors.New("the node is stopping; run the preload again")

// Cache is this node's *cache.Cache.
type Cache interface {
	Preload(ctx context.Context, r *message.Request, progress func(bytes int64)) cache.Preloaded
	FetchUncached(ctx context.Context, r *message.Request) (*http.Response, error)
}

// Node is a node that has a cache.
type Node struct {
	Name, Site  string
	Serving     bool
	SharesCache bool // it takes part in cache sharing
}

// Config connects a Preloader to its node.
type Config struct {
	Self  string
	Cache Cache
	Match func(host, target string) (*route.Route, error)
	// WithoutToken removes the folder token or signature from a URL.
	WithoutToken func(url string) string
	// Capacity is the size of this node's store in bytes.
	Capacity func() int64
	// Nodes lists all nodes, this one included.
	Nodes func() []Node
	// Owner returns the node that stores the response to r for its whole site, or "" if there is none.
	Owner func(site string, r *message.Request) string
	// Network reaches the other nodes. It is nil without a cluster.
	Network cluster.Network
	Log     *slog.Logger
}

// Stats counts the jobs of this node.
type Stats struct {
	Running                atomic.Int64  `metric:"edge_preload_jobs" help:"Running preloads."`
	Stored, Cached, Failed atomic.Uint64 // URLs, counted once per site
	Bytes                  atomic.Uint64 `metric:"edge_preload_bytes_total" help:"Bytes all PoPs fetched for this node's preloads."`
	Limited                atomic.Uint64 `metric:"edge_preload_limited_total" help:"Preloads refused or stopped by a limit."`
}

// Preloader runs this node's jobs, and fetches URLs for the jobs of other nodes.
type Preloader struct {
	cfg    Config
	stats  Stats
	client *cluster.Client
	server *cluster.Server // nil without a cluster
	wg     sync.WaitGroup  // jobs, and fetches for other nodes

	mu      sync.Mutex
	jobs    []*Job // oldest first
	stopped bool
}

// New returns a Preloader. Call Run to serve other nodes.
func New(cfg Config) *Preloader {
	p := &Preloader{cfg: cfg, client: cluster.NewClient(cfg.Network, protocol)}
	if cfg.Network != nil {
		p.server = cluster.NewServer(cfg.Network, protocol, cfg.Log)
	}
	return p
}

// Stats returns the counters.
func (p *Preloader) Stats() *Stats { return &p.stats }

// Run serves other nodes until ctx ends. Then it stops all jobs and waits for them.
func (p *Preloader) Run(ctx context.Context) error {
	if p.server != nil {
		p.wg.Go(func() { p.server.Serve(ctx, p.handler()) })
	}
	<-ctx.Done()
	p.mu.Lock()
	p.stopped = true
	for _, j := range p.jobs {
		j.cancel(errStopping)
	}
	p.mu.Unlock()
	p.wg.Wait()
	p.client.Close()
	return nil
}

// Start starts a job. allowed reports whether the actor may preload a host. Errors other than ErrBusy
// and ErrForbidden describe an invalid request, unless the node is stopping.
func (p *Preloader) Start(q Request, actor string, allowed func(host string) bool) (*Job, error) {
	return p.startWithin(jobsPerActorMax, q, actor, allowed)
}

// startWithin is Start, for an actor that may have jobsMax running jobs.
func (p *Preloader) startWithin(jobsMax int64, q Request, actor string, allowed func(host string) bool) (*Job, error) {
	j := &Job{preloader: p, request: q, hostAllowed: allowed, done: make(chan struct{})}
	j.receipt = Receipt{ID: rand.Text(), Actor: actor, State: Reading, Started: time.Now().UTC(), Failures: []Failure{}}
	if err := j.validate(); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return nil, errStopping
	}
	if err := p.checkRoomFor(actor, jobsMax); err != nil {
		return nil, p.countLimitError(err)
	}
	if len(p.jobs) == receiptsMax {
		p.dropReceipt()
	}
	ctx, cancel := context.WithCancelCause(context.Background())
	j.cancel, p.jobs = cancel, append(p.jobs, j)
	p.stats.Running.Add(1)
	p.wg.Go(func() { j.run(ctx) })
	return j, nil
}

// dropReceipt drops the oldest finished receipt of the actor that has the most. The caller must hold p.mu.
func (p *Preloader) dropReceipt() {
	finished := map[string]int{}
	most := 0
	for _, j := range p.jobs {
		if r := j.Receipt(); r.Ended() {
			finished[r.Actor]++
			most = max(most, finished[r.Actor])
		}
	}
	oldest := slices.IndexFunc(p.jobs, func(j *Job) bool {
		r := j.Receipt()
		return r.Ended() && finished[r.Actor] == most
	})
	p.jobs = slices.Delete(p.jobs, oldest, oldest+1)
}

// checkRoomFor returns an ErrBusy unless the actor may start another job. The caller must hold p.mu.
func (p *Preloader) checkRoomFor(actor string, jobsMax int64) error {
	var own int64
	for _, j := range p.jobs {
		if r := j.Receipt(); r.Actor == actor && !r.Ended() {
			own++
		}
	}
	if own >= jobsMax {
		return fmt.Errorf("%d preloads are running for this token: %w", own, ErrBusy)
	}
	if all := p.stats.Running.Load(); all >= jobsMax+jobsForOthers {
		return fmt.Errorf("%d preloads are running on this node: %w", all, ErrBusy)
	}
	return nil
}

// Jobs returns the running and the recent jobs, newest first.
func (p *Preloader) Jobs() []*Job {
	p.mu.Lock()
	defer p.mu.Unlock()
	jobs := slices.Clone(p.jobs)
	slices.Reverse(jobs)
	return jobs
}

// countLimitError counts a limit error in Stats.Limited and returns it.
func (p *Preloader) countLimitError(err error) error {
	p.stats.Limited.Add(1)
	return err
}
