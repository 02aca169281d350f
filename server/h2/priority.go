package h2

// priority.go decides whose DATA goes next (RFC 9218): by urgency; within one, those
// who said that half a response is of no use to them one after the other, in the
// order of their requests, and all others a frame each in turn. Clients that say
// nothing share as well: a large response must not hold up what was asked for after it.

import "edgecdn/server/gate"

const urgencies = 8

// schedule holds the streams that have DATA and a window for it.
type schedule struct {
	// mask has a bit for each urgency that somebody has.
	mask uint8
	// turn alternates between both kinds of one urgency.
	sequentialTurn bool
	queues         [urgencies][2]queue // sequential, shared
}

// queue is a list of streams; links are in them.
type queue struct{ first, last *stream }

func (q *queue) push(s *stream) {
	s.prev, s.next = q.last, nil
	if q.last != nil {
		q.last.next = s
	} else {
		q.first = s
	}
	q.last = s
}

// insert keeps the order of stream identifiers.
func (q *queue) insert(s *stream) {
	at := q.last
	for at != nil && at.id > s.id {
		at = at.prev
	}
	if at == q.last {
		q.push(s)
		return
	}
	s.prev = at
	if at == nil {
		s.next, q.first = q.first, s
	} else {
		s.next, at.next = at.next, s
	}
	s.next.prev = s
}

func (q *queue) remove(s *stream) {
	if s.prev != nil {
		s.prev.next = s.next
	} else {
		q.first = s.next
	}
	if s.next != nil {
		s.next.prev = s.prev
	} else {
		q.last = s.prev
	}
	s.prev, s.next = nil, nil
}

func (d *schedule) queue(s *stream) *queue {
	if s.prio.Sequential {
		return &d.queues[s.prio.Urgency][0]
	}
	return &d.queues[s.prio.Urgency][1]
}

// add makes a stream one of those that are served. It may be one already.
func (d *schedule) add(s *stream) {
	if s.scheduled {
		return
	}
	s.scheduled = true
	d.mask |= 1 << s.prio.Urgency
	if s.prio.Sequential {
		d.queue(s).insert(s)
	} else {
		d.queue(s).push(s)
	}
}

func (d *schedule) remove(s *stream) {
	if !s.scheduled {
		return
	}
	s.scheduled = false
	d.queue(s).remove(s)
	if pair := &d.queues[s.prio.Urgency]; pair[0].first == nil && pair[1].first == nil {
		d.mask &^= 1 << s.prio.Urgency
	}
}

// next returns who sends a frame now and lets the others of its kind go before it
// the next time; nil where nobody can send.
func (d *schedule) next() *stream {
	if d.mask == 0 {
		return nil
	}
	u := 0
	for d.mask&(1<<u) == 0 {
		u++
	}
	pair := &d.queues[u]
	d.sequentialTurn = !d.sequentialTurn
	if s := pair[0].first; s != nil && (d.sequentialTurn || pair[1].first == nil) {
		return s
	}
	s := pair[1].first
	pair[1].remove(s)
	pair[1].push(s)
	return s
}

// before says whether somebody waits who is as urgent as p or more.
func (d *schedule) hasAsUrgent(p gate.Priority) bool { return d.mask&(1<<(p.Urgency+1)-1) != 0 }
