package history

import (
	"cmp"
	"slices"
	"strings"

	"edgecdn/admin/view"
)

const (
	intervalSeconds = 300
	daySeconds      = 86400
)

// Counts describes the responses to clients in some period. Bytes counts their bodies.
type Counts struct {
	Requests     uint64 `json:"requests"`
	Hits         uint64 `json:"hits"`
	ClientErrors uint64 `json:"status_4xx"`
	ServerErrors uint64 `json:"status_5xx"`
	Bytes        uint64 `json:"bytes"` // Body bytes sent to clients.
}

func (c *Counts) add(d Counts) {
	*c = Counts{c.Requests + d.Requests, c.Hits + d.Hits, c.ClientErrors + d.ClientErrors, c.ServerErrors + d.ServerErrors, c.Bytes + d.Bytes}
}

func (c Counts) minus(d Counts) Counts {
	return Counts{c.Requests - d.Requests, c.Hits - d.Hits, c.ClientErrors - d.ClientErrors, c.ServerErrors - d.ServerErrors, c.Bytes - d.Bytes}
}

// fraction returns n/of of c, rounded down.
func (c Counts) fraction(n, of uint64) Counts {
	return Counts{c.Requests * n / of, c.Hits * n / of, c.ClientErrors * n / of, c.ServerErrors * n / of, c.Bytes * n / of}
}

// Host is the traffic of a configured host under its first name, or under "" that of unknown hosts.
type Host struct {
	Name string `json:"name"` // The host's first configured name; empty for unknown hosts.
	Counts
}

// span is the time from Start until before End, in Unix seconds.
type span struct{ Start, End int64 }

func (s span) overlaps(t span) bool { return s.Start < t.End && t.Start < s.End }

func (s span) union(t span) span { return span{min(s.Start, t.Start), max(s.End, t.End)} }

// day returns the UTC day in which s starts.
func (s span) day() span {
	start := s.Start - s.Start%daySeconds
	return span{start, start + daySeconds}
}

// record is what one process saw in one or more whole intervals of a day.
type record struct {
	span
	hosts       []Host
	peerBytes   uint64
	originUsage originUsage
	problems    []Problem
	events      []Event
	rows        []view.IntervalRow
	unreadable  uint64 // damaged records that this one replaces
}

// totals adds up records, except for their top lists. The zero value is empty.
type totals struct {
	record
	hostIndex   map[string]int
	originIndex map[string]int
}

func (t *totals) add(r *record) {
	if t.hostIndex == nil {
		t.span, t.hostIndex = r.span, map[string]int{}
		t.originIndex = map[string]int{}
	}
	t.addOrigins(&r.originUsage)
	t.span, t.peerBytes, t.unreadable = t.union(r.span), t.peerBytes+r.peerBytes, t.unreadable+r.unreadable
	for position, h := range r.hosts {
		if position < len(t.hosts) && t.hosts[position].Name == h.Name { // a process keeps the order of its hosts
			t.hosts[position].add(h.Counts)
		} else if i, ok := t.hostIndex[h.Name]; ok {
			t.hosts[i].add(h.Counts)
		} else {
			h.Name = strings.Clone(h.Name) // it may point into a buffer
			t.hostIndex[h.Name], t.hosts = len(t.hosts), append(t.hosts, h)
		}
	}
	if t.problems = append(t.problems, r.problems...); len(t.problems) > 4*problemsMax {
		t.problems = joinProblems(t.problems)
	}
	if t.events = append(t.events, r.events...); len(t.events) > 16*eventsMax {
		t.events = joinEvents(t.events)
	}
}

// toRecord returns the sum, with the hosts and origins that sent most first. Do not use t afterwards.
func (t *totals) toRecord() *record {
	r := t.record
	slices.SortFunc(r.hosts, func(a, b Host) int { return cmp.Or(cmp.Compare(b.Bytes, a.Bytes), cmp.Compare(a.Name, b.Name)) })
	sortOrigins(r.originUsage.Origins)
	r.problems, r.events = joinProblems(r.problems), joinEvents(r.events)
	return &r
}
