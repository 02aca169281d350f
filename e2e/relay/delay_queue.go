package relay

import (
	"container/heap"
	"context"
	"sync"
	"time"
)

// delayQueue holds delayed UDP packets until they are due.
type delayQueue struct {
	mu      sync.Mutex
	packets packetHeap
	wake    chan struct{}
}

type packet struct {
	due     time.Time
	data    []byte
	deliver func([]byte)
}

func startDelayQueue(ctx context.Context, running *sync.WaitGroup) *delayQueue {
	a := &delayQueue{wake: make(chan struct{}, 1)}
	running.Go(func() { a.run(ctx) })
	return a
}

// send delivers data after wait. It returns false if the queue is full.
func (a *delayQueue) send(wait time.Duration, data []byte, deliver func([]byte)) bool {
	if wait <= 0 {
		deliver(data)
		return true
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.packets) >= queueMax {
		return false
	}
	heap.Push(&a.packets, packet{time.Now().Add(wait), data, deliver})
	select {
	case a.wake <- struct{}{}:
	default:
	}
	return true
}

func (a *delayQueue) run(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		next := time.Hour
		a.mu.Lock()
		for len(a.packets) > 0 {
			if next = time.Until(a.packets[0].due); next > 0 {
				break
			}
			p := heap.Pop(&a.packets).(packet)
			a.mu.Unlock()
			p.deliver(p.data)
			a.mu.Lock()
			next = time.Hour
		}
		a.mu.Unlock()
		timer.Reset(next)
		select {
		case <-timer.C:
		case <-a.wake:
		case <-ctx.Done():
			return
		}
	}
}

// packetHeap is a min-heap of packets, ordered by due time.
type packetHeap []packet

func (h packetHeap) Len() int           { return len(h) }
func (h packetHeap) Less(i, j int) bool { return h[i].due.Before(h[j].due) }
func (h packetHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *packetHeap) Push(x any) { *h = append(*h, x.(packet)) }

// Pop implements heap.Interface.
func (h *packetHeap) Pop() any {
	old := *h
	last := old[len(old)-1]
	old[len(old)-1] = packet{}
	*h = old[:len(old)-1]
	return last
}
