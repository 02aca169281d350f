package pool

import "testing"

// Greedy clients always leave a slot for a new client and a new URL.
func TestGreedyClientsCannotTakeAllSlots(t *testing.T) {
	for _, all := range []int{fairShareMin, 64, 256, 1024} {
		for greedy := range uint64(6) {
			var s Shares
			for more := true; more; {
				more = false
				for client := range greedy {
					if u := (User{Client: client + 1, URL: client + 1}); s.Allows(u, all) {
						s.Take(u)
						more = true
					}
				}
			}
			next := User{Client: 100, URL: 100}
			if !s.Allows(next, all) {
				t.Errorf("%d of %d are used by %d clients, and nothing is left", s.InUse(), all, greedy)
			}
			if greedy == 1 {
				if s.InUse() < all*3/4 {
					t.Errorf("one that is alone gets %d of %d", s.InUse(), all)
				}
				if !s.Allows(User{Client: 1, URL: 100}, all) {
					t.Errorf("%d: nothing is left for another URL of the same client", all)
				}
			}
		}
	}
	var s Shares
	u := User{Client: 1, URL: 1}
	for range fairShareMin - 1 {
		if !s.Allows(u, fairShareMin-1) {
			t.Fatal("few are not shared")
		}
		s.Take(u)
	}
	for range fairShareMin - 1 {
		s.Release(u)
	}
	if s.InUse()+len(s.clients)+len(s.urls) != 0 {
		t.Errorf("left: %+v", s)
	}
}

func TestLongPollsDoNotBlockWrites(t *testing.T) {
	var s Shares
	limit := Config{}.WithDefaults().Concurrency
	for poll := (User{Client: 1, URL: 1}); s.Allows(poll, limit); poll.Client++ {
		s.Take(poll)
	}
	want(t, "polls", s.InUse(), 1639)
	want(t, "a POST to the same path", s.Allows(User{Client: 1, URL: 1, Write: true}, limit), true)
}
