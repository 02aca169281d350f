// Package history keeps a node's past traffic, problems and events on disk, and adds up those of all nodes for
// operators. Nothing is replicated.
//
// A record holds only differences of one process's counters. So records add up in any order, whichever
// process wrote them and whatever its clock said.
//
//	history.go             takes a record every five minutes
//	record.go format.go    a record, and its encoding
//	lists.go problems.go   merging top lists and problems
//	origins.go             what origins sent, and for which time that is unknown
//	events.go              starts, reloads, large purges and measures
//	files.go expiry.go     the directory, and what is dropped from it
//	query.go report.go     one node's answer; the sum of all nodes
//	period.go              times as operators type them
package history

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/admin/view"
	"edgecdn/cluster"
)

const (
	interval = intervalSeconds * time.Second
	// drainingInterval applies after a restart, when queries see only what the old process has written.
	drainingInterval = 10 * time.Second
	// lastWriteTimeout is how long a stopping process waits for the disk.
	lastWriteTimeout = 5 * time.Second
	// detailedUnwrittenMax records wait for the disk as they are. Older ones are merged by day.
	detailedUnwrittenMax = 12
)

var errStalled = errors.New("the disk does not respond")

// Config connects a History to its node. The functions must be safe for concurrent use.
type Config struct {
	Dir     string
	Enabled func() bool
	// Counters returns the process's totals, and calls host with each host's totals.
	Counters func(host func(name string, c view.HostCounters)) view.Counters
	// Rows returns the top lists since the last call with reset.
	Rows func(reset bool) []view.IntervalRow
	// Origins returns the origins' traffic since the last call with reset.
	Origins func(reset bool) []Origin
	// Problems returns this node's current problems.
	Problems func() []view.Problem
	Members  func() []view.Member
	Dial     cluster.DialFunc
	Log      *slog.Logger
}

// Stats counts failures and the limits that were hit.
type Stats struct {
	WriteErrors atomic.Uint64 `metric:"edge_history_write_errors_total" help:"Writes of the history that failed or timed out."`
	Trimmed     atomic.Uint64 `metric:"edge_history_trimmed_total" help:"History files, unwritten records and events reduced or deleted early (size limit)."`
	Refused     atomic.Uint64 `metric:"edge_history_refused_total" help:"History queries refused (concurrency limit or timeout)."`
}

// History records this node's traffic and queries all nodes. It is safe for concurrent use.
type History struct {
	cfg        Config
	stats      Stats
	client     *cluster.Client
	now        func() time.Time
	handedOver chan struct{}
	eventAdded chan struct{}
	querySlots chan struct{}

	// diskSlot guards dir. With one slot, a stalled disk holds one thread, and a query finds each record
	// either in unwritten or in a file.
	diskSlot chan struct{}
	dir      directory

	mu              sync.Mutex        // never held while waiting for the disk
	began           time.Time         // of the current interval
	hostsBefore     map[string]Counts // the counters at that time
	peerBytesBefore uint64
	problems        []Problem         // seen in the current interval
	events          []Event           // not yet in a record
	eventCounts     map[EventKind]int // of the current interval
	unwritten       []*record         // immutable records, oldest first
	writeErr        error
}

// New returns a History. It starts no goroutines and does not touch the disk.
func New(cfg Config) *History {
	h := &History{
		cfg: cfg, client: cluster.NewClient(cfg.Dial, protocol), now: time.Now, began: time.Now(), hostsBefore: map[string]Counts{},
		handedOver: make(chan struct{}), querySlots: make(chan struct{}, queriesMax), diskSlot: make(chan struct{}, 1),
		eventAdded: make(chan struct{}, 1), eventCounts: map[EventKind]int{},
	}
	h.dir = directory{path: cfg.Dir, bytesMax: directoryBytesMax, trimmed: &h.stats.Trimmed}
	return h
}

// Stats returns the counters.
func (h *History) Stats() *Stats { return &h.stats }

// WriteError returns why the latest write failed, or nil.
func (h *History) WriteError() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.writeErr
}

// HandOver reports that a new process answers queries and expires files from now on. Call it only once.
func (h *History) HandOver() { close(h.handedOver) }

