package purge

// The simulation: logs, machines, caches and a network of several nodes on one
// queue of events, in virtual time, with all that can go wrong. A seed decides all;
// EDGE_TEST_SEED=N replays one.

import (
	"container/heap"
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"edgecdn/cache/purged"
)

// simNode is one node.
type simNode struct {
	name          string
	up            bool
	oldRelease    bool // it compares positions as earlier releases do
	startCount    int  // counts the starts: what was queued for an earlier one is void
	fsys          *memFS
	disk          *simDisk
	log           *Log
	cache         *simCache
	machine       *machine
	skew          time.Duration // of its clock
	reachable     map[string]bool
	members       map[string]bool // members, kept over restarts
	searching     bool            // nobody has told it yet who there is
	batch         []*pendingPurge
	reported      map[Incarnation]uint64 // of itself: that it has applied so much
	reportedGoals map[Incarnation]uint64 // that it serves nothing older than this
	evicted       map[Incarnation]uint64 // logs, and how far they were known
	lost          map[Incarnation]uint64 // see loseLog
	fullPurges    []string               // when and why it purged its whole cache
	restored      bool                   // from an image, so that it has lost purges that it had confirmed
	lastSent      *byte
	busyUntil     time.Duration // until when its head is being written
}

type simEvent struct {
	at  time.Duration
	seq int
	do  func()
}

type simQueue []simEvent

func (q simQueue) Len() int { return len(q) }
func (q simQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].seq < q[j].seq
}
func (q simQueue) Swap(i, j int) { q[i], q[j] = q[j], q[i] }
func (q *simQueue) Push(x any)   { *q = append(*q, x.(simEvent)) }
func (q *simQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	*q = old[:len(old)-1]
	return e
}

// simPurge is a purge that was acknowledged.
type simPurge struct {
	source    EntryID
	url       int
	createdAt int       // when in the world
	time      time.Time // by the clock of its node
	at        time.Duration
	appliedAt map[string]time.Duration // when it was applied where
	// stranded is for how long only nodes that were down or cut off had it.
	stranded time.Duration
}

type sim struct {
	t            testing.TB
	rng          *rand.Rand
	now          time.Duration
	seq          int
	contentClock int // counts what happens to content
	queue        simQueue
	nodes        []*simNode
	byName       map[string]*simNode
	side         map[string]int  // of a partition
	epochs       map[string]int  // of streams
	linkUp       map[string]bool // streams that are up, or will be when it is noticed
	lastDelivery map[string]time.Duration
	purges       []*simPurge
	byEntryID    map[EntryID]*simPurge
	claims       map[string]*[simURLs]int
	// the way
	delay, jitter        time.Duration
	streamLoss, dropRate float64 // a lost segment is sent again; a full queue loses for good
	gossipLoss           float64
	tick                 time.Duration
	skipped              time.Duration // that have passed for all clocks, and for nothing else
	skipsTime, skipping  bool          // days pass in this story; they do now
	cfg                  replicationConfig
	standalone           bool
	receipts             int    // that logs keep; 0: very few
	gone                 string // a node that an operator has declared gone
	hideAbsentMembers    bool   // who is new is not told who is away
	failure              string
	fences, adopted      uint64
	evicted              int
	listed, converged    int
	images               []*simImage
	sharing              simSharing
}

var simEpoch = time.Unix(1_800_000_000, 0)

