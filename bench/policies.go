package main

// policies.go has two eviction policies that edge is compared with. They follow their authors' descriptions, but count
// bytes instead of objects. They are not safe for concurrent use and store no bodies.

// A cachePolicy simulates a cache. request reports whether the request was a hit.
type cachePolicy interface {
	request(key uint64, size int64) bool
}

type node struct {
	key        uint64
	size       int64
	prev, next *node
	freq       int
	list       *nodeList
}

// nodeList is a doubly linked list with the oldest node at the front.
type nodeList struct {
	front, back *node
	bytes       int64
}

func (c *nodeList) push(n *node) {
	n.list, n.prev, n.next = c, c.back, nil
	if c.back != nil {
		c.back.next = n
	} else {
		c.front = n
	}
	c.back = n
	c.bytes += n.size
}

func (c *nodeList) remove(n *node) {
	if n.prev != nil {
		n.prev.next = n.next
	} else {
		c.front = n.next
	}
	if n.next != nil {
		n.next.prev = n.prev
	} else {
		c.back = n.prev
	}
	n.prev, n.next, n.list = nil, nil, nil
	c.bytes -= n.size
}

type lru struct {
	limit int64
	nodes map[uint64]*node
	list  nodeList
}

func newLRU(limit int64) cachePolicy { return &lru{limit: limit, nodes: map[uint64]*node{}} }

func (c *lru) request(key uint64, size int64) bool {
	if n := c.nodes[key]; n != nil {
		c.list.remove(n)
		c.list.push(n)
		return true
	}
	if size > c.limit {
		return false
	}
	n := &node{key: key, size: size}
	c.nodes[key] = n
	c.list.push(n)
	for c.list.bytes > c.limit {
		old := c.list.front
		c.list.remove(old)
		delete(c.nodes, old.key)
	}
	return false
}

// s3fifo implements S3-FIFO: a small queue with 10 % of the capacity, a main queue with two-bit
// frequency counters, and a ghost queue as large as the main one.
type s3fifo struct {
	limit              int64
	nodes, ghosts      map[uint64]*node
	small, main, ghost nodeList
}

func newS3FIFO(limit int64) cachePolicy {
	return &s3fifo{limit: limit, nodes: map[uint64]*node{}, ghosts: map[uint64]*node{}}
}

func (c *s3fifo) request(key uint64, size int64) bool {
	if n := c.nodes[key]; n != nil {
		n.freq = min(n.freq+1, 3)
		return true
	}
	if size > c.limit {
		return false
	}
	for c.small.bytes+c.main.bytes+size > c.limit {
		c.evict()
	}
	n := &node{key: key, size: size}
	c.nodes[key] = n
	if g := c.ghosts[key]; g != nil {
		c.ghost.remove(g)
		delete(c.ghosts, key)
		c.main.push(n)
	} else {
		c.small.push(n)
	}
	return false
}

func (c *s3fifo) evict() {
	if c.small.bytes >= c.limit/10 || c.main.front == nil {
		n := c.small.front
		c.small.remove(n)
		if n.freq > 0 {
			n.freq = 0
			c.main.push(n)
			return
		}
		delete(c.nodes, n.key)
		c.ghosts[n.key] = n
		c.ghost.push(n)
		for c.ghost.bytes > c.limit*9/10 {
			g := c.ghost.front
			c.ghost.remove(g)
			delete(c.ghosts, g.key)
		}
		return
	}
	n := c.main.front
	c.main.remove(n)
	if n.freq > 0 {
		n.freq--
		c.main.push(n)
		return
	}
	delete(c.nodes, n.key)
}
