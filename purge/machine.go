package purge

// machine.go decides how purges spread. It is a state machine: step is told what
// happened and when, and says what is to be done; it has no goroutine, no clock and
// no network, so that the same code runs in Spread and in the simulation.
//
// What it goes by: every node says how far it is with the logs it knows (a position; see
// compare.go), to each peer, every second and soon after it moved. Who sees that a peer is ahead
// waits a moment, as entries are on their way to everybody, and then asks for what
// is missing, from anybody who has it. The fence is in catchup.go, what is known of
// peers in peers.go.

import (
	"maps"
	"slices"
	"time"
)

// spreadConfig has the times and bounds of spreading, which tests change.
type spreadConfig struct {
	fullEvery        time.Duration // between full positions
	deltaEvery       time.Duration // between positions that moved, at least; more with many peers
	requestAfter     time.Duration // what is missing for so long is asked for
	fenceAfter       time.Duration // who misses something for so long is fenced
	connectWait      time.Duration // a start waits so long for peers that are alive without a stream
	retryAfter       time.Duration // what was asked for is asked for again, of another
	unavailableAfter time.Duration // nobody who can be asked has it: it is not to be had
	aloneAfter       time.Duration // nobody can be asked
	awayMax          time.Duration // who was alone for so long may have missed what others have forgotten
	quietAfter       time.Duration // logs of nobody are left out of positions, long before
	forgetAfter      time.Duration // they are forgotten
	mentionedWithin  time.Duration // but not what peers still send: it would be learnt again
	logsMax          int           // known logs
	inFlightMax      int           // entries on their way into our log
	bytes            int           // of them
	waiting          int           // purges of ours that are waited for
}

var defaultSpreadConfig = spreadConfig{
	fullEvery:        time.Second,
	deltaEvery:       50 * time.Millisecond,
	requestAfter:     150 * time.Millisecond,
	fenceAfter:       2 * time.Second,
	connectWait:      5 * time.Second,
	retryAfter:       time.Second,
	unavailableAfter: time.Second,
	aloneAfter:       time.Minute,
	awayMax:          15 * 24 * time.Hour,
	quietAfter:       29 * 24 * time.Hour,
	forgetAfter:      30 * 24 * time.Hour,
	mentionedWithin:  10 * time.Second,
	logsMax:          logsMax,
	inFlightMax:      8192,
	bytes:            16 << 20,
	waiting:          1 << 16,
}

type eventKind uint8

const (
	evTick    eventKind = iota
	evPeers             // peers: who there is, ok: somebody may be who is not known
	evMessage           // from, message
	evOwn               // sources and codes: purges of this node that are durable
	evApplied           // sources: entries of others that are durable
	evFailed            // sources: entries of others that could not be taken in
	evKept              // keep: it is durable, or ok is false
	evAdopted           // keep, ok
	evRelease           // an operator lifts the fence
)

type event struct {
	kind    eventKind
	from    string
	message message
	peers   []Peer
	sources []EntryID
	codes   [][]byte
	keep    headUpdate
	ok      bool
}

type actionKind uint8

const (
	doSend      actionKind = iota // message to a peer
	doBroadcast                   // codes to all
	doApply                       // entries, codes: take them in
	doServe                       // source, offset: send entries from the log to a peer
	doCount                       // source: send a peer what a purge has met
	doFence
	doUnfence
	doKeep  // keep: make it durable, then evKept
	doAdopt // keep, reason: forget all and take it for known, then evAdopted
)

type action struct {
	kind    actionKind
	to      string
	message []byte
	entries []Entry
	codes   [][]byte
	source  EntryID
	offset  uint64
	keep    headUpdate
	reason  string
}

