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
type replicationConfig struct {
	fullInterval     time.Duration // between full positions
	deltaInterval    time.Duration // between positions that moved, at least; more with many peers
	requestAfter     time.Duration // what is missing for so long is asked for
	fenceAfter       time.Duration // who misses something for so long is fenced
	connectWait      time.Duration // a start waits so long for peers that are alive without a stream
	retryAfter       time.Duration // what was asked for is asked for again, of another
	trimmedTimeout   time.Duration // nobody who can be asked has it: it is not to be had
	noSourceTimeout  time.Duration // nobody can be asked
	isolationMax     time.Duration // who was alone for so long may have missed what others have forgotten
	unlistAfter      time.Duration // logs of nobody are left out of positions, long before
	evictAfter       time.Duration // they are forgotten
	gracePeriod      time.Duration // but not what peers still send: it would be learnt again
	logsMax          int           // known logs
	inFlightMax      int           // entries on their way into our log
	inFlightBytesMax int           // of them
	unconvergedMax   int           // purges of ours that are waited for
}

var defaultReplicationConfig = replicationConfig{
	fullInterval:     time.Second,
	deltaInterval:    50 * time.Millisecond,
	requestAfter:     150 * time.Millisecond,
	fenceAfter:       2 * time.Second,
	connectWait:      5 * time.Second,
	retryAfter:       time.Second,
	trimmedTimeout:   time.Second,
	noSourceTimeout:  time.Minute,
	isolationMax:     15 * 24 * time.Hour,
	unlistAfter:      29 * 24 * time.Hour,
	evictAfter:       30 * 24 * time.Hour,
	gracePeriod:      10 * time.Second,
	logsMax:          logsMax,
	inFlightMax:      8192,
	inFlightBytesMax: 16 << 20,
	unconvergedMax:   1 << 16,
}

type eventKind uint8

const (
	evTick        eventKind = iota
	evPeers                 // peers: who there is, ok: somebody may be who is not known
	evMessage               // from, message
	evOwnDurable            // sources and codes: purges of this node that are durable
	evApplied               // sources: entries of others that are durable
	evFailed                // sources: entries of others that could not be taken in
	evHeadWritten           // keep: it is durable, or ok is false
	evAdopted               // keep, ok
	evRelease               // an operator lifts the fence
)

type event struct {
	kind       eventKind
	from       string
	message    message
	peers      []Peer
	ids        []EntryID
	rawEntries [][]byte
	update     headUpdate
	ok         bool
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
	doWriteHead // keep: make it durable, then evKept
	doAdopt     // keep, reason: forget all and take it for known, then evAdopted
)

type action struct {
	kind       actionKind
	to         string
	message    []byte
	entries    []Entry
	rawEntries [][]byte
	id         EntryID
	offset     uint64
	update     headUpdate
	reason     string
}

// logState is how far one log of the cluster is known.
type logState struct {
	numberSet
	highest       uint64 // the highest number that a peer has named
	missing       uint64 // was announced at missingSince and is missing still; 0: nothing
	missingSince  time.Time
	goal          uint64    // the fence stays until this is reached
	durableGoal   uint64    // of goal, what is durable
	advancedAt    int64     // when number moved last, in milliseconds since 1970
	lastPurge     int64     // when the highest entry was made, at the latest; same unit
	archived      bool      // see archive.go
	lastListed    time.Time // when a peer last listed it in a full position
	reported      uint64    // number when it was last told
	inFlight      map[uint64]int
	requestedAt   time.Time
	requestedFrom string
	trimmedSince  time.Time // since when nobody who can be asked has what is next
	noSourceSince time.Time // since when nobody can be asked
}

