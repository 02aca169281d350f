package peer

// slots.go divides the requests to one node among origins, so that one that hangs cannot take a shield from all.

import (
	"sync"

	"edgecdn/internal/share"
)

// fetchSlots records for which origins the requests to one node are in flight.
type fetchSlots struct {
	mu     sync.Mutex
	ledger share.Ledger[string]
}

// take reserves a slot for an origin if the verdict is share.Allowed.
func (s *fetchSlots) take(origin string) share.Verdict {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := share.Holder[string]{Group: origin}
	verdict := s.ledger.Check(h, 1, fetchesMax)
	if verdict == share.Allowed {
		s.ledger.Take(h, 1)
	}
	return verdict
}

func (s *fetchSlots) release(origin string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ledger.Release(share.Holder[string]{Group: origin}, 1)
}