func newSim(t testing.TB, seed uint64, nodes int) *sim {
	s := &sim{t: t, rng: rand.New(rand.NewPCG(seed, 9)), byName: map[string]*simNode{}, side: map[string]int{}, epochs: map[string]int{}, linkUp: map[string]bool{}, lastDelivery: map[string]time.Duration{},
		byEntryID: map[EntryID]*simPurge{}, claims: map[string]*[simURLs]int{}, delay: 5 * time.Millisecond, jitter: 30 * time.Millisecond,
		streamLoss: 0.01, dropRate: 0.01, gossipLoss: 0.1, tick: 100 * time.Millisecond, cfg: defaultReplicationConfig}
	s.cfg.unlistAfter, s.cfg.gracePeriod = 24*24*time.Hour, 2500*time.Millisecond // days pass two in a second
	for i := range nodes {
		n := &simNode{name: fmt.Sprintf("n%02d", i), fsys: newMemFS(s.rng.Uint64()), disk: &simDisk{}, reachable: map[string]bool{}, reported: map[Incarnation]uint64{}, reportedGoals: map[Incarnation]uint64{}, evicted: map[Incarnation]uint64{}}
		s.nodes, s.byName[n.name], s.claims[n.name] = append(s.nodes, n), n, &[simURLs]int{}
	}
	for _, n := range s.nodes {
		s.start(n)
	}
	return s
}

func (s *sim) after(d time.Duration, do func()) {
	s.seq++
	heap.Push(&s.queue, simEvent{s.now + d, s.seq, do})
}

// run takes events until the time is reached.
func (s *sim) run(until time.Duration) {
	for len(s.queue) > 0 && s.queue[0].at <= until && s.failure == "" {
		e := heap.Pop(&s.queue).(simEvent)
		s.now = e.at
		e.do()
	}
	s.now = until
}

// later does something unless the node has died meanwhile.
func (s *sim) afterIfAlive(n *simNode, d time.Duration, do func()) {
	life := n.startCount
	s.after(d, func() {
		if n.up && n.startCount == life {
			do()
		}
	})
}

func (s *sim) start(n *simNode) {
	tune := smallTuning(n.fsys)
	if s.receipts > 0 {
		tune.receiptsMin, tune.segmentBytes = s.receipts, 16<<10
	}
	tune.random = func(b []byte) {
		for i := range b {
			b[i] = byte(s.rng.Uint32())
		}
	}
	l, err := open(Config{Dir: testDir, Node: n.name}, slog.New(slog.NewTextHandler(io.Discard, nil)), tune)
	if err != nil {
		s.failure = fmt.Sprintf("%s does not start: %v", n.name, err)
		return
	}
	if n.disk.owner != l.Incarnation() {
		n.disk.owner, n.disk.objects = l.Incarnation(), nil
		n.loseLog()
		n.reported, n.reportedGoals, n.evicted = map[Incarnation]uint64{}, map[Incarnation]uint64{}, map[Incarnation]uint64{}
	}
	n.up, n.startCount, n.log, n.busyUntil = true, n.startCount+1, l, 0
	n.cache = &simCache{order: l.Boot() << 40, disk: n.disk}
	if err := l.Replay(n.cache); err != nil {
		s.failure = err.Error()
	}
	l.onCommit = func(batch []*pendingPurge) { n.batch = append(n.batch, batch...) }
	n.machine = newMachine(l, s.cfg, s.standalone, l.Fresh(), l.Stats())
	s.checkRecoveredState(n)
	n.reachable, n.searching = map[string]bool{}, !s.standalone
	if l.Fresh() {
		n.members = map[string]bool{n.name: true}
	}
	s.updateMembers(n)
	var tick func()
	ticks := 0
	tick = func() {
		if ticks++; ticks%3 == 0 {
			s.updateMembers(n)
		}
		s.step(n, event{kind: evTick})
		s.afterIfAlive(n, s.tick, tick)
	}
	s.afterIfAlive(n, time.Duration(s.rng.Int64N(int64(s.tick))), tick)
	for _, other := range s.nodes {
		s.updateLink(n, other)
	}
}

func (s *sim) crash(n *simNode, power bool) {
	n.up, n.batch = false, nil
	n.fsys = n.fsys.restart(power)
	for _, other := range s.nodes {
		s.updateLink(n, other)
	}
}

func linkKey(a, b *simNode) string { return min(a.name, b.name) + " " + max(a.name, b.name) }

func (s *sim) connected(a, b *simNode) bool { return a.up && b.up && s.side[a.name] == s.side[b.name] }