// machine is how this node takes part in spreading.
type machine struct {
	cfg    replicationConfig
	ownLog Incarnation
	floor  func(Incarnation) uint64 // of this node's log
	stats  *Stats

	now        time.Time
	wallMillis int64 // this node's clock, in milliseconds since 1970
	actions    []action

	logs             map[Incarnation]*logState
	unsettled        map[Incarnation]*logState // logs in which this node or a peer may be behind; see settle
	horizon          int64                     // unknown logs without a later purge are ignored; see beyondHorizon
	awaitingHead     map[Incarnation]bool      // logs that the disk is to forget or to know: nothing is taken of them
	peers            map[string]*peer
	inFlight         int // entries on their way into our log, and their bytes
	inFlightBytes    int
	lastContact      int64
	lastTick         int64 // the clock at the last tick
	headWrittenAt    time.Time
	savedContact     int64
	lastFull         time.Time
	lastDelta        time.Time
	partial          partialEntry
	unconverged      []unconvergedPurge // purges of ours that are not everywhere yet
	convergenceTimes durationRing

	fenced              bool
	fenceReason         string
	fencedAt            time.Time
	startupFence        bool   // the fence is that of a start
	standalone          bool   // nobody is configured
	started             bool   // peers have been seen once
	fresh               bool   // nothing is stored that was there before
	comparedWithAny     bool   // it has compared since its start
	fullPurgeReason     string // why it must purge its whole cache; "" if it need not
	declaredGone        bool
	searching           bool // nobody has told it yet who there is
	adopting            bool
	comparedWithAllOnce bool // see mayAsk

	marksChanged bool // since the head was last written
}

// newMachine begins with what the log says. alone: no other node is configured;
// fresh: the log is new, and with it the store empty.
func newMachine(l *Log, cfg replicationConfig, standalone, fresh bool, stats *Stats) *machine {
	m := &machine{
		cfg: cfg, ownLog: l.source, floor: l.floor, stats: stats, standalone: standalone, fresh: fresh,
		logs: map[Incarnation]*logState{}, awaitingHead: map[Incarnation]bool{}, peers: map[string]*peer{}, lastContact: l.lastContact,
	}
	for log, r := range l.positions {
		t := &logState{numberSet: numberSet{number: r.number}, highest: r.number, reported: r.number, advancedAt: int64(l.lastPurge[log]) * 60_000}
		for n := range r.ahead {
			t.add(n)
		}
		t.goal, t.durableGoal = l.goals[log], l.goals[log]
		t.highest = max(t.highest, t.goal)
		t.lastPurge, t.archived = t.advancedAt, l.isArchived(log)
		m.logs[log] = t
	}
	m.logs[m.ownLog] = &logState{}
	m.unsettled = maps.Clone(m.logs)
	return m
}

// step takes one event.
func (m *machine) step(now time.Time, wall int64, ev event) []action {
	m.now, m.wallMillis, m.actions = now, wall, nil
	switch ev.kind {
	case evPeers:
		m.searching = ev.ok
		m.updatePeers(ev.peers)
	case evMessage:
		m.receive(ev.from, &ev.message)
	case evOwnDurable:
		m.addOwn(ev.ids, ev.rawEntries)
	case evApplied:
		for _, id := range ev.ids {
			m.onApplied(id)
		}
	case evFailed:
		for _, id := range ev.ids {
			m.setInFlight(id, 0, false)
		}
	case evHeadWritten:
		m.onHeadWritten(&ev.update, ev.ok)
	case evAdopted:
		m.onAdopted(&ev.update, ev.ok)
	case evRelease:
		m.onRelease()
	case evTick:
		m.tick()
	}
	if m.fenced {
		m.maybeUnfence()
	}
	return m.actions
}

func (m *machine) emit(a action) { m.actions = append(m.actions, a) }

func (m *machine) send(to string, message []byte) {
	m.emit(action{kind: doSend, to: to, message: message})
}

// logState returns the state of a log that is about to change, like learn.
func (m *machine) logForUpdate(log Incarnation) *logState {
	t := m.getOrAddLog(log, m.wallMillis)
	if t != nil {
		m.unsettled[log] = t
	}
	return t
}

