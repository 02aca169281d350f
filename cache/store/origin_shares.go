package store

// origin_shares.go divides the store's buffers and queues among origins, so that one origin cannot keep the files
// of the others off the disk.

import (
	"sync"

	"edgecdn/internal/share"
)

// holder is an origin in a ledger. The zero value is nobody.
type holder = share.Holder[int]

// holderOf returns the holder for a Meta.Origin.
func holderOf(origin uint16) holder { return holder{Group: int(origin) + 1} }

// originShares records how much of one resource each Meta.Origin holds. It is safe for concurrent use.
type originShares struct {
	mu      sync.Mutex
	ledger  share.Ledger[int]
	shares  share.Stats
	refused int64
}

// take reports whether an origin gets amount more. One origin gets up to originMax, and all together an eighth more.
func (s *originShares) take(origin uint16, amount, originMax int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := holderOf(origin)
	verdict := s.ledger.Check(h, amount, share.LimitFor(originMax))
	if verdict != share.Allowed {
		s.refused++
		s.shares.CountRefusal(verdict, "")
		return false
	}
	s.ledger.Take(h, amount)
	return true
}

func (s *originShares) release(origin uint16, amount int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledger.Release(holderOf(origin), amount)
}

// usage returns the amount that is held, and how often take has refused.
func (s *originShares) usage() (held, refused int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.ledger.Used()), s.refused
}
