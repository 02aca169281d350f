package purge

// spread.go runs the machine: it hands it what happens, one after the other, and
// does what it says.
//
//	streams, gossip -> Receive \                / loop: send, broadcast, fence
//	the log's Run   -> durable  > inbox -> step > apply: into the cache and the log
//	ticks, peers               /                \ serve, keep: files
//
// Locks: Spread.mu (the machine) and Spread.inboxMu are leaves; neither is held while
// the mesh, the log or the cache are called.

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

// Mesh is the cluster as the spreading of purges needs it. Its methods do not block.
type Mesh interface {
	// Peers are the nodes that are known, this one too. Whom a peer knows is among them
	// before its first message comes.
	Peers() []Peer
	// Searching says whether nobody has told yet who there is, though somebody may be.
	Searching() bool
	// Send sends to one node, in order; what is lost is noticed and asked for.
	Send(node string, msg []byte) error
	// Broadcast sends to all, and by gossip where it is small enough.
	Broadcast(msg []byte) error
	// SetFenced tells others that this node is fenced, or no more.
	SetFenced(fenced bool)
}

// Fencer keeps what is stored from being used: a cache.Cache.
type Fencer interface {
	Fence() (order uint64)
	Unfence()
}

// GossipBytes is the length up to which a message should be gossiped, too.
const GossipBytes = 1 << 10

const (
	tickInterval      = 25 * time.Millisecond
	peersInterval     = 250 * time.Millisecond
	inboxBytes        = 32 << 20
	inboxMax          = 1 << 16
	broadcastBytesMax = 64 << 10 // bytes of one under load
	serveQueueSize    = 512      // a node that was away asks for each missed log at once
	headQueueSize     = 64
	peerCountTimeout  = time.Second
)

// Spread spreads the purges of a log to other nodes, and takes in theirs.
type Spread struct {
	log    *Log
	fencer Fencer
	mesh   Mesh // nil: there are no others
	logger *slog.Logger
	stats  *Stats

	fenceLogged bool // that it is fenced; of Begin and then loop

	wake       chan struct{}
	applyQueue chan action
	serveQueue chan action
	countQueue chan action
	headQueue  chan action

	inboxMu     sync.Mutex
	inbox       []event
	queuedBytes int // of messages in it

	mu           sync.Mutex
	machine      *machine
	changed      chan struct{} // closed and replaced when receipts may say more
	countWaiters map[EntryID][]chan Node
	warned       map[string]bool // peers that speak a newer version
}

// NewSpread returns what spreads the purges of l, after its Replay and before its Run.
// mesh is nil where there is no cluster; alone says that no other node is configured.
func NewSpread(l *Log, fencer Fencer, mesh Mesh, standalone bool, log *slog.Logger) *Spread {
	if log == nil {
		log = slog.New(slog.DiscardHandler)
	}
	s := &Spread{
		log: l, fencer: fencer, mesh: mesh, logger: log, stats: &l.stats,
		wake: make(chan struct{}, 1), applyQueue: make(chan action, defaultReplicationConfig.inFlightMax), serveQueue: make(chan action, serveQueueSize), headQueue: make(chan action, headQueueSize),
		countQueue: make(chan action, serveQueueSize), changed: make(chan struct{}), countWaiters: map[EntryID][]chan Node{}, warned: map[string]bool{},
	}
	s.machine = newMachine(l, defaultReplicationConfig, standalone || mesh == nil, l.Fresh(), s.stats)
	if mesh != nil {
		l.onCommit = func(batch []*pendingPurge) {
			for _, ev := range batchEvents(batch) {
				s.enqueue(ev, 0)
			}
		}
	}
	return s
}

// Begin raises the fence where a start needs one: before anything is served.
func (s *Spread) Begin() {
	if s.mesh != nil {
		s.refreshPeers()
	}
}

// lookAround takes what membership says.
func (s *Spread) refreshPeers() {
	searching := s.mesh.Searching() // before: who is found then is among the peers
	s.step(event{kind: evPeers, peers: s.mesh.Peers(), ok: searching})
	s.notifyChanged()
}

// tellChange wakes those who wait for receipts to say more.
func (s *Spread) notifyChanged() {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.changed)
	s.changed = make(chan struct{})
}

// put queues an event; false where there is no room for a message.
func (s *Spread) enqueue(ev event, size int) bool {
	s.inboxMu.Lock()
	defer s.inboxMu.Unlock()
	if size > 0 && (s.queuedBytes+size > inboxBytes || len(s.inbox) > inboxMax) {
		s.stats.InboxFull.Add(1)
		return false
	}
	s.queuedBytes += size
	s.inbox = append(s.inbox, ev)
	select {
	case s.wake <- struct{}{}:
	default:
	}
	return true
}

