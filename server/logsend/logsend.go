// Package logsend delivers the access log to buckets and HTTP collectors, at least once.
//
//	access log --> Writer --> the spool --> scan --> a goroutine for each destination --> origin
//
// The spool is a directory, and it is the only state. A segment in it is a gzip stream of JSON lines, named
// DATE+NODE-START-NUMBER.ndjson.gz. Its writer holds a lock on it, so it is finished when that process closes it or
// dies. An empty file SEGMENT@ORIGIN is a receipt: that destination has the segment, and another does not.
// SEGMENT@ORIGIN@rest lists in JSON the byte ranges of the lines that a collector lacks, if it has taken others.
//
// A line is deleted only if each destination has taken it, or has refused it while taking others (attempt.go), or if
// the spool is full.
//
// During a restart several processes write segments, but only the one that owns the data directory sends them.
package logsend

import (
	"context"
	"crypto/rand"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/request/message"
)

const (
	scanInterval = 5 * time.Second
	// finishWait is how long a request may go on after Run was told to stop. Otherwise the next process would repeat
	// it, and few collectors read Idempotency-Key.
	finishWait = 10 * time.Second
	// flushWait is each destination's time in Flush.
	flushWait = 3 * time.Second
)

// Origins sends requests to the configured origins.
type Origins interface {
	// IsBucket reports whether an origin has the s3 settings.
	IsBucket(origin string) bool
	// PutObject stores an object in a bucket. The error for a response has the method Status() int.
	PutObject(ctx context.Context, origin, name, contentType string, body []byte) error
	// Post returns a server's response, whose body the caller must close.
	Post(ctx context.Context, origin, target string, fields []message.Field, body []byte) (*http.Response, error)
}

// Config holds the parameters of New.
type Config struct {
	Dir          string // the spool
	Node         string
	Destinations []Destination
	Origins      Origins
}

// Stats counts the segments and lines of one destination.
type Stats struct {
	Delivered  atomic.Uint64 `metric:"edge_access_log_deliveries_total" help:"Files of the access log delivered."`
	Failures   atomic.Uint64 `metric:"edge_access_log_delivery_failures_total" help:"Deliveries that failed and will be repeated."`
	Overflowed atomic.Uint64 `metric:"edge_access_log_undelivered_dropped_total" help:"Undelivered lines dropped (spool full)."`
	Refused    atomic.Uint64 `metric:"edge_access_log_refused_total" help:"Lines dropped because a collector refused them while it took others."`
	Damaged    atomic.Uint64 `metric:"edge_access_log_damaged_files_total" help:"Files of the access log of which a part was unreadable."`
}

// State describes one destination.
type State struct {
	Origin string
	Stats  *Stats
	// WaitingSince is when this process found the oldest segment that the destination lacks. It may be zero.
	WaitingSince time.Time
	Trouble
}

// Trouble has a destination's latest errors, each with the start of its answer.
type Trouble struct {
	LastError string // "" after a success
	// RefusingSince is zero unless the destination takes nothing, and answers with a status that waiting will not change.
	RefusingSince time.Time
	// LastDropAt is when a line that it had refused was last dropped. It may be zero.
	LastDropAt     time.Time
	LastDropAnswer string
}

// Sender owns a spool and its destinations.
type Sender struct {
	writer       Writer
	origins      Origins
	destinations []*destination
	bytesMax     int64
	log          *slog.Logger

	scanning sync.Mutex
	mu       sync.Mutex // never held during I/O
	segments []*segment // oldest first; only scan replaces it
}

// New returns a Sender. It touches no file.
func New(cfg Config, log *slog.Logger) *Sender {
	s := &Sender{origins: cfg.Origins, bytesMax: spoolBytesMax, log: log}
	s.writer.dir = cfg.Dir
	// The random part keeps apart nodes that have the same name and start together.
	s.writer.process = cfg.Node + "-" + time.Now().UTC().Format("20060102T150405") + "." + rand.Text()[:8]
	for _, d := range cfg.Destinations {
		to := &destination{Destination: d, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1)}
		s.destinations = append(s.destinations, to)
	}
	return s
}

// Writer returns the writer of this process's lines. It works without Run.
func (s *Sender) Writer() *Writer { return &s.writer }

// Run delivers the finished segments of all processes until ctx ends, and lets its requests finish. It returns nil.
func (s *Sender) Run(ctx context.Context) error {
	if len(s.destinations) == 0 {
		return nil
	}
	var senders sync.WaitGroup
	requests, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	for _, d := range s.destinations {
		senders.Go(func() { s.serve(work{ctx, requests}, d) })
	}
	s.scanRegularly(ctx)
	defer time.AfterFunc(finishWait, cancel).Stop()
	senders.Wait()
	return nil
}

// scanRegularly wakes the destinations after each scan, until ctx ends.
func (s *Sender) scanRegularly(ctx context.Context) {
	ticker := time.NewTicker(scanInterval)
	defer ticker.Stop()
	failing := false
	for {
		err := s.scan()
		if err != nil && !failing {
			s.log.Error("cannot read the spool of the access log", "err", err)
		}
		failing = err != nil
		for _, d := range s.destinations {
			select {
			case d.wake <- struct{}{}:
			default:
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// Flush delivers what it can in flushWait, without repeating a failure. Run must have been told to stop. Each
// destination waits only for its own requests from Run, because the process may be killed before a slow one has finished.
func (s *Sender) Flush(ctx context.Context) {
	if len(s.destinations) == 0 || s.scan() != nil {
		return
	}
	var senders sync.WaitGroup
	for _, d := range s.destinations {
		senders.Go(func() { s.flushTo(ctx, d) })
	}
	senders.Wait()
	_ = s.scan() // removes the receipts, as the next start would
}

func (s *Sender) flushTo(ctx context.Context, d *destination) {
	defer d.takeTurn()()
	ctx, cancel := context.WithTimeout(ctx, flushWait)
	defer cancel()
	if _, ok := s.deliverAll(work{ctx, ctx}, d); !ok {
		s.log.Warn("access logs remain for the next start", "origin", d.Origin, "dir", s.writer.dir)
	}
}

// States describes the destinations.
func (s *Sender) States() []State {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []State
	for _, d := range s.destinations {
		state := State{Origin: d.Origin, Stats: &d.stats, Trouble: d.trouble}
		for _, g := range s.segments {
			_, needed := g.deliveries[d.Origin]
			if needed && (state.WaitingSince.IsZero() || g.found.Before(state.WaitingSince)) {
				state.WaitingSince = g.found
			}
		}
		all = append(all, state)
	}
	return all
}
