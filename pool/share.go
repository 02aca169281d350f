package pool

// share.go shares what there is so much of among clients and URLs. Each may have more
// only while it has less than a multiple of what is left, so that something is left for
// the next, however many take as much as they can: a client alone gets 8/9, two get 8/17
// each (dynamic thresholds: Choudhury and Hahne, 1998).

import (
	"net/netip"

	"github.com/zeebo/xxh3"
)

const (
	clientShare = 8
	urlShare    = 4
	// sharedFrom is how much there must be to be shared. Of less all may be had by one.
	fairShareMin = 32
)

// User is for whom something is used: hashes of the client's address and of the URL without
// its query. 0 is nobody's, who is not bounded.
type User struct {
	Client, URL uint64
	// Write marks methods other than GET and HEAD. They have their own share of the URL, so
	// that long polls cannot lock out the messages that would end them.
	Write bool
	// Upload marks a request whose body arrives at the client's pace. However small the
	// limit, it does not take the last slot if its client already has one.
	Upload bool
}

func (u User) urlKey() uint64 {
	if u.Write {
		return ^u.URL
	}
	return u.URL
}

// ClientHash returns User.Client for an address. An IPv6 /64 is one client.
func ClientHash(address netip.Addr) uint64 {
	whole := address.As16()
	if !address.Unmap().Is4() {
		return xxh3.Hash(whole[:8])
	}
	return xxh3.Hash(whole[:])
}

// Shares counts what is in use. The zero value is ready. Its owner has the lock.
type Shares struct {
	clients, urls map[uint64]int
	busy          int
}

// Busy returns how many are in use.
func (s *Shares) Busy() int { return s.busy }

// May says whether u may have one more of so many.
func (s *Shares) Allows(u User, limit int) bool {
	free := limit - s.busy
	if u.Upload && free == 1 && s.clients[u.Client] > 0 {
		return false
	}
	return free > 0 && (limit < fairShareMin ||
		(u.Client == 0 || s.clients[u.Client] < clientShare*free) && (u.URL == 0 || s.urls[u.urlKey()] < urlShare*free))
}

// Take counts one more for u.
func (s *Shares) Take(u User) {
	if s.clients == nil {
		s.clients, s.urls = map[uint64]int{}, map[uint64]int{}
	}
	s.busy++
	if u.Client != 0 {
		s.clients[u.Client]++
	}
	if u.URL != 0 {
		s.urls[u.urlKey()]++
	}
}

// Give takes that back.
func (s *Shares) Release(u User) {
	s.busy--
	decrement(s.clients, u.Client)
	decrement(s.urls, u.urlKey())
}

func decrement(counts map[uint64]int, key uint64) {
	if counts[key] > 1 {
		counts[key]--
	} else {
		delete(counts, key)
	}
}