// rewire breaks or makes the stream of two nodes, and lets both notice in time.
func (s *sim) updateLink(a, b *simNode) {
	if a == b {
		return
	}
	w := linkKey(a, b)
	s.epochs[w]++
	epoch, up := s.epochs[w], s.connected(a, b)
	s.linkUp[w] = up
	wait := 2*time.Second + time.Duration(s.rng.Int64N(int64(time.Second)))
	if up {
		wait = time.Duration(s.rng.Int64N(int64(2 * time.Second)))
	}
	s.after(wait, func() {
		if s.epochs[w] != epoch {
			return
		}
		for _, pair := range [][2]*simNode{{a, b}, {b, a}} {
			n, other := pair[0], pair[1]
			if n.up && n.reachable[other.name] == up && up { // it never noticed: a new stream all the same
				n.reachable[other.name] = false
				s.updateMembers(n)
			}
			if n.up && n.reachable[other.name] != up {
				n.reachable[other.name] = up
				s.updateMembers(n)
			}
		}
		if up {
			s.exchangeMembers(a, b)
		}
	})
}

func (s *sim) step(n *simNode, ev event) {
	if !n.up || s.failure != "" {
		return
	}
	wall := s.wall(n).UnixMilli()
	for _, a := range n.machine.step(simEpoch.Add(s.now), wall, ev) {
		s.perform(n, a)
	}
}

func (s *sim) perform(n *simNode, a action) {
	switch a.kind {
	case doSend:
		s.checkSentPosition(n, a.message)
		s.stream(n, s.byName[a.to], a.message)
	case doBroadcast:
		for _, msg := range encodeEntries(a.rawEntries, 64<<10) {
			for _, other := range s.nodes {
				if other != n {
					s.stream(n, other, msg)
				}
			}
			if len(msg) <= 1024 {
				s.gossip(n, msg, 3)
			}
		}
	case doApply:
		for i := range a.entries {
			s.applyEntry(n, a.entries[i], a.rawEntries[i])
		}
	case doServe:
		for _, msg := range catchUpMessages(n.log, a.id, a.offset) {
			s.stream(n, s.byName[a.to], msg)
		}
	case doFence:
		n.cache.order++
		n.cache.fence = n.cache.order
	case doUnfence:
		n.cache.fence = 0
	case doWriteHead:
		for _, log := range a.update.evicted {
			n.evicted[log] = max(n.evicted[log], n.log.durableNumber(log))
			delete(n.reported, log)
			delete(n.reportedGoals, log)
			s.evicted++
		}
		s.afterIfAlive(n, s.nextWriteDelay(n), func() {
			s.step(n, event{kind: evHeadWritten, update: a.update, ok: n.log.updateHead(a.update) == nil})
		})
	case doAdopt:
		s.purgeAndAdopt(n, a)
	}
}

// adopt does what Log.adopt does, with time between its steps.
func (s *sim) purgeAndAdopt(n *simNode, a action) {
	p := n.log.newFullPurge(a.reason)
	n.fullPurges = append(n.fullPurges, fmt.Sprintf("%v: %s", s.now, a.reason))
	took := n.log.submit(context.Background(), p) == nil
	s.afterIfAlive(n, s.nextWriteDelay(n), func() {
		s.commit(n)
		if !took || p.err != nil {
			s.step(n, event{kind: evAdopted, update: a.update})
			return
		}
		s.afterIfAlive(n, s.nextWriteDelay(n), func() {
			s.step(n, event{kind: evAdopted, update: a.update, ok: n.log.updateHead(a.update) == nil})
		})
	})
}

// wall is a node's clock.
func (s *sim) wall(n *simNode) time.Time { return simEpoch.Add(s.now + n.skew + s.skipped) }

// far is how far a log is known, durably.
func (l *Log) durableNumber(log Incarnation) uint64 {
	if r := l.positions[log]; r != nil {
		return r.number
	}
	return 0
}