// Receive takes a message of another node. It says whether it was new, and so to be
// gossiped on.
func (s *Spread) Receive(from string, msg []byte) (isNew bool) {
	m, err := decodeMessage(msg)
	if err != nil {
		s.reportUnreadable(from, err)
		return false
	}
	if m.kind == kindCount {
		s.deliverCount(from, &m)
		return false
	}
	s.mu.Lock()
	for i := range m.entries {
		isNew = isNew || !s.machine.has(m.entries[i].Source)
	}
	s.mu.Unlock()
	if m.kind == kindEntries && !isNew {
		s.stats.Known.Add(uint64(len(m.entries)))
		return false
	}
	return s.enqueue(event{kind: evMessage, from: from, message: m}, len(msg)) && isNew
}

// refuse says once of each node that it cannot be understood.
func (s *Spread) reportUnreadable(from string, err error) {
	counter := &s.stats.Damaged
	if errors.Is(err, errNewer) {
		counter = &s.stats.Newer
	}
	counter.Add(1)
	s.mu.Lock()
	warned := s.warned[from] || len(s.warned) >= peersMax
	s.warned[from] = true
	s.mu.Unlock()
	if !warned {
		s.logger.Warn("cannot read a peer's purge message: it is ignored, and this node stays behind on purges", "node", from, "err", err)
	}
}

// Run spreads until ctx ends.
func (s *Spread) Run(ctx context.Context) error {
	if s.mesh == nil {
		<-ctx.Done()
		return nil
	}
	var all errgroup.Group
	all.Go(func() error { s.loop(ctx); return nil })
	all.Go(func() error { s.applyLoop(ctx); return nil })
	all.Go(func() error { s.serveLoop(ctx); return nil })
	all.Go(func() error { s.countLoop(ctx); return nil })
	all.Go(func() error { s.headLoop(ctx); return nil })
	return all.Wait()
}

func (s *Spread) loop(ctx context.Context) {
	tick := time.NewTicker(tickInterval)
	defer tick.Stop()
	var lastRefresh time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
			s.drain()
		case now := <-tick.C:
			s.drain()
			if now.Sub(lastRefresh) >= peersInterval {
				lastRefresh = now
				s.refreshPeers()
			}
			s.step(event{kind: evTick})
		}
	}
}

// drain takes what is in the inbox.
func (s *Spread) drain() {
	s.inboxMu.Lock()
	events := s.inbox
	s.inbox, s.queuedBytes = nil, 0
	s.inboxMu.Unlock()
	for _, ev := range events {
		s.step(ev)
	}
	if len(events) > 0 {
		s.notifyChanged()
	}
}

func (s *Spread) step(ev event) {
	now := time.Now()
	s.mu.Lock()
	actions := s.machine.step(now, now.UnixMilli(), ev)
	s.mu.Unlock()
	for _, a := range actions {
		s.perform(a)
	}
}

func (s *Spread) perform(a action) {
	switch a.kind {
	case doSend:
		if s.mesh.Send(a.to, a.message) != nil {
			s.stats.Unsent.Add(1)
		}
	case doBroadcast:
		s.stats.Offered.Add(uint64(len(a.rawEntries)))
		size := GossipBytes // one or few: gossip takes them too
		for _, raw := range a.rawEntries {
			size += len(raw)
		}
		if size = min(size-GossipBytes, broadcastBytesMax); size < GossipBytes {
			size = GossipBytes
		}
		for _, msg := range encodeEntries(a.rawEntries, size) {
			if s.mesh.Broadcast(msg) != nil {
				s.stats.Unsent.Add(1)
			}
		}
	case doApply:
		s.applyQueue <- a // there is room for as many as may be on their way
	case doServe:
		trySend(s.serveQueue, a)
	case doCount:
		trySend(s.countQueue, a)
	case doFence:
		s.fencer.Fence()
		s.mesh.SetFenced(true)
		if s.fenceLogged {
			break // it is raised again, for what was stored since
		}
		s.fenceLogged = true
		s.logger.Warn("fenced: older cached responses are not served until this node has caught up on purges", "why", a.reason)
	case doUnfence:
		s.fencer.Unfence()
		s.mesh.SetFenced(false)
		s.fenceLogged = false
		s.logger.Info("caught up on purges: the cache is in use again")
	case doWriteHead:
		if !trySend(s.headQueue, a) { // goals are set again with the next position
			s.enqueue(event{kind: evHeadWritten, update: a.update}, 0)
		}
	case doAdopt:
		if !trySend(s.headQueue, a) {
			s.enqueue(event{kind: evAdopted, update: a.update}, 0)
		}
	}
}

func trySend(to chan action, a action) bool {
	select {
	case to <- a:
		return true
	default:
		return false
	}
}

