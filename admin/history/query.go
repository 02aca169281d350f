package history

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"edgecdn/admin/view"
	"edgecdn/internal/authority"
)

const (
	queriesMax   = 16 // running or waiting on one node
	queryTimeout = 10 * time.Second
)

// Query selects a part of the history.
type Query struct {
	Since, Until time.Time
	Lists        []string // a subset of view.ListNames
	Host         string   // "" for all
	// AllowedHosts has the names and wildcards to which the token is limited, if any.
	AllowedHosts []string
	// ByNode adds each node's hosts to the report.
	ByNode bool
}

// selects reports whether q covers requests for host, which the configured host route served.
func (q *Query) selects(route, host string) bool {
	return (q.Host == "" || view.MatchesHost(q.Host, route, host)) && (len(q.AllowedHosts) == 0 || authority.MatchesAny(q.AllowedHosts, host))
}

// answer is one node's part of a Report.
type answer struct {
	Missing               string // why there is nothing else
	Covered               span
	RecordsSince          time.Time `json:",omitzero"` // see Node
	Hosts                 []Host
	PeerBytes, Unreadable uint64
	Origins               *originUsage // nil if the query is limited to hosts
	Series                []Counts
	Top                   map[string][]Row
	Problems              []Problem
	Events                []Event
}

// answerLocally includes the current interval, and the records that wait for the disk.
func (h *History) answerLocally(ctx context.Context, q *Query) answer {
	if !h.cfg.Enabled() {
		return answer{Missing: "history is off"}
	}
	select {
	case h.querySlots <- struct{}{}:
		defer func() { <-h.querySlots }()
	default:
		h.stats.Refused.Add(1)
		return answer{Missing: "too many queries"}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, queryTimeout, errStalled)
	defer cancel()
	s := newScan(q)
	var ongoing []Problem
	err := h.useDisk(ctx, func() error {
		ongoing = h.checkProblems()
		h.mu.Lock()
		inMemory := append(slices.Clone(h.unwritten), h.current(false))
		h.mu.Unlock()
		for _, r := range inMemory {
			s.noteStart(r)
			s.add(r)
		}
		return h.dir.withFiles(func(files []file) error { return s.addFiles(ctx, &h.dir, files) })
	})
	switch {
	case errors.Is(err, errStalled):
		h.stats.Refused.Add(1)
		return answer{Missing: "its disk or CPU is too slow"}
	case err != nil:
		return answer{Missing: "cannot read its history directory"}
	}
	return s.toAnswer(ongoing)
}

// scan adds up what a query selects.
type scan struct {
	query  *Query
	period span
	sum    totals
	series []Counts
	top    map[string]ranking
	hosts  []Host // a buffer

	firstStart int64 // of all the node's records
}

func newScan(q *Query) *scan {
	s := &scan{query: q, period: intervalsOf(q.Since, q.Until), top: map[string]ranking{}, firstStart: math.MaxInt64}
	s.series = s.period.newSeries()
	s.sum.add(&record{span: s.period})
	for _, list := range q.Lists {
		s.top[list] = ranking{}
	}
	return s
}

func (s *scan) addFiles(ctx context.Context, d *directory, files []file) error {
	oldest := slices.IndexFunc(files, func(f file) bool { return f.kind == totalsFile })
	if oldest >= 0 {
		s.noteFirstRecord(ctx, d, files[oldest])
	}
	for _, f := range files {
		if !f.day.overlaps(s.period) || (f.kind == listsFile && len(s.top) == 0) {
			continue
		}
		unreadable, err := d.read(ctx, f, s.add)
		if err != nil {
			unreadable = max(unreadable, 1)
		}
		s.sum.unreadable += unreadable
		for _, list := range s.top {
			if len(list) > keysPerQuery {
				list.keepFirst(keysPerQuery)
			}
		}
	}
	return context.Cause(ctx)
}

func (s *scan) noteStart(r *record) { s.firstStart = min(s.firstStart, r.Start) }

// noteFirstRecord finds the first record of the oldest file. Its day is precise enough if the period begins later.
func (s *scan) noteFirstRecord(ctx context.Context, d *directory, oldest file) {
	if oldest.day.End > s.period.Start {
		unreadable, err := d.read(ctx, oldest, s.noteStart)
		if err == nil && unreadable == 0 {
			return
		}
	}
	s.noteStart(&record{span: oldest.day})
}

func (s *scan) add(r *record) {
	if !r.overlaps(s.period) {
		return
	}
	q, selected := s.query, record{span: r.span, hosts: s.hosts[:0], unreadable: r.unreadable}
	var total Counts
	for _, h := range r.hosts {
		if q.selects(h.Name, h.Name) {
			selected.hosts = append(selected.hosts, h)
			total.add(h.Counts)
		}
	}
	if len(q.AllowedHosts) == 0 { // these belong to no host
		if selected.problems, selected.events = r.problems, r.events; q.Host == "" {
			selected.peerBytes = r.peerBytes
		}
	}
	if q.seesOrigins() {
		selected.originUsage = r.originUsage
	}
	s.hosts = selected.hosts
	s.sum.add(&selected)
	// A reduced day is spread evenly over its intervals.
	for t := max(r.Start, s.period.Start); t < min(r.End, s.period.End); t += intervalSeconds {
		i, n := uint64(t-r.Start)/intervalSeconds, uint64(r.End-r.Start)/intervalSeconds
		s.series[(t-s.period.Start)/s.period.step()].add(total.fraction(i+1, n).minus(total.fraction(i, n)))
	}
	for _, row := range r.rows {
		if list := s.top[row.List]; list != nil && q.selects(row.Route, row.Host) {
			list.add(Row{row.Key, row.Count, row.Scheme, row.Why})
		}
	}
}

func (s *scan) toAnswer(ongoing []Problem) answer {
	r := s.sum.toRecord()
	a := answer{Covered: r.span, Hosts: r.hosts, PeerBytes: r.peerBytes, Unreadable: r.unreadable, Series: s.series, Top: map[string][]Row{}, Problems: r.problems, Events: r.events}
	a.Origins = &r.originUsage
	if s.firstStart > s.period.Start {
		a.RecordsSince = utc(s.firstStart)
	}
	for name, list := range s.top {
		a.Top[name] = list.keepFirst(keysPerQuery)
	}
	for i, p := range a.Problems {
		a.Problems[i].Ongoing = slices.ContainsFunc(ongoing, func(o Problem) bool { return o.id() == p.id() && !p.Until.Before(o.Until) })
	}
	return a
}
