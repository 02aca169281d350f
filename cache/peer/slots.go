package peer

// slots.go divides the requests to one node among origins, so that one that hangs cannot take a shield from all. It also
// divides the requests for copies of images among hosts.

import (
	"sync"

	"edgecdn/internal/share"
)

// requestSlots records for which groups, such as origins, requests are in flight.
type requestSlots struct {
	mu     sync.Mutex
	ledger share.Ledger[string]
}

// take reserves one of limit slots for a group if the verdict is share.Allowed.
func (s *requestSlots) take(group string, limit int) share.Verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := share.Holder[string]{Group: group}
	verdict := s.ledger.Check(h, 1, limit)
	if verdict == share.Allowed {
		s.ledger.Take(h, 1)
	}
	return verdict
}

func (s *requestSlots) release(group string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledger.Release(share.Holder[string]{Group: group}, 1)
}
