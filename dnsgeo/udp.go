package dnsgeo

// udp.go reads queries and answers them, first those whose answers are known. What
// takes longer waits until the socket has nothing else, and where too much does it is
// lost: a flood of names that nobody has asked for before takes the time that is left
// over, and names that are asked for are answered all the while. Otherwise they would
// stand behind it in the system's queue for longer than resolvers wait.

import (
	"context"
	"net/netip"
	"time"
)

const (
	backlogMax       = 2048 // of a socket
	backlogBatchSize = 8    // are answered before the socket is looked at again
	queuedBytesMax   = 512  // longer queries, which are rare, do not wait
)

// backlog is queries that wait, in a ring.
type backlog struct {
	ring     []queuedQuery
	first, n int
}

// heldQuery is a query with what is needed to answer it.
type queuedQuery struct {
	name      [sockaddrBytes6]byte
	nameBytes uint32
	control   [controlBytes]byte
	controlN  int
	from      netip.AddrPort
	data      [queuedBytesMax]byte
	n         int
}

// hold has the i-th datagram wait; false where there is no room.
func (b *backlog) push(d *batchConn, i int) bool {
	if b.n == len(b.ring) {
		return false
	}
	raw, from := d.query(i)
	q := &b.ring[(b.first+b.n)%len(b.ring)]
	b.n++
	in, h := &d.in[i], &d.inHdr[i].hdr
	q.name, q.nameBytes, q.from = in.name, h.Namelen, from
	q.controlN = copy(q.control[:], in.control[:controlLen(h)])
	q.n = copy(q.data[:], raw)
	return true
}

// next is the one that has waited longest.
func (b *backlog) pop() *queuedQuery {
	q := &b.ring[b.first]
	b.first, b.n = (b.first+1)%len(b.ring), b.n-1
	return q
}

// serveUDP answers what a socket receives, one after the other: nothing in an
// answer blocks.
func (r *Responder) serveUDP(ctx context.Context, d *batchConn) error {
	defer d.conn.Close()
	defer context.AfterFunc(ctx, func() { d.conn.SetReadDeadline(time.Now()) })()
	f, waiting := newFastPath(r), &backlog{ring: make([]queuedQuery, backlogMax)}
	for {
		read := d.read
		if waiting.n > 0 {
			read = d.poll
		}
		n, err := read()
		if err != nil {
			if ctx.Err() != nil || isClosed(err) {
				for waiting.n > 0 { // no other process can respond to queries that have been read
					r.serveBatch(d, 0, f, waiting, time.Now())
				}
				return nil
			}
			continue // such as a refusal of an earlier answer
		}
		r.serveBatch(d, n, f, waiting, time.Now())
	}
}

// serveBatch answers n datagrams, or has them wait, and then some of those that do.
func (r *Responder) serveBatch(d *batchConn, n int, f *fastPath, waiting *backlog, now time.Time) {
	for i := range n {
		raw, from := d.query(i)
		answer, ok := f.fromCache(d.outBuffer(), raw, from, now)
		switch {
		case ok:
			d.queueAnswer(i, answer)
		case len(raw) > queuedBytesMax:
			d.queueAnswer(i, f.respondSlow(d.outBuffer(), raw, from, now))
		case !waiting.push(d, i):
			r.stats.Overrun.Add(1)
		}
	}
	r.flush(d)
	for turn := 0; turn < backlogBatchSize && waiting.n > 0; turn++ {
		q := waiting.pop()
		d.queueTo(&q.name, q.nameBytes, q.control[:q.controlN], f.respondSlow(d.outBuffer(), q.data[:q.n], q.from, now))
	}
	r.flush(d)
}

func (r *Responder) flush(d *batchConn) {
	if lost := d.flush(); lost > 0 {
		r.stats.Unsent.Add(uint64(lost))
	}
}