// learn returns the state of a log, and adds it if it is new. It returns nil if there is no
// room, and while the head is being updated for that log.
func (m *machine) getOrAddLog(log Incarnation, lastPurge int64) *logState {
	if m.awaitingHead[log] {
		return nil
	}
	t := m.logs[log]
	if t == nil {
		if len(m.logs) >= 2*m.cfg.logsMax && !m.evictExcess() {
			m.stats.LogsRefused.Add(1)
			return nil
		}
		t = &logState{advancedAt: lastPurge, lastPurge: lastPurge}
		m.logs[log] = t
	}
	return t
}

// has tells whether an entry is known, or on its way into our log.
func (m *machine) has(id EntryID) bool {
	t := m.logs[id.Log]
	if t == nil {
		return false
	}
	_, inFlight := t.inFlight[id.Number]
	return inFlight || t.numberSet.has(id.Number)
}

// made spreads purges of this node.
func (m *machine) addOwn(ids []EntryID, rawEntries [][]byte) {
	t := m.logForUpdate(m.ownLog)
	var small [][]byte
	for i, id := range ids {
		t.add(id.Number)
		if len(m.unconverged) < m.cfg.unconvergedMax {
			m.unconverged = append(m.unconverged, unconvergedPurge{id.Number, m.now})
		}
		if fitsInMessage(rawEntries[i]) {
			small = append(small, rawEntries[i])
		} // others see that they miss it, and ask for its parts
	}
	t.highest, t.advancedAt, t.lastPurge = max(t.highest, t.number), m.wallMillis, m.wallMillis
	if len(small) > 0 {
		m.emit(action{kind: doBroadcast, rawEntries: small})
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
		m.receiveEntries(from, msg.entries, msg.rawEntries)
	case kindRequest:
		log, after := msg.id.Log, msg.id.Number
		if t := m.logs[log]; t == nil || t.number <= after || m.floor(log) > after {
			m.replyUnavailable(from, log)
			return
		}
		m.emit(action{kind: doServe, to: from, id: msg.id, offset: msg.offset})
	case kindPart:
		m.receivePart(from, msg)
	case kindCountRequest:
		m.emit(action{kind: doCount, to: from, id: msg.id})
	}
}

// replyBehind tells a peer that asks for entries which this node no longer has what it does have.
// Regular positions would not: they leave out logs that are old and nobody's.
func (m *machine) replyUnavailable(from string, log Incarnation) {
	l := logPosition{log: log, age: uint64(m.cfg.evictAfter / time.Millisecond)}
	if t := m.logs[log]; t != nil {
		l = m.logPosition(log, t)
	}
	msg := positionMessage{ownLog: m.ownLog, fenced: m.fenced, time: m.wallMillis, logs: []logPosition{l}}
	m.send(from, msg.encode())
}

// receiveEntries has what is new of them taken in.
func (m *machine) receiveEntries(from string, entries []Entry, rawEntries [][]byte) {
	var a action
	for i := range entries {
		id := entries[i].Source
		t := m.logForUpdate(id.Log)
		if t == nil {
			continue
		}
		if t.requestedFrom == from {
			t.requestedAt = time.Time{}
		}
		m.notePurge(t, id.Number, m.wallMillis)
		t.noteAnnounced(id.Number, m.now)
		switch {
		case m.has(id):
			m.stats.Known.Add(1)
			continue
		case m.inFlight >= m.cfg.inFlightMax || m.inFlightBytes+len(rawEntries[i]) > m.cfg.inFlightBytesMax,
			len(t.ahead)+len(t.inFlight) >= aheadMax && id.Number != t.number+1:
			m.stats.Overflowed.Add(1) // it is asked for later
			continue
		}
		m.setInFlight(id, len(rawEntries[i]), true)
		a.entries, a.rawEntries = append(a.entries, entries[i]), append(a.rawEntries, rawEntries[i])
	}
	if len(a.entries) > 0 {
		m.stats.Received.Add(uint64(len(a.entries)))
		a.kind = doApply
		m.emit(a)
	}
}

