package dnsgeo

// udp.go serves DNS over UDP, and gives priority to cached answers. Uncached queries wait in a backlog,
// of which only a few are answered after each batch, and are dropped if it is full. A flood of random
// names thus gets only the spare time. Otherwise popular names would wait behind it in the socket
// buffer until their resolvers timed out.

import (
	"context"
	"net/netip"
	"time"
)

const (
	backlogMax       = 2048 // per socket
	backlogBatchSize = 8    // backlog queries answered between reads of the socket
	queuedBytesMax   = 512  // longer queries are rare, and bypass the backlog
)

// backlog is a ring buffer of queries that wait for the slow path.
type backlog struct {
	ring    []queuedQuery
	head, n int
}

// queuedQuery is a copy of a query, with the addresses needed to reply.
type queuedQuery struct {
	sockaddr    [sockaddrBytes6]byte
	sockaddrLen uint32
	control     [controlBytes]byte
	controlLen  int
	from        netip.AddrPort
	data        [queuedBytesMax]byte
	dataLen     int
}

// push copies the i-th datagram into the backlog. It returns false if the backlog is full.
func (b *backlog) push(d *batchConn, i int) bool {
	if b.n == len(b.ring) {
		return false
	}
	raw, from := d.query(i)
	q := &b.ring[(b.head+b.n)%len(b.ring)]
	b.n++
	in, h := &d.in[i], &d.inHdr[i].hdr
	q.sockaddr, q.sockaddrLen, q.from = in.sockaddr, h.Namelen, from
	q.controlLen = copy(q.control[:], in.control[:controlLen(h)])
	q.dataLen = copy(q.data[:], raw)
	return true
}

// pop removes and returns the oldest query.
func (b *backlog) pop() *queuedQuery {
	q := &b.ring[b.head]
	b.head, b.n = (b.head+1)%len(b.ring), b.n-1
	return q
}

// serveUDP answers the queries of one socket in a single goroutine, because answering never blocks.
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
				for waiting.n > 0 { // drain the backlog: no other process can answer these queries
					r.serveBatch(d, 0, f, waiting, time.Now())
				}
				return nil
			}
			continue // such as an ICMP error for an earlier answer
		}
		r.serveBatch(d, n, f, waiting, time.Now())
	}
}

// serveBatch answers or queues the n received datagrams, then answers up to backlogBatchSize queries
// from the backlog.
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
		d.queueTo(&q.sockaddr, q.sockaddrLen, q.control[:q.controlLen], f.respondSlow(d.outBuffer(), q.data[:q.dataLen], q.from, now))
	}
	r.flush(d)
}

func (r *Responder) flush(d *batchConn) {
	if lost := d.flush(); lost > 0 {
		r.stats.Unsent.Add(uint64(lost))
	}
}
