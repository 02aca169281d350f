package access

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// At most passwordQueueMax requests wait for a password hash, each for up to passwordWaitMax.
const (
	passwordQueueMax = 256
	passwordWaitMax  = 10 * time.Second
)

// hashQueue limits how many passwords are hashed concurrently. Clients take turns, so a
// client with many waiting requests delays another client by only one hash.
type hashQueue struct {
	mu           sync.Mutex
	freeSlots    int            // free slots; 0 while any request waits
	waitingCount int            // waiting requests of all clients
	clients      []*clientQueue // in round-robin order; none is empty
}

// clientQueue holds the waiting requests of one IPv4 address or IPv6 /64, oldest first.
type clientQueue struct {
	network  netip.Prefix
	requests []chan bool // each receives whether it got a slot
}

// acquire waits for a slot. If it returns true, the caller must call release.
func (q *hashQueue) acquire(ctx context.Context, client netip.Addr) bool {
	granted := make(chan bool, 1)
	own := q.enqueue(client.Unmap(), granted)
	if own == nil {
		return true
	}
	select {
	case ok := <-granted:
		return ok
	case <-time.After(passwordWaitMax):
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if i := slices.Index(own.requests, granted); i >= 0 {
		q.dequeue(own, i, false)
	}
	return <-granted
}

// enqueue takes a free slot and returns nil, or adds a request to its client's queue and returns that
// queue. Above passwordQueueMax it refuses the newest request in the longest queue.
func (q *hashQueue) enqueue(client netip.Addr, granted chan bool) *clientQueue {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.freeSlots > 0 {
		q.freeSlots--
		return nil
	}
	network, _ := client.Prefix(min(client.BitLen(), 64)) // the length is valid
	i := slices.IndexFunc(q.clients, func(c *clientQueue) bool { return c.network == network })
	if i < 0 {
		i, q.clients = len(q.clients), append(q.clients, &clientQueue{network: network})
	}
	own := q.clients[i]
	own.requests = append(own.requests, granted)
	if q.waitingCount++; q.waitingCount > passwordQueueMax {
		longest := own
		for _, c := range q.clients {
			if len(c.requests) > len(longest.requests) {
				longest = c
			}
		}
		q.dequeue(longest, len(longest.requests)-1, false)
	}
	return own
}

// release passes a slot to the next client.
func (q *hashQueue) release() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.clients) == 0 {
		q.freeSlots++
		return
	}
	next := q.clients[0]
	q.clients = append(slices.Delete(q.clients, 0, 1), next)
	q.dequeue(next, 0, true)
}

// dequeue ends the wait of a client's request i. The caller holds q.mu.
func (q *hashQueue) dequeue(c *clientQueue, i int, granted bool) {
	c.requests[i] <- granted
	q.waitingCount--
	if c.requests = slices.Delete(c.requests, i, i+1); len(c.requests) == 0 {
		q.clients = slices.DeleteFunc(q.clients, func(other *clientQueue) bool { return other == c })
	}
}
