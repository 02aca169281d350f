package purge

// peerlogs.go is what the log knows of other nodes' logs: their entries, which it
// takes in beside its own, and how far it has them.

import (
	"context"
	"slices"
	"time"

	"edgecdn/cache/purged"
)

// forget makes the log one that knows nothing.
func (l *Log) resetPositions() {
	l.numberByID, l.positions, l.byLog = map[ID]uint64{}, versionVector{}, map[Incarnation]*sourceIndex{}
	l.archived = map[Incarnation]uint64{}
	l.lastPurge, l.goals, l.lastContact = map[Incarnation]uint32{}, map[Incarnation]uint64{}, 0
}

// recall takes what the head says; the segments may know more.
func (l *Log) loadMarks(h *head) {
	l.lastContact = h.lastContact
	for _, m := range h.archive {
		l.archived[m.log] = m.number
	}
	for _, m := range slices.Concat(h.marks, h.archive) {
		l.positions.getOrAdd(m.log).advanceTo(m.number)
		l.lastPurge[m.log], l.goals[m.log] = m.lastPurge, m.goal
	}
}

// nextHead is the head with all that the log says now.
func (l *Log) nextHead() head {
	next := l.head.head
	next.nextNumber, next.sweptBoot = l.nextNumber, l.sweptBoot
	l.mu.Lock()
	defer l.mu.Unlock()
	next.lastContact, next.swept = l.lastContact, l.swept
	next.marks, next.archive = l.splitMarks()
	return next
}

// do has Run do something and returns when it is done.
func (l *Log) runJob(ctx context.Context, job func() error) error {
	done := make(chan error, 1)
	select {
	case l.jobs <- func() { done <- job() }:
		return <-done
	case <-ctx.Done():
		return ctx.Err()
	}
}

// keep makes what is to be known of other logs durable. By Run.
func (l *Log) updateHead(k headUpdate) error {
	l.mu.Lock()
	if k.lastContact != 0 {
		l.lastContact = k.lastContact
	}
	if k.archived != nil {
		l.archived = k.archived
	}
	for log, goal := range k.goals {
		l.goals[log] = goal
		l.positions.getOrAdd(log) // the head speaks of no other
	}
	for log, moved := range k.lastPurge {
		l.lastPurge[log] = moved
	}
	for log, number := range k.skipTo {
		l.positions.getOrAdd(log).advanceTo(number)
	}
	for _, log := range k.evicted {
		delete(l.positions, log)
		delete(l.goals, log)
		delete(l.lastPurge, log)
	}
	l.mu.Unlock()
	if err := l.head.write(l.nextHead()); err != nil {
		l.stats.Errors.Add(1)
		return err
	}
	return nil
}

// headUpdate is what the head is to say.
type headUpdate struct {
	lastContact int64
	goals       map[Incarnation]uint64
	skipTo      map[Incarnation]uint64 // all up to these are taken for known
	lastPurge   map[Incarnation]uint32
	archived    map[Incarnation]uint64 // replaces Log.archived unless nil
	evicted     []Incarnation
}

// receive applies an entry of another log at once and queues it to be written. What
// becomes of it the durable hook is told, but not where there is an error.
func (l *Log) receive(ctx context.Context, e Entry, raw []byte) error {
	return l.submit(ctx, &pendingPurge{entry: e, raw: raw, from: fromPeer, done: make(chan struct{})})
}

func (l *Log) submit(ctx context.Context, p *pendingPurge) error {
	if _, err := l.applyAndQueue(ctx, p); err != nil {
		return err
	}
	select {
	case l.wake <- struct{}{}:
	default:
	}
	return nil
}

// everything is the entry that forgets all that is stored here, and here alone.
func (l *Log) newFullPurge(reason string) *pendingPurge {
	p := &pendingPurge{from: fromSelf, done: make(chan struct{})}
	p.entry = Entry{Time: time.Now().Truncate(time.Millisecond).UTC(), Actor: "edge", Reason: reason, Purges: []purged.Purge{{Kind: purged.Everything}}}
	p.raw = appendEntry(nil, &p.entry)
	return p
}

// adopt forgets all that is stored here, and takes logs for known up to the given
// numbers: what was missed of them cannot be had.
func (l *Log) purgeAndAdopt(ctx context.Context, k headUpdate, reason string) error {
	p := l.newFullPurge(reason)
	if err := l.submit(ctx, p); err != nil {
		return err
	}
	select {
	case <-p.done:
	case <-ctx.Done():
		return ctx.Err()
	}
	if p.err != nil {
		return p.err
	}
	return l.runJob(ctx, func() error { return l.updateHead(k) })
}

// floor returns the number from which on the log has all entries of another that it
// knows.
func (l *Log) floor(log Incarnation) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	r, s := l.positions[log], l.byLog[log]
	switch {
	case r == nil:
		return 0
	case s == nil || r.number == 0:
		return r.number
	}
	return s.floor(r.number)
}

// entriesAfter returns entries of a log behind a number, without gaps, as many as
// fit and at least one.
func (l *Log) entriesAfter(log Incarnation, number uint64, bytesMax int) [][]byte {
	l.mu.Lock()
	var wanted []record
	if s := l.byLog[log]; s != nil {
		at, _ := s.search(number + 1)
		for size := 0; at < len(s.entries) && s.entries[at].number == number+1; at++ {
			r := l.index[s.entries[at].localNumber-l.base]
			if size += r.length; len(wanted) > 0 && size > bytesMax {
				break
			}
			wanted = append(wanted, r)
			number++
		}
	}
	l.mu.Unlock()
	rawEntries, _ := l.readRawEntries(wanted) // those before a damaged one are still good
	return rawEntries
}