// announced notes that a peer has named an entry.
func (t *logState) noteAnnounced(number uint64, now time.Time) {
	t.highest = max(t.highest, number)
	if t.missing <= t.number && t.highest > t.number {
		t.missing, t.missingSince = t.highest, now
	}
}

// setInFlight notes that an entry is on its way into our log, or no more.
func (m *machine) setInFlight(id EntryID, bytes int, inFlight bool) {
	t := m.logs[id.Log]
	if t == nil {
		return
	}
	if inFlight {
		if t.inFlight == nil {
			t.inFlight = map[uint64]int{}
		}
		t.inFlight[id.Number] = bytes
		m.inFlight, m.inFlightBytes = m.inFlight+1, m.inFlightBytes+bytes
	} else if bytes, ok := t.inFlight[id.Number]; ok {
		delete(t.inFlight, id.Number)
		m.inFlight, m.inFlightBytes = m.inFlight-1, m.inFlightBytes-bytes
	}
}

// applied takes an entry for known: it is applied and in our log.
func (m *machine) onApplied(id EntryID) {
	m.setInFlight(id, 0, false)
	t := m.logForUpdate(id.Log)
	if t == nil {
		return
	}
	before := t.number
	t.add(id.Number)
	t.noteAnnounced(max(id.Number, t.number), m.now)
	if t.number > before {
		m.onProgress(t)
	}
}

// progress notes that a log is known further.
func (m *machine) onProgress(t *logState) {
	t.advancedAt, t.trimmedSince, t.noSourceSince = m.wallMillis, time.Time{}, time.Time{}
	t.highest = max(t.highest, t.number)
	if t.missing <= t.number {
		t.missing = 0
		t.noteAnnounced(t.highest, m.now)
	}
}

// tick does what is due.
func (m *machine) tick() {
	m.requestMissing()
	m.updateContact()
	m.updateConvergence()
	if m.now.Sub(m.lastFull) >= m.cfg.fullInterval {
		m.lastFull = m.now
		m.evictOld()
		m.setHorizon()
		m.archiveOldest()
		m.pruneSettled()
		m.setGoals()
		m.updateLags()
		m.sendFull(m.sortedPeers()...)
	}
	every := max(m.cfg.deltaInterval, time.Duration(len(m.peers))*5*time.Millisecond)
	if m.now.Sub(m.lastDelta) < every {
		return
	}
	m.lastDelta = m.now
	m.sendDelta()
}

// logPosition says how far this node is with one log.
func (m *machine) logPosition(log Incarnation, t *logState) logPosition {
	l := logPosition{log: log, number: t.number, floor: min(m.floor(log), t.number), age: uint64(max(0, m.wallMillis-t.advancedAt))}
	l.lastPurgeAge = uint64(max(0, m.wallMillis-t.lastPurge))
	if m.fenced {
		l.goal = t.durableGoal
	}
	return l
}

// sendDelta tells all peers of the logs that have moved since the last delta.
func (m *machine) sendDelta() {
	logs := sortedLogs(m.unsettled, func(_ Incarnation, t *logState) bool { return t.number != t.reported })
	if len(logs) == 0 {
		return
	}
	logs = logs[:min(len(logs), activeLogsMax)]
	for _, log := range logs {
		m.logs[log].reported = m.logs[log].number
	}
	msg, encoded := m.position(logs), map[bool][]byte{}
	for _, p := range m.sortedPeers() {
		if msg.comparison = p.SupportsComparison; encoded[p.SupportsComparison] == nil {
			encoded[p.SupportsComparison] = msg.encode()
		}
		if p.Reachable {
			m.send(p.Name, encoded[p.SupportsComparison])
		}
	}
}

// position says how far this node is with some logs.
func (m *machine) position(logs []Incarnation) *positionMessage {
	msg := &positionMessage{ownLog: m.ownLog, fenced: m.fenced, time: m.wallMillis}
	msg.logs = slices.Grow(msg.logs, len(logs))
	for _, log := range logs {
		msg.logs = append(msg.logs, m.logPosition(log, m.logs[log]))
	}
	return msg
}