// logState is how far one log of the cluster is known.
type logState struct {
	reach
	highest      uint64 // the highest number that a peer has named
	missing      uint64 // was announced at missingSince and is missing still; 0: nothing
	missingSince time.Time
	goal         uint64    // the fence stays until this is reached
	promised     uint64    // of goal, what is durable
	moved        int64     // when number moved last, in milliseconds since 1970
	lastPurge    int64     // when the highest entry was made, at the latest; same unit
	archived     bool      // see archive.go
	spoken       time.Time // when a peer last listed it in a full position
	told         uint64    // number when it was last told
	inFlight     map[uint64]int
	asked        time.Time
	askedOf      string
	lostAt       time.Time // since when nobody who can be asked has what is next
	aloneAt      time.Time // since when nobody can be asked
}

// machine is how this node takes part in spreading.
type machine struct {
	cfg   spreadConfig
	own   Incarnation
	floor func(Incarnation) uint64 // of this node's log
	stats *Stats

	now  time.Time
	wall int64 // this node's clock, in milliseconds since 1970
	out  []action

	logs        map[Incarnation]*logState
	unsettled   map[Incarnation]*logState // logs in which this node or a peer may be behind; see settle
	horizon     int64                     // unknown logs without a later purge are ignored; see beyondHorizon
	held        map[Incarnation]bool      // logs that the disk is to forget or to know: nothing is taken of them
	peers       map[string]*peer
	inFlight    int // entries on their way into our log, and their bytes
	bytes       int
	contact     int64
	ticked      int64 // the clock at the last tick
	keptAt      time.Time
	keptContact int64
	lastFull    time.Time
	lastTold    time.Time
	part        assembly
	offered     []offered // purges of ours that are not everywhere yet
	took        durations

	fenced    bool
	why       string
	since     time.Time
	starting  bool   // the fence is that of a start
	alone     bool   // nobody is configured
	began     bool   // peers have been seen once
	fresh     bool   // nothing is stored that was there before
	met       bool   // it has compared since its start
	away      string // why it must purge its whole cache; "" if it need not
	goneSelf  bool
	searching bool // nobody has told it yet who there is
	adopting  bool
	informed  bool // see mayAsk

	marksChanged bool // since the head was last written
}

// newMachine begins with what the log says. alone: no other node is configured;
// fresh: the log is new, and with it the store empty.
func newMachine(l *Log, p spreadConfig, alone, fresh bool, stats *Stats) *machine {
	m := &machine{
		cfg: p, own: l.source, floor: l.floor, stats: stats, alone: alone, fresh: fresh,
		logs: map[Incarnation]*logState{}, held: map[Incarnation]bool{}, peers: map[string]*peer{}, contact: l.contact,
	}
	for log, r := range l.reached {
		t := &logState{reach: reach{number: r.number}, highest: r.number, told: r.number, moved: int64(l.moved[log]) * 60_000}
		for n := range r.ahead {
			t.add(n)
		}
		t.goal, t.promised = l.goals[log], l.goals[log]
		t.highest = max(t.highest, t.goal)
		t.lastPurge, t.archived = t.moved, l.isArchived(log)
		m.logs[log] = t
	}
	m.logs[m.own] = &logState{}
	m.unsettled = maps.Clone(m.logs)
	return m
}

// step takes one event.
func (m *machine) step(now time.Time, wall int64, ev event) []action {
	m.now, m.wall, m.out = now, wall, nil
	switch ev.kind {
	case evPeers:
		m.searching = ev.ok
		m.updatePeers(ev.peers)
	case evMessage:
		m.receive(ev.from, &ev.message)
	case evOwn:
		m.addOwn(ev.sources, ev.codes)
	case evApplied:
		for _, p := range ev.sources {
			m.applied(p)
		}
	case evFailed:
		for _, p := range ev.sources {
			m.setInFlight(p, 0, false)
		}
	case evKept:
		m.kept(&ev.keep, ev.ok)
	case evAdopted:
		m.adopted(&ev.keep, ev.ok)
	case evRelease:
		m.release()
	case evTick:
		m.tick()
	}
	if m.fenced {
		m.unfence()
	}
	return m.out
}

func (m *machine) do(a action) { m.out = append(m.out, a) }

func (m *machine) send(to string, message []byte) {
	m.do(action{kind: doSend, to: to, message: message})
}