// Run writes a record at the end of each interval, and when ctx ends.
func (h *History) Run(ctx context.Context) error {
	defer h.client.Close()
	var events sync.WaitGroup
	events.Go(func() { h.writeEvents(ctx) })
	for period, handedOver := interval, h.handedOver; ctx.Err() == nil; {
		now := h.now()
		end := time.After(now.Truncate(period).Add(period).Sub(now))
		h.write(ctx, time.Minute, handedOver != nil)
		select {
		case <-ctx.Done():
		case <-end:
		case <-handedOver:
			period, handedOver = drainingInterval, nil
		}
		h.endInterval()
	}
	events.Wait()
	h.endInterval()
	h.write(context.Background(), lastWriteTimeout, false)
	return nil
}

// current returns the record of the current interval. With reset it starts the next. h.mu must be held.
func (h *History) current(reset bool) *record {
	// The middle of the interval is right even if the timer was late or the clock has been corrected.
	start := h.now().Add(-time.Since(h.began) / 2).Truncate(interval).Unix()
	r := &record{span: span{start, start + intervalSeconds}, rows: leadingRows(h.cfg.Rows(reset)), problems: slices.Clone(h.problems), events: slices.Clone(h.events)}
	peerBytes := h.cfg.Counters(func(name string, c view.HostCounters) {
		total := Counts{c.Requests, c.Hits + c.Shared, c.ClientErrors, c.Errors, c.Bytes}
		if before := h.hostsBefore[name]; total != before {
			r.hosts = append(r.hosts, Host{name, total.minus(before)})
		}
		if reset {
			h.hostsBefore[name] = total
		}
	}).PeerBytes
	r.peerBytes = peerBytes - h.peerBytesBefore
	r.originUsage.Origins = h.cfg.Origins(reset)
	if reset {
		h.began, h.peerBytesBefore, h.problems, h.events = time.Now(), peerBytes, nil, nil
		clear(h.eventCounts)
	}
	return r
}

func (h *History) endInterval() {
	h.mu.Lock()
	defer h.mu.Unlock()
	r := h.current(true)
	lines := len(r.hosts) + len(r.originUsage.Origins) + len(r.rows) + len(r.problems) + len(r.events)
	if !h.cfg.Enabled() || (lines == 0 && r.peerBytes == 0) {
		return
	}
	h.unwritten = append(h.unwritten, r)
	if i := len(h.unwritten) - detailedUnwrittenMax - 1; i >= 0 {
		h.stats.Trimmed.Add(1)
		var merged totals
		merged.add(h.unwritten[i])
		first := i
		if i > 0 && h.unwritten[i-1].day() == h.unwritten[i].day() {
			first--
			merged.add(h.unwritten[first])
		}
		h.unwritten = slices.Replace(h.unwritten, first, i+1, merged.toRecord())
		h.unwritten = h.unwritten[max(0, len(h.unwritten)-daysMax):]
	}
}

// write appends the unwritten records. Those that fail are kept for the next time.
func (h *History) write(ctx context.Context, timeout time.Duration, expire bool) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, errStalled)
	defer cancel()
	err := h.useDisk(ctx, func() (err error) {
		h.mu.Lock()
		records := h.unwritten
		h.unwritten = nil
		h.mu.Unlock()
		records = slices.DeleteFunc(records, func(r *record) bool {
			written, appendErr := h.dir.append(r)
			err = cmp.Or(err, appendErr)
			return written
		})
		h.mu.Lock()
		h.unwritten = append(records, h.unwritten...)
		h.mu.Unlock()
		if expire {
			err = cmp.Or(err, h.dir.expire(ctx, h.now().Unix()))
		}
		return err
	})
	if errors.Is(err, context.Canceled) { // the last write follows
		return
	}
	if err != nil {
		h.stats.WriteErrors.Add(1)
		h.cfg.Log.Warn("cannot write the history", "err", err)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.writeErr = err
}

// useDisk calls f in the disk slot. If ctx ends first, it returns while f may still be running.
func (h *History) useDisk(ctx context.Context, f func() error) error {
	select {
	case h.diskSlot <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	done := make(chan error, 1)
	go func() {
		defer func() { <-h.diskSlot }()
		done <- f()
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
