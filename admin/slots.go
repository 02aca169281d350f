package admin

// slots.go limits concurrent work, so that one token cannot take all of a limit.

import (
	"crypto/sha256"
	"sync"
)

// slots is a semaphore of which each token can hold only a part. It is safe for concurrent use.
type slots struct {
	perTokenMax, totalMax int

	mu      sync.Mutex
	byToken map[[sha256.Size]byte]int
	total   int
}

func newSlots(perTokenMax, totalMax int) *slots {
	return &slots{perTokenMax: perTokenMax, totalMax: totalMax, byToken: map[[sha256.Size]byte]int{}}
}

// slotsFor returns slots of which one token gets perTokenMax. Half as many more exist for the other tokens.
func slotsFor(perTokenMax int) *slots { return newSlots(perTokenMax, perTokenMax+perTokenMax/2) }

// acquire reports whether the token gets a slot. If so, the caller must call release.
func (s *slots) acquire(c *credential) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.total == s.totalMax || s.byToken[c.hash] == s.perTokenMax {
		return false
	}
	s.byToken[c.hash]++
	s.total++
	return true
}

func (s *slots) release(c *credential) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.total--
	s.byToken[c.hash]--
	if s.byToken[c.hash] == 0 {
		delete(s.byToken, c.hash)
	}
}