// applyAll takes in entries of others, one after the other.
func (s *Spread) applyLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-s.applyQueue:
			for i := range a.entries {
				// The code is written to, and the message may be on its way to others.
				if err := s.log.receive(ctx, a.entries[i], slices.Clone(a.rawEntries[i])); err != nil {
					s.enqueue(event{kind: evFailed, ids: []EntryID{a.entries[i].Source}}, 0)
				}
			}
		}
	}
}

// serveAll answers nodes that ask.
func (s *Spread) serveLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-s.serveQueue:
			messages := catchUpMessages(s.log, a.id, a.offset)
			s.stats.Served.Add(uint64(len(messages)))
			for _, msg := range messages {
				if s.mesh.Send(a.to, msg) != nil {
					s.stats.Unsent.Add(1)
				}
			}
		}
	}
}

// serve returns the messages that answer who has a log up to an entry, and of the next
// entry, where it is large, the first bytes.
func catchUpMessages(l *Log, after EntryID, offset uint64) [][]byte {
	rawEntries := l.entriesAfter(after.Log, after.Number, messageBytesMax/2)
	if len(rawEntries) == 0 {
		return nil
	}
	if raw := rawEntries[0]; !fitsInMessage(raw) {
		if offset >= uint64(len(raw)) {
			return nil
		}
		part := raw[offset:min(uint64(len(raw)), offset+partBytes)]
		return [][]byte{encodePart(EntryID{after.Log, after.Number + 1}, uint64(len(raw)), offset, part)}
	}
	return encodeEntries(rawEntries, messageBytesMax)
}

// keepAll makes durable what the machine wants to be so.
func (s *Spread) headLoop(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case a := <-s.headQueue:
			if a.kind == doWriteHead {
				err := s.log.runJob(ctx, func() error { return s.log.updateHead(a.update) })
				s.enqueue(event{kind: evHeadWritten, update: a.update, ok: err == nil}, 0)
				continue
			}
			err := s.log.purgeAndAdopt(ctx, a.update, a.reason)
			if err != nil {
				s.logger.Error("missed purges are unavailable, and purging the entire cache failed: retrying", "err", err)
			} else {
				s.logger.Warn("purging the entire cache: missed purges are no longer available from any peer", "why", a.reason)
			}
			s.enqueue(event{kind: evAdopted, update: a.update, ok: err == nil}, 0)
		}
	}
}

// eventsOf tells the machine what became of a batch.
func batchEvents(batch []*pendingPurge) (all []event) {
	own, applied, failed := event{kind: evOwnDurable}, event{kind: evApplied}, event{kind: evFailed}
	for _, p := range batch {
		switch {
		case p.from == fromPeer && p.err == nil:
			applied.ids = append(applied.ids, p.entry.Source)
		case p.from == fromPeer:
			failed.ids = append(failed.ids, p.entry.Source)
		case p.from == fromOperator && p.err == nil:
			own.ids, own.rawEntries = append(own.ids, p.entry.Source), append(own.rawEntries, p.raw)
		}
	}
	for _, ev := range []event{own, applied, failed} {
		if len(ev.ids) > 0 {
			all = append(all, ev)
		}
	}
	return all
}

// Release lifts the fence because an operator says so. What is known to be missed is
// made good by purging all that is stored.
func (s *Spread) Release() error {
	if fenced, _, _ := s.FenceState(); !fenced {
		return errors.New("the node is not fenced")
	}
	s.enqueue(event{kind: evRelease}, 0)
	return nil
}

// FenceState says whether the node is fenced, why and since when.
func (s *Spread) FenceState() (fenced bool, reason string, since time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	reason = s.machine.fenceReason
	if err := s.log.writeErr.Load(); s.machine.fenced && err != nil && *err != nil {
		reason += fmt.Sprintf(", and cannot write to the disk of %s: %v", s.log.cfg.Dir, *err)
	}
	return s.machine.fenced, reason, s.machine.fencedAt
}

// Convergence returns how long the newest purges of this node took until they were in
// force everywhere: half of them, and 99 of 100; and how many are not yet.
func (s *Spread) Convergence() (p50, p99 time.Duration, waiting int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.machine.convergenceTimes.quantile(0.5), s.machine.convergenceTimes.quantile(0.99), len(s.machine.unconverged)
}

// Position is a short form of how far this node is: two nodes with the same have
// applied the same.
func (s *Spread) PositionHash() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := fnv.New64a()
	for _, log := range sortedLogs(s.machine.logs, func(_ Incarnation, t *logState) bool { return t.number > 0 && !t.archived }) {
		_, _ = fmt.Fprintf(h, "%x %d\n", log[:], s.machine.logs[log].number)
	}
	return h.Sum(nil)
}
