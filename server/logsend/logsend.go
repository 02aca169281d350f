// Package logsend delivers the access log to buckets and HTTP collectors, at least once.
//
//	access log --> Writer --> the spool --> scan --> a goroutine for each destination --> origin
//
// The spool is a directory, and it is the only state. A segment in it is a gzip stream of JSON lines, named
// DATE+NODE-START-NUMBER.ndjson.gz. Its writer holds a lock on it, so it is finished when that process closes it or
// dies. An empty file SEGMENT@ORIGIN is a receipt: that destination has the segment, and another does not.
//
// During a restart several processes write segments, but only the one that owns the data directory sends them.
package logsend

import (
	"context"
	"crypto/rand"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/request/message"
)

const scanInterval = 5 * time.Second

// Origins sends requests to the configured origins.
type Origins interface {
	// IsBucket reports whether an origin has the s3 settings.
	IsBucket(origin string) bool
	// PutObject stores an object in a bucket.
	PutObject(ctx context.Context, origin, name, contentType string, body []byte) error
	// Post returns the status of a server's response.
	Post(ctx context.Context, origin, target string, fields []message.Field, body []byte) (int, error)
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
	Refused    atomic.Uint64 `metric:"edge_access_log_refused_total" help:"Lines dropped after a collector's 400 or 413."`
}

// State describes one destination.
type State struct {
	Origin string
	Stats  *Stats
	// WaitingSince is when this process found the oldest segment that the destination lacks. It may be zero.
	WaitingSince time.Time
	LastError    string // "" after a success
}

// Sender owns a spool and its destinations.
type Sender struct {
	writer       Writer
	origins      Origins
	destinations []*destination
	bytesMax     int64
	log          *slog.Logger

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
		s.destinations = append(s.destinations, &destination{Destination: d, wake: make(chan struct{}, 1)})
	}
	return s
}

// Writer returns the writer of this process's lines. It works without Run.
func (s *Sender) Writer() *Writer { return &s.writer }

// Run delivers the finished segments of all processes until ctx ends. It returns nil.
func (s *Sender) Run(ctx context.Context) error {
	if len(s.destinations) == 0 {
		return nil
	}
	var senders sync.WaitGroup
	defer senders.Wait()
	for _, d := range s.destinations {
		senders.Go(func() { s.serve(ctx, d) })
	}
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
			return nil
		case <-ticker.C:
		}
	}
}

// Flush delivers what it can until ctx ends, without repeating a failure. Run must not be running.
func (s *Sender) Flush(ctx context.Context) {
	if len(s.destinations) == 0 || s.scan() != nil {
		return
	}
	var senders sync.WaitGroup
	for _, d := range s.destinations {
		senders.Go(func() {
			if _, ok := s.deliverAll(ctx, d); !ok {
				s.log.Warn("access logs remain for the next start", "origin", d.Origin, "dir", s.writer.dir)
			}
		})
	}
	senders.Wait()
	_ = s.scan() // removes the receipts, as the next start would
}

// States describes the destinations.
func (s *Sender) States() []State {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []State
	for _, d := range s.destinations {
		state := State{Origin: d.Origin, Stats: &d.stats, LastError: d.lastError}
		for _, g := range s.segments {
			_, needed := g.failures[d.Origin]
			if needed && (state.WaitingSince.IsZero() || g.found.Before(state.WaitingSince)) {
				state.WaitingSince = g.found
			}
		}
		all = append(all, state)
	}
	return all
}