// heed holds a node to what it says of itself: it counts nothing that is not durable,
// and (see remembers) knows it after a start.
func (s *sim) checkSentPosition(n *simNode, message []byte) {
	if n.lastSent == &message[0] {
		return // to another peer
	}
	n.lastSent = &message[0]
	m, err := decodeMessage(message)
	if err != nil {
		s.failure = err.Error()
	}
	for _, l := range m.position.logs {
		n.reported[l.log] = max(n.reported[l.log], l.number)
		if m.position.fenced {
			n.reportedGoals[l.log] = max(n.reportedGoals[l.log], l.goal)
		}
		if durable := n.log.durableNumber(l.log); l.number > durable {
			s.failure = fmt.Sprintf("%v: %s says that it has applied %d of %s, of which %d are durable", s.now, n.name, l.number, l.log, durable)
		}
	}
}

// remembers holds a node that has started to what it has said before.
func (s *sim) checkRecoveredState(n *simNode) {
	for log, number := range n.reported {
		if t := n.machine.logs[log]; number > 0 && (t == nil || t.number < number) {
			s.failure = fmt.Sprintf("%v: %s has said that it has applied %d of %s, and does not know after a start: %+v", s.now, n.name, number, log, t)
		}
	}
	for log, goal := range n.reportedGoals {
		if t := n.machine.logs[log]; goal > 0 && (t == nil || max(t.number, t.goal) < goal) {
			s.failure = fmt.Sprintf("%v: %s has said that it is fenced up to %d of %s, and is not after a start: %+v", s.now, n.name, goal, log, t)
		}
	}
}

func (s *sim) applyEntry(n *simNode, e Entry, raw []byte) {
	if err := n.log.receive(context.Background(), e, append([]byte(nil), raw...)); err != nil {
		s.step(n, event{kind: evFailed, ids: []EntryID{e.Source}})
		return
	}
	if p := s.byEntryID[e.Source]; p != nil && p.appliedAt[n.name] == 0 {
		p.appliedAt[n.name] = s.now
	}
	s.afterIfAlive(n, s.syncDelay(), func() { s.commit(n) })
}

// sync is how long a disk takes; now and then it stands still.
func (s *sim) syncDelay() time.Duration {
	if s.rng.IntN(50) == 0 && s.dropRate > 0 {
		return time.Duration(s.rng.IntN(1000)) * time.Millisecond
	}
	return time.Duration(1+s.rng.IntN(5)) * time.Millisecond
}

// inTurn is when what is asked for now, one after the other, is on the disk.
func (s *sim) nextWriteDelay(n *simNode) time.Duration {
	n.busyUntil = max(n.busyUntil, s.now) + s.syncDelay()
	return n.busyUntil - s.now
}

// commit writes what is queued, and tells.
func (s *sim) commit(n *simNode) {
	n.log.commit()
	batch := n.batch
	n.batch = nil
	for _, ev := range batchEvents(batch) {
		s.step(n, ev)
	}
}

// stream sends in order; what is lost on the way is sent again after a while, and
// holds up what follows.
func (s *sim) stream(from, to *simNode, msg []byte) {
	w := linkKey(from, to)
	if !from.reachable[to.name] || s.rng.Float64() < s.dropRate {
		return
	}
	d := s.delay + time.Duration(s.rng.Int64N(int64(s.jitter)+1))
	for wait := 200 * time.Millisecond; s.rng.Float64() < s.streamLoss; wait *= 2 {
		d += wait
	}
	at := max(s.now+d, s.lastDelivery[from.name+">"+to.name])
	s.lastDelivery[from.name+">"+to.name] = at
	epoch := s.epochs[w]
	s.after(at-s.now, func() {
		if s.epochs[w] == epoch {
			s.receive(to, from, msg)
		}
	})
}

// gossip tells some, who tell others if it is new to them; packets are lost and late.
func (s *sim) gossip(from *simNode, msg []byte, fanout int) {
	for range fanout {
		to := s.nodes[s.rng.IntN(len(s.nodes))]
		if to == from || !s.connected(from, to) || s.rng.Float64() < s.gossipLoss {
			continue
		}
		s.after(s.delay+time.Duration(s.rng.Int64N(int64(200*time.Millisecond))), func() {
			if to.up && s.side[from.name] == s.side[to.name] && s.receive(to, from, msg) {
				s.gossip(to, msg, fanout)
			}
		})
	}
}