// logState returns the state of a log that is about to change, like learn.
func (m *machine) logState(log Incarnation) *logState {
	t := m.learn(log, m.wall)
	if t != nil {
		m.unsettled[log] = t
	}
	return t
}

// learn returns the state of a log, and adds it if it is new. It returns nil if there is no
// room, and while the head is being updated for that log.
func (m *machine) learn(log Incarnation, moved int64) *logState {
	if m.held[log] {
		return nil
	}
	t := m.logs[log]
	if t == nil {
		if len(m.logs) >= 2*m.cfg.logsMax && !m.forgetExcess() {
			m.stats.LogsRefused.Add(1)
			return nil
		}
		t = &logState{moved: moved, lastPurge: moved}
		m.logs[log] = t
	}
	return t
}

// has tells whether an entry is known, or on its way into our log.
func (m *machine) has(p EntryID) bool {
	t := m.logs[p.Log]
	if t == nil {
		return false
	}
	_, inFlight := t.inFlight[p.Number]
	return inFlight || t.reach.has(p.Number)
}

// made spreads purges of this node.
func (m *machine) addOwn(sources []EntryID, codes [][]byte) {
	t := m.logState(m.own)
	var small [][]byte
	for i, p := range sources {
		t.add(p.Number)
		if len(m.offered) < m.cfg.waiting {
			m.offered = append(m.offered, offered{p.Number, m.now})
		}
		if whole(codes[i]) {
			small = append(small, codes[i])
		} // others see that they miss it, and ask for its parts
	}
	t.highest, t.moved, t.lastPurge = max(t.highest, t.number), m.wall, m.wall
	if len(small) > 0 {
		m.do(action{kind: doBroadcast, codes: small})
	}
}

// receive takes a message of a peer.
func (m *machine) receive(from string, msg *message) {
	p := m.peer(from)
	if p == nil {
		return
	}
	switch msg.kind {
	case kindPosition, kindComparison:
		m.receivePosition(p, &msg.position)
	case kindEntries:
		m.receiveEntries(from, msg.entries, msg.codes)
	case kindRequest:
		log, after := msg.source.Log, msg.source.Number
		if t := m.logs[log]; t == nil || t.number <= after || m.floor(log) > after {
			m.replyBehind(from, log)
			return
		}
		m.do(action{kind: doServe, to: from, source: msg.source, offset: msg.offset})
	case kindPart:
		m.receivePart(from, msg)
	case kindCountRequest:
		m.do(action{kind: doCount, to: from, source: msg.source})
	}
}

// replyBehind tells a peer that asks for entries which this node no longer has what it does have.
// Regular positions would not: they leave out logs that are old and nobody's.
func (m *machine) replyBehind(from string, log Incarnation) {
	l := logPosition{log: log, age: uint64(m.cfg.forgetAfter / time.Millisecond)}
	if t := m.logs[log]; t != nil {
		l = m.logPosition(log, t)
	}
	msg := positionMessage{own: m.own, fenced: m.fenced, time: m.wall, logs: []logPosition{l}}
	m.send(from, msg.encode())
}

// receiveEntries has what is new of them taken in.
func (m *machine) receiveEntries(from string, entries []Entry, codes [][]byte) {
	var a action
	for i := range entries {
		p := entries[i].Source
		t := m.logState(p.Log)
		if t == nil {
			continue
		}
		if t.askedOf == from {
			t.asked = time.Time{}
		}
		m.notePurge(t, p.Number, m.wall)
		t.announced(p.Number, m.now)
		switch {
		case m.has(p):
			m.stats.Known.Add(1)
			continue
		case m.inFlight >= m.cfg.inFlightMax || m.bytes+len(codes[i]) > m.cfg.bytes,
			len(t.ahead)+len(t.inFlight) >= aheadMax && p.Number != t.number+1:
			m.stats.Overflowed.Add(1) // it is asked for later
			continue
		}
		m.setInFlight(p, len(codes[i]), true)
		a.entries, a.codes = append(a.entries, entries[i]), append(a.codes, codes[i])
	}
	if len(a.entries) > 0 {
		m.stats.Received.Add(uint64(len(a.entries)))
		a.kind = doApply
		m.do(a)
	}
}

