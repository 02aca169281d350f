package h2

// priority.go chooses the stream that sends the next DATA frame (RFC 9218). More urgent streams go
// first. Within an urgency, non-incremental streams are sent one after another in request order, and
// incremental ones round-robin, a frame at a time. Streams without a priority are incremental, so that
// a large response does not delay later ones.

import "edgecdn/server/gate"

const numUrgencyLevels = 8

// schedule holds the streams that have data to send and an open send window.
type schedule struct {
	// mask has a bit set for each urgency with a scheduled stream.
	urgencyMask uint8
	// sequentialTurn alternates between the sequential and the incremental queue of an urgency.
	sequentialTurn bool
	queues         [numUrgencyLevels][2]queue // sequential, incremental
}

// queue is an intrusive doubly linked list of streams.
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

// insert adds s in order of stream ID.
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

// add schedules s, unless it is already scheduled.
func (d *schedule) add(s *stream) {
	if s.scheduled {
		return
	}
	s.scheduled = true
	d.urgencyMask |= 1 << s.prio.Urgency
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
		d.urgencyMask &^= 1 << s.prio.Urgency
	}
}

// next returns the stream that sends the next frame, or nil. An incremental stream moves to the back of
// its queue.
func (d *schedule) next() *stream {
	if d.urgencyMask == 0 {
		return nil
	}
	u := 0
	for d.urgencyMask&(1<<u) == 0 {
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

// hasStreamAtLeastAsUrgent reports whether a scheduled stream is at least as urgent as p.
func (d *schedule) hasStreamAtLeastAsUrgent(p gate.Priority) bool {
	return d.urgencyMask&(1<<(p.Urgency+1)-1) != 0
}
