package main

import (
	"container/heap"
	"fmt"

	"github.com/dgraph-io/ristretto/v2"
)

// This file has further policies like those of policies.go, for the comparison with the memory tier.

// sieve implements SIEVE: a FIFO queue whose eviction hand skips objects that were hit since it last
// passed them.
type sieve struct {
	limit int64
	nodes map[uint64]*node
	list  nodeList
	hand  *node
}

func newSIEVE(limit int64) cachePolicy { return &sieve{limit: limit, nodes: map[uint64]*node{}} }

func (c *sieve) request(key uint64, size int64) bool {
	if n := c.nodes[key]; n != nil {
		n.freq = 1
		return true
	}
	if size > c.limit {
		return false
	}
	for c.list.bytes+size > c.limit {
		c.evict()
	}
	n := &node{key: key, size: size}
	c.nodes[key] = n
	c.list.push(n)
	return false
}

func (c *sieve) evict() {
	n := c.hand
	if n == nil {
		n = c.list.front
	}
	for n.freq > 0 {
		n.freq = 0
		if n = n.next; n == nil {
			n = c.list.front
		}
	}
	c.hand = n.next
	c.list.remove(n)
	delete(c.nodes, n.key)
}

// gdsf implements Greedy-Dual-Size-Frequency: it ranks objects by frequency divided by size, with
// ageing.
type gdsf struct {
	limit, used int64
	age         float64
	nodes       map[uint64]*rankedNode
	heap        rankHeap
}

type rankedNode struct {
	node
	rank  float64
	index int
}

type rankHeap []*rankedNode

func (h rankHeap) Len() int           { return len(h) }
func (h rankHeap) Less(i, j int) bool { return h[i].rank < h[j].rank }
func (h rankHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i]; h[i].index, h[j].index = i, j }
func (h *rankHeap) Push(x any) {
	n := x.(*rankedNode)
	n.index = len(*h)
	*h = append(*h, n)
}
func (h *rankHeap) Pop() any {
	old := *h
	n := old[len(old)-1]
	*h = old[:len(old)-1]
	return n
}

func newGDSF(limit int64) cachePolicy { return &gdsf{limit: limit, nodes: map[uint64]*rankedNode{}} }

func (c *gdsf) request(key uint64, size int64) bool {
	if n := c.nodes[key]; n != nil {
		n.freq++
		n.rank = c.age + float64(n.freq)/float64(max(n.size, 1))
		heap.Fix(&c.heap, n.index)
		return true
	}
	if size > c.limit {
		return false
	}
	for c.used+size > c.limit {
		n := heap.Pop(&c.heap).(*rankedNode)
		c.age = n.rank
		c.used -= n.size
		delete(c.nodes, n.key)
	}
	n := &rankedNode{key: key, size: size, freq: 1, rank: c.age + 1/float64(max(size, 1))}
	c.nodes[key] = n
	c.used += size
	heap.Push(&c.heap, n)
	return false
}

// tinyLFU implements W-TinyLFU with a 1 % window in front of a segmented LRU. An object is admitted if
// its frequency is at least the sum of its victims' frequencies.
type tinyLFU struct {
	limit                        int64
	nodes                        map[uint64]*node
	window, protected, probation nodeList
	frequencies                  frequencyCounter
}

// frequencyCounter replaces W-TinyLFU's sketch with exact counts. Counts are capped at 15, and halved
// whenever added reaches sampleSize.
type frequencyCounter struct {
	counts            map[uint64]int64
	added, sampleSize int64
}

func (f *frequencyCounter) add(key uint64) {
	f.counts[key] = min(f.counts[key]+1, 15)
	if f.added++; f.added < f.sampleSize {
		return
	}
	f.added /= 2
	for key, n := range f.counts {
		if f.counts[key] = n / 2; n < 2 {
			delete(f.counts, key)
		}
	}
}

func newTinyLFU(limit int64) cachePolicy {
	return &tinyLFU{limit: limit, nodes: map[uint64]*node{}, frequencies: frequencyCounter{counts: map[uint64]int64{}, sampleSize: max(limit/256, 64<<10)}}
}

func (c *tinyLFU) request(key uint64, size int64) bool {
	c.frequencies.add(key)
	if n := c.nodes[key]; n != nil {
		c.hit(n)
		return true
	}
	if size > c.limit {
		return false
	}
	n := &node{key: key, size: size}
	c.nodes[key] = n
	c.window.push(n)
	for c.window.bytes > c.limit/100 && c.window.front != nil {
		old := c.window.front
		c.window.remove(old)
		c.admit(old)
	}
	return false
}

func (c *tinyLFU) hit(n *node) {
	if n.list == &c.window {
		c.window.remove(n)
		c.window.push(n)
		return
	}
	n.list.remove(n)
	c.protected.push(n)
	for c.protected.bytes > c.limit*99/100*8/10 {
		old := c.protected.front
		c.protected.remove(old)
		c.probation.push(old)
	}
}

func (c *tinyLFU) admit(n *node) {
	capacity := c.limit * 99 / 100
	used := c.probation.bytes + c.protected.bytes
	frequency, victims := c.frequencies.counts[n.key], int64(0)
	last := c.probation.front
	list := &c.probation
	for freed := int64(0); used-freed+n.size > capacity; last = last.next {
		if last == nil && list == &c.probation {
			list, last = &c.protected, c.protected.front
		}
		if last == nil {
			delete(c.nodes, n.key)
			return
		}
		freed += last.size
		victims += c.frequencies.counts[last.key]
		if victims > frequency {
			c.reject(n)
			return
		}
	}
	for c.probation.bytes+c.protected.bytes+n.size > capacity {
		victim := c.probation.front
		if victim == nil {
			victim = c.protected.front
		}
		victim.list.remove(victim)
		delete(c.nodes, victim.key)
	}
	c.probation.push(n)
}

// reject drops the candidate n, and moves the first victim to the back of the probation list.
func (c *tinyLFU) reject(n *node) {
	delete(c.nodes, n.key)
	if first := c.probation.front; first != nil {
		c.probation.remove(first)
		c.probation.push(first)
	}
}

// plainRistretto uses ristretto as its documentation recommends. It calls Wait after each Set, so that
// the replay does not outrun ristretto's asynchronous writes.
type plainRistretto struct {
	limit int64
	cache *ristretto.Cache[uint64, struct{}]
}

func newPlainRistretto(limit, mean int64) cachePolicy {
	cache, err := ristretto.NewCache(&ristretto.Config[uint64, struct{}]{
		NumCounters: max(10*limit/mean, 100), MaxCost: limit, BufferItems: 64,
	})
	if err != nil {
		panic(fmt.Sprint("ristretto: ", err)) // the configuration is always valid
	}
	return &plainRistretto{limit, cache}
}

func (c *plainRistretto) request(key uint64, size int64) bool {
	if _, ok := c.cache.Get(key); ok {
		return true
	}
	c.cache.Set(key, struct{}{}, size)
	c.cache.Wait()
	return false
}

func (c *plainRistretto) close() { c.cache.Close() }