func (s *sim) receive(to, from *simNode, msg []byte) (isNew bool) {
	m, err := decodeMessage(msg)
	if err != nil {
		s.failure = err.Error()
		return false
	}
	for _, e := range m.entries {
		isNew = isNew || to.up && !to.machine.has(e.Source)
	}
	s.step(to, event{kind: evMessage, from: from.name, message: m})
	return isNew
}

// purge makes a purge on a node; it counts when it is durable.
func (s *sim) purge(n *simNode) { s.purgeURL(n, s.rng.IntN(simURLs)) }

func (s *sim) purgeURL(n *simNode, url int) {
	p := &pendingPurge{done: make(chan struct{})}
	p.entry = Entry{Time: time.UnixMilli(s.wall(n).UnixMilli()).UTC(), Actor: "sim", Purges: []purged.Purge{{Kind: purged.URL, Scheme: "http", Host: "a.test", Name: fmt.Sprintf("/%d", url)}}}
	p.raw = appendEntry(nil, &p.entry)
	s.contentClock++
	made := s.contentClock
	if n.log.submit(context.Background(), p) != nil {
		return
	}
	began := s.now
	s.afterIfAlive(n, s.syncDelay(), func() {
		s.commitOwn(n, p, url, made, began)
	})
}

func (s *sim) commitOwn(n *simNode, p *pendingPurge, url, made int, began time.Duration) {
	n.log.commit()
	select {
	case <-p.done:
	default:
		return
	}
	if p.err != nil {
		return
	}
	purge := &simPurge{source: p.entry.Source, url: url, createdAt: made, time: p.entry.Time, at: began, appliedAt: map[string]time.Duration{n.name: s.now}}
	s.purges = append(s.purges, purge)
	s.byEntryID[purge.source] = purge
	n.reported[purge.source.Log] = max(n.reported[purge.source.Log], purge.source.Number)
	s.recordClaim(n.name, purge)
	s.commit(n)
}

// fetch stores what the origin has, some time after it was asked.
func (s *sim) fetch(n *simNode) {
	url, order := s.rng.IntN(simURLs), n.cache.order
	s.contentClock++
	o := simObject{url: url, order: order, fetchedAt: s.contentClock}
	s.afterIfAlive(n, time.Duration(s.rng.IntN(300))*time.Millisecond, func() { n.store(o) })
}

func (s *sim) recordClaim(node string, p *simPurge) {
	c := s.claims[node]
	c[p.url] = max(c[p.url], p.createdAt)
}

// look asks a node for the receipts of the last purges, and holds all nodes to what
// was ever said of them.
func (s *sim) checkReceipts(n *simNode) {
	if n.up {
		for _, p := range s.purges[max(0, len(s.purges)-30):] {
			if !n.machine.has(p.source) {
				continue
			}
			converged := true
			for _, state := range n.machine.peerStates(p.source, p.time) {
				if state.state == Applied || state.state == Fenced {
					s.recordClaim(state.name, p)
					s.listed++
				} else {
					converged = false
				}
			}
			if converged && !n.machine.membershipIncomplete() {
				s.converged++
				s.recordClaimForAll(n, p)
			}
		}
	}
	for _, n := range s.nodes {
		if !n.restored { // it is held to all purges at the end
			s.checkNotServed(n, s.claims[n.name], "it was listed as applied or fenced")
		}
	}
}

// hold fails where a node serves what was fetched before a purge that it has to know.
func (s *sim) checkNotServed(n *simNode, purgedAt *[simURLs]int, reason string) {
	if !n.up {
		return
	}
	for _, o := range n.disk.objects {
		if n.cache.live(o) && o.order >= n.cache.fence && max(o.fetchedAt, o.lostPurgeAt) < purgedAt[o.url] {
			s.failure = fmt.Sprintf("%v: %s serves /%d of %d, purged at %d: %s", s.now, n.name, o.url, o.fetchedAt, purgedAt[o.url], reason)
		}
	}
}