// announced notes that a peer has named an entry.
func (t *logState) announced(number uint64, now time.Time) {
	t.highest = max(t.highest, number)
	if t.missing <= t.number && t.highest > t.number {
		t.missing, t.missingSince = t.highest, now
	}
}

// setInFlight notes that an entry is on its way into our log, or no more.
func (m *machine) setInFlight(p EntryID, bytes int, up bool) {
	t := m.logs[p.Log]
	if t == nil {
		return
	}
	if up {
		if t.inFlight == nil {
			t.inFlight = map[uint64]int{}
		}
		t.inFlight[p.Number] = bytes
		m.inFlight, m.bytes = m.inFlight+1, m.bytes+bytes
	} else if bytes, ok := t.inFlight[p.Number]; ok {
		delete(t.inFlight, p.Number)
		m.inFlight, m.bytes = m.inFlight-1, m.bytes-bytes
	}
}

// applied takes an entry for known: it is applied and in our log.
func (m *machine) applied(p EntryID) {
	m.setInFlight(p, 0, false)
	t := m.logState(p.Log)
	if t == nil {
		return
	}
	before := t.number
	t.add(p.Number)
	t.announced(max(p.Number, t.number), m.now)
	if t.number > before {
		m.progress(t)
	}
}

// progress notes that a log is known further.
func (m *machine) progress(t *logState) {
	t.moved, t.lostAt, t.aloneAt = m.wall, time.Time{}, time.Time{}
	t.highest = max(t.highest, t.number)
	if t.missing <= t.number {
		t.missing = 0
		t.announced(t.highest, m.now)
	}
}

// tick does what is due.
func (m *machine) tick() {
	m.requestMissing()
	m.keepContact()
	m.converge()
	if m.now.Sub(m.lastFull) >= m.cfg.fullEvery {
		m.lastFull = m.now
		m.forgetOld()
		m.setHorizon()
		m.archiveOldest()
		m.settle()
		m.setGoals()
		m.lags()
		m.sendFull(m.sortedPeers()...)
	}
	every := max(m.cfg.deltaEvery, time.Duration(len(m.peers))*5*time.Millisecond)
	if m.now.Sub(m.lastTold) < every {
		return
	}
	m.lastTold = m.now
	m.sendDelta()
}

// logPosition says how far this node is with one log.
func (m *machine) logPosition(log Incarnation, t *logState) logPosition {
	l := logPosition{log: log, number: t.number, floor: min(m.floor(log), t.number), age: uint64(max(0, m.wall-t.moved))}
	l.quiet = uint64(max(0, m.wall-t.lastPurge))
	if m.fenced {
		l.goal = t.promised
	}
	return l
}

// sendDelta tells all peers of the logs that have moved since the last delta.
func (m *machine) sendDelta() {
	logs := sortedLogs(m.unsettled, func(_ Incarnation, t *logState) bool { return t.number != t.told })
	if len(logs) == 0 {
		return
	}
	logs = logs[:min(len(logs), activeLogsMax)]
	for _, log := range logs {
		m.logs[log].told = m.logs[log].number
	}
	msg, encoded := m.position(logs), map[bool][]byte{}
	for _, p := range m.sortedPeers() {
		if msg.comparison = p.Compares; encoded[p.Compares] == nil {
			encoded[p.Compares] = msg.encode()
		}
		if p.Reachable {
			m.send(p.Name, encoded[p.Compares])
		}
	}
}

// position says how far this node is with some logs.
func (m *machine) position(logs []Incarnation) *positionMessage {
	msg := &positionMessage{own: m.own, fenced: m.fenced, time: m.wall}
	msg.logs = slices.Grow(msg.logs, len(logs))
	for _, log := range logs {
		msg.logs = append(msg.logs, m.logPosition(log, m.logs[log]))
	}
	return msg
}
