package share

import (
	"maps"
	"sync"
	"sync/atomic"
)

// originsMax limits the origins whose refusals are counted by name. Refusals of further ones count only in the total.
const originsMax = 1024

// Stats holds the counters of one resource. The zero value is ready, and safe for concurrent use.
type Stats struct {
	// Refused counts the requests that were refused although enough was free.
	Refused atomic.Uint64

	holders  atomic.Int64
	mu       sync.Mutex
	byOrigin map[string]uint64
}

// Holders returns the number of clients and groups that hold a part. It is 0 once all have released theirs.
func (s *Stats) Holders() int64 { return s.holders.Load() }

// CountRefusal counts a refused request, if a share was the reason. origin is its group, or "" if that is no origin.
func (s *Stats) CountRefusal(why Verdict, origin string) {
	if why != OverShare && why != GroupOverShare {
		return
	}
	s.Refused.Add(1)
	if why != GroupOverShare || origin == "" {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byOrigin == nil {
		s.byOrigin = map[string]uint64{}
	}
	if len(s.byOrigin) < originsMax || s.byOrigin[origin] > 0 {
		s.byOrigin[origin]++
	}
}

// RefusedByOrigin returns, for each origin that has held its whole share, the requests that were refused meanwhile.
func (s *Stats) RefusedByOrigin() map[string]uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.byOrigin)
}
