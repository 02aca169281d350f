package pool

// share.go divides a limited number of slots fairly among clients and URLs. Each may take another slot
// only while it holds less than a multiple of the free slots, so some stay free for a newcomer however
// greedy the others are. One client gets 8/9 of the slots, and two get 8/17 each (dynamic thresholds:
// Choudhury and Hahne, 1998).

import (
	"net/netip"

	"github.com/zeebo/xxh3"

	"edgecdn/internal/ticket"
)

const (
	clientSlotsPerFreeSlot = 8
	urlSlotsPerFreeSlot    = 4
	// fairShareMin is the smallest limit that is divided among clients. Below it, one client may use
	// every slot.
	fairShareMin = 32
)

// User identifies the holder of a slot, by hashes of the client's address and of the URL without its
// query. A hash of 0 is exempt from the fair share.
type User struct {
	Client, URL uint64
	// Write marks methods other than GET and HEAD. They have a separate share per URL, so that long
	// polls cannot block the requests that would end them.
	Write bool
	// Upload marks a request whose body arrives at the client's pace. However small the
	// limit, it does not take the last slot if its client already has one.
	Upload bool

	ticket ticket.ID // set only if the request had to wait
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

// Shares counts the slots in use, per client and per URL. The zero value is ready to use. The caller
// must synchronise access.
type Shares struct {
	clients, urls map[uint64]int
	slotsInUse    int
}

// InUse returns the number of slots in use.
func (s *Shares) InUse() int { return s.slotsInUse }

// Allows reports whether u may take another slot, out of limit slots in total.
func (s *Shares) Allows(u User, limit int) bool {
	free := limit - s.slotsInUse
	if u.Upload && free == 1 && s.clients[u.Client] > 0 {
		return false
	}
	return free > 0 && (limit < fairShareMin ||
		(u.Client == 0 || s.clients[u.Client] < clientSlotsPerFreeSlot*free) && (u.URL == 0 || s.urls[u.urlKey()] < urlSlotsPerFreeSlot*free))
}

// Take assigns a slot to u.
func (s *Shares) Take(u User) {
	if s.clients == nil {
		s.clients, s.urls = map[uint64]int{}, map[uint64]int{}
	}
	s.slotsInUse++
	if u.Client != 0 {
		s.clients[u.Client]++
	}
	if u.URL != 0 {
		s.urls[u.urlKey()]++
	}
}

// Release frees a slot that Take assigned to u.
func (s *Shares) Release(u User) {
	s.slotsInUse--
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
