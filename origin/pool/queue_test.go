package pool

import (
	"context"
	"errors"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/ticket"
)

// queueFixture records how requests leave a pool's queue. Each holds its slot for 10 ms.
type queueFixture struct {
	*Pool
	t      *testing.T
	mu     sync.Mutex
	events []string // names of requests, with "!" for a refusal with a ticket and "?" for another error
}

var testSigner = ticket.NewSigner(nil)

func withQueue(t *testing.T, concurrency, queue int, tickets bool, test func(*queueFixture)) {
	synctest.Test(t, func(t *testing.T) {
		cfg := staticConfig(1)
		cfg.Concurrency, cfg.Queue, cfg.Tickets = concurrency, &queue, tickets
		test(&queueFixture{Pool: newTestPool(t, cfg), t: t})
	})
}

func from(client uint64) Hint { return Hint{Client: client} }

func withTicket(client uint64) Hint {
	<-time.After(time.Millisecond)
	return Hint{Client: client, Ticket: testSigner.Claim(testSigner.Issue(false).Value)}
}

func (f *queueFixture) hold(client uint64) *Lease { return pick(f.t, f.Pool, from(client)) }

func (f *queueFixture) send(name string, hint Hint) {
	go func() {
		l, err := f.Pick(f.t.Context(), hint)
		switch {
		case err == nil:
			time.AfterFunc(10*time.Millisecond, l.Done)
		case errors.Is(err, ticket.ErrOverloaded):
			name += "!"
		default:
			name += "?"
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.events = append(f.events, name)
	}()
	synctest.Wait()
}

func (f *queueFixture) wantWithin(d time.Duration, events string) {
	f.t.Helper()
	<-time.After(d)
	synctest.Wait()
	f.mu.Lock()
	defer f.mu.Unlock()
	want(f.t, "requests that left the queue", strings.Join(f.events, " "), events)
	f.events = nil
}

func TestQueueOrder(t *testing.T) {
	for tickets, order := range map[bool]string{
		true:  "old young post revalidation new forged second heavy",
		false: "heavy second new forged post revalidation young old",
	} {
		withQueue(t, 4, 10, tickets, func(f *queueFixture) {
			f.hold(1)
			f.hold(1)
			f.hold(2)
			last, old, young := f.hold(3), withTicket(1), withTicket(4)
			f.send("heavy", from(1))
			f.send("second", from(2))
			f.send("new", from(5))
			f.send("forged", Hint{Client: 6, Ticket: testSigner.Claim(ticket.NewSigner(nil).Issue(false).Value)})
			f.send("post", Hint{Client: 7, Write: true})
			f.send("revalidation", Hint{Client: 8, Background: true})
			f.send("young", young)
			f.send("old", old)
			waiting := f.State().WaitingByRank
			last.Done()
			f.wantWithin(time.Second, order)
			for rank, n := range []int{2, 2, 3, 1} {
				if tickets {
					want(f.t, "waiting as "+RankNames[rank], waiting[rank], n)
					want(f.t, "granted as "+RankNames[rank], f.stats.RankGranted[rank].Load(), uint64(n))
				}
			}
		})
	}
}

func TestSharedTicketTakesNeitherTheQueueNorTheSlots(t *testing.T) {
	withQueue(t, 3, 4, true, func(f *queueFixture) {
		held, jar := []*Lease{f.hold(1), f.hold(2), f.hold(3)}, withTicket(10)
		for _, name := range []string{"a", "b", "c", "d", "e"} {
			jar.Client++
			f.send(name, jar)
		}
		f.send("new", from(4))
		f.wantWithin(0, "e! d!")
		want(f.t, "refused as heavy", f.stats.RankRefused[RankHeavy].Load(), 2)
		for _, l := range held {
			l.Done()
			synctest.Wait()
		}
		f.wantWithin(time.Second, "a b new c")
	})
}

func TestOverloadShortensOnlyTheWaitOfNewClients(t *testing.T) {
	withQueue(t, 1, 10, true, func(f *queueFixture) {
		f.hold(1)
		for range 2 { // the second time, the addresses have been forgotten
			f.send("early", from(2))
			want(f.t, "overloaded at once", f.State().Overloaded, false)
			f.wantWithin(2*time.Second, "")
			want(f.t, "overloaded after 2 s", f.State().Overloaded, true)
			f.send("new", from(3))
			f.wantWithin(250*time.Millisecond, "new!")
			f.send("known", from(3))
			f.send("ticket", withTicket(4))
			f.wantWithin(4*time.Second, "early!")
			f.wantWithin(10*time.Minute, "known! ticket!")
		}
	})
}

func TestBurstLosesNoRequest(t *testing.T) {
	withQueue(t, 1, 1024, true, func(f *queueFixture) {
		for i := range uint64(200) {
			f.send("ok", from(1+i))
		}
		f.wantWithin(2*time.Second, "ok"+strings.Repeat(" ok", 199))
	})
}

// A grant examines few requests, even if thousands before it are blocked by a share.
func TestGrantDoesNotScanTheQueue(t *testing.T) {
	const n = 5000
	var q queue
	for i := range uint64(n) {
		for _, u := range []User{{Client: 2 + i, URL: 1}, {Client: 1, URL: 2 + i}, {Client: 2 + i, URL: 2 + i}} {
			q.add(new(party), u)
		}
	}
	examined := 0
	for i := range uint64(n) {
		best := q.next(func(u User) bool { examined++; return u.URL != 1 && u.Client != 1 })
		want(t, "the next request", best.user, User{Client: 2 + i, URL: 2 + i})
		q.remove(best.waiter, nil)
	}
	if examined > 20*n {
		t.Errorf("%d tests of shares for each grant, want at most 20", examined/n)
	}
}

func TestQueueKeepsNothingAfterReloadsAndCancellations(t *testing.T) {
	withQueue(t, 40, 50, true, func(f *queueFixture) {
		random, cfg := rand.New(rand.NewPCG(1, 2)), staticConfig(1)
		hints := []Hint{{}, {}, withTicket(0), withTicket(0)}
		var all sync.WaitGroup
		for i := range 5000 {
			if i%200 == 0 {
				cfg.Concurrency, cfg.Queue, cfg.Tickets = 1+random.IntN(60), new(1+random.IntN(80)), random.IntN(3) > 0
				want(f.t, "reload", f.Apply(cfg), nil)
			}
			hint, patience := hints[i%len(hints)], time.Duration(random.IntN(200))*time.Millisecond
			hint.User = User{Client: random.Uint64N(9), URL: random.Uint64N(4), Upload: i%7 == 0}
			all.Go(func() {
				ctx, cancel := context.WithTimeout(f.t.Context(), patience)
				defer cancel()
				if l, err := f.Pick(ctx, hint); err == nil {
					<-time.After(patience)
					l.Done()
				}
			})
			<-time.After(time.Millisecond)
		}
		all.Wait()
		l, q := &f.limiter, &f.limiter.waiting
		want(f.t, "entries left", [...]int{l.slotsInUse.InUse(), len(l.slotsByTicket), q.length, len(q.parties), len(q.lanes), q.drops.Len(), len(f.pendingReads)}, [7]int{})
	})
}

func TestSlowCountsReadsWithoutAResponse(t *testing.T) {
	withQueue(t, 10, 10, false, func(f *queueFixture) {
		f.hold(1)
		f.hold(2).Observe(outcomeSuccess) // a long download
		f.hold(3).Done()
		pick(f.t, f.Pool, Hint{Write: true})
		<-time.After(SlowAfter + time.Second)
		f.hold(4)
		want(f.t, "slow requests", f.State().Slow, 1)
	})
}

func TestTicketsRequireConcurrencyAndAQueue(t *testing.T) {
	for problem, cfg := range map[string]Config{"concurrency: is missing": {Tickets: true}, "queue: is 0": {Tickets: true, Concurrency: 1, Queue: new(0)}} {
		if _, err := New(cfg.WithDefaults(), nil); err == nil || !strings.Contains(err.Error(), problem) {
			t.Errorf("got %v, want %q", err, problem)
		}
	}
}

func TestJoinedFetchOvertakesPrivateRequests(t *testing.T) {
	for tickets, order := range map[bool]string{true: "ticket shared private alone", false: "shared private alone ticket"} {
		withQueue(t, 1, 10, tickets, func(f *queueFixture) {
			held := f.hold(1)
			joined := make(chan struct{})
			f.send("private", from(2))
			f.send("alone", Hint{Client: 3, Joined: make(chan struct{})})
			f.send("shared", Hint{Client: 4, Joined: joined})
			f.send("ticket", withTicket(5))
			close(joined)
			synctest.Wait()
			held.Done()
			f.wantWithin(time.Second, order)
		})
	}
}

func TestJoinedFetchWaitsForTheQueueTimeout(t *testing.T) {
	withQueue(t, 1, 10, true, func(f *queueFixture) {
		const timeout = 5 * time.Second
		f.hold(1)
		f.send("first", from(2))
		f.wantWithin(overloadedAfter, "")
		joined := make(chan struct{})
		f.send("new", from(3))
		f.send("shared", Hint{Client: 4, Joined: joined})
		f.wantWithin(newClientWait/2, "")
		close(joined)
		f.wantWithin(timeout-newClientWait/2-time.Millisecond, "new! first!")
		f.wantWithin(time.Millisecond, "shared!")
	})
}
