package purge

// evict_test.go tests when logs are evicted, and when a node purges its whole cache.

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"edgecdn/cache/purged"
)

const day = 24 * time.Hour

// advanceDays moves all clocks forward, by two days per simulated second or so.
func (s *sim) advanceDays(days int) {
	for range days / 2 {
		s.wallClockOffset += 2 * day
		s.run(s.now + 1100*time.Millisecond)
	}
}

// wipe restarts a node with an empty disk.
func (s *sim) wipe(node int) {
	s.crashNodes(node)
	s.nodes[node].fsys = newMemFS(s.rng.Uint64())
	s.startNodes(node)
	s.run(s.now + 4*time.Second)
}

// All nodes keep a retired log for 30 days and then evict it, from their disks too. The idle log of a
// running node is never evicted.
func TestRetiredLogsAreEvicted(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	old, quiet := s.mustPurge(0), s.mustPurge(1)
	s.run(s.now + time.Second)
	s.wipe(0)
	s.advanceDays(22)
	for i := range 3 {
		s.check("it is remembered", s.hasEntry(i, old))
	}
	s.advanceDays(12)
	for i := range 3 {
		s.check("it is forgotten, and spoken of no more", s.nodes[i].machine.logs[old.source.Log] == nil && s.nodes[i].log.durableNumber(old.source.Log) == 0)
		s.check("a quiet node's log is not", s.hasEntry(i, quiet))
		s.crashNodes(i)
		s.startNodes(i)
	}
	s.run(s.now + 4*time.Second)
	for i := range 3 {
		s.check("nor does it come back with a start, though its entries are in the log", s.nodes[i].machine.logs[old.source.Log] == nil)
		s.check("the restart has retired the quiet log", !s.hasEntry(i, quiet))
		s.check("its receipt stays converged", s.reportedState(i, (i+1)%3, quiet) == Applied && s.nodes[i].log.stats.Adopted.Load() == 0)
	}
	fences := s.nodes[2].log.stats.Fences.Load()
	p := s.mustPurge(1)
	s.run(s.now + time.Second)
	s.check("its next purge comes as always", s.reportedState(1, 2, p) == Applied && s.nodes[2].log.stats.Fences.Load() == fences && s.nodes[2].log.stats.Adopted.Load() == 0)
}

// A log with missing entries is not evicted, since they may still be requested.
func TestIncompleteLogIsNotEvicted(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.wipe(0)
	s.nodes[1].machine.logs[p.source.Log].highestKnownNumber = p.source.Number + 1
	s.advanceDays(36)
	s.check("it stays", s.hasEntry(1, p))
}

// A node that returns after its peers have evicted its log does not get them fenced. They assume that
// they had applied a log of that age.
func TestEvictedLogCausesNoFence(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.crashNodes(0)
	s.run(s.now + 4*time.Second)
	for _, i := range []int{1, 2} { // so that the peers no longer know which node owns the log
		s.crashNodes(i)
		s.startNodes(i)
		s.run(s.now + 4*time.Second)
	}
	s.advanceDays(36)
	s.check("it is forgotten", !s.hasEntry(1, p) && !s.hasEntry(2, p))
	fences := s.nodes[1].log.stats.Fences.Load() + s.nodes[2].log.stats.Fences.Load()
	s.startNodes(0)
	s.run(s.now + 5*time.Second)
	next := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.check("its log goes on", s.reportedState(0, 1, next) == Applied && s.reportedState(0, 2, next) == Applied)
	s.check("nobody was fenced for it", fences == s.nodes[1].log.stats.Fences.Load()+s.nodes[2].log.stats.Fences.Load())
	s.check("nothing was forgotten for it", s.nodes[1].log.stats.Adopted.Load()+s.nodes[2].log.stats.Adopted.Load() == 0)
}

// The age of a log is not trusted if it comes from a peer whose clock has jumped.
func TestSkewedPeerClockIsNotTrusted(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	m, log := s.nodes[1].machine, Incarnation{7}
	sendPosition := func(skew time.Duration) {
		s.step(s.nodes[1], event{kind: evMessage, from: s.nodes[0].name, message: message{kind: kindPosition, position: positionMessage{
			ownLog: log, time: s.wallClock(s.nodes[1]).Add(skew).UnixMilli(), logs: []logPosition{{log: log, number: 5, lastPurgeAge: uint64((26 * day).Milliseconds())}},
		}}})
	}
	sendPosition(40 * day)
	s.check("what is missing is known to be", m.logs[log] != nil && m.logs[log].highestKnownNumber == 5 && m.logs[log].number == 0)
	delete(m.logs, log)
	sendPosition(time.Hour)
	s.run(s.now + time.Second)
	s.check("else it is taken for known", m.logs[log] != nil && m.logs[log].number == 5)
}

// A node that has never compared positions cannot have evicted a log, so it treats an old log as
// missed. A new purge resets a log's age, however long the log was idle.
func TestRecentPurgeInIdleLog(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	m, log := s.nodes[1].machine, Incarnation{7}
	sendPosition := func(number uint64, age time.Duration) {
		s.step(s.nodes[1], event{kind: evMessage, from: s.nodes[0].name, message: message{kind: kindPosition, position: positionMessage{
			ownLog: log, time: s.wallClock(s.nodes[1]).UnixMilli(), logs: []logPosition{{log: log, number: number, lastPurgeAge: uint64(age.Milliseconds())}},
		}}})
	}
	contact := m.lastContact
	m.lastContact = 0
	sendPosition(5, 26*day)
	s.check("it is missed", m.logs[log] != nil && m.logs[log].highestKnownNumber == 5 && m.logs[log].number == 0)
	delete(m.logs, log)
	m.lastContact = contact
	sendPosition(5, 26*day)
	s.run(s.now + 100*time.Millisecond)
	s.check("it is taken for known", m.logs[log] != nil && m.logs[log].number == 5)
	sendPosition(6, time.Second)
	s.check("it is told of as young", m.logs[log].highestKnownNumber == 6 && m.wallMillis-m.logs[log].lastPurge < time.Hour.Milliseconds())
}

// A node that was down or partitioned for so long that peers may have evicted logs purges its whole
// cache before it serves, even though no peer reports a missed purge.
func TestLongAbsencePurgesCache(t *testing.T) {
	for _, down := range []bool{true, false} {
		s := newFaultFreeSim(t, 3)
		s.mustPurge(1) // so that node 2 knows its peers
		s.fetch(s.nodes[2])
		s.run(s.now + 2*time.Second)
		if down {
			s.crashNodes(2)
		} else {
			s.partition(2)
		}
		s.run(s.now + 4*time.Second)
		missed := s.mustPurge(0)
		s.run(s.now + time.Second)
		s.wipe(0)
		s.advanceDays(34)
		s.check("the others have forgotten it", s.nodes[1].machine.logs[missed.source.Log] == nil && s.nodes[0].machine.logs[missed.source.Log] == nil)
		fences := s.nodes[1].log.stats.Fences.Load()
		if down {
			s.startNodes(2)
		} else {
			s.partition()
		}
		s.run(s.now + 5*time.Second)
		n := s.nodes[2]
		s.check("all is forgotten once, and it serves", n.log.stats.Adopted.Load() == 1 && !s.allFenced(2))
		for _, o := range n.disk.objects {
			s.check("nothing stored is used", !n.cache.isUnpurged(o))
		}
		s.check("the others are not fenced for it", s.nodes[1].log.stats.Fences.Load() == fences && s.nodes[1].log.stats.Adopted.Load() == 0)
	}
}

// A node does not count as isolated if it stayed connected, however old its streams are, or if it had
// no other members.
func TestConnectedNodeKeepsCache(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.mustPurge(0)
	s.advanceDays(40)
	s.crashNodes(1)
	s.startNodes(1)
	s.run(s.now + 4*time.Second)
	s.check("nothing is forgotten", s.nodes[1].log.stats.Adopted.Load() == 0 && !s.allFenced(1))

	s.crashNodes(1)
	s.run(s.now + 4*time.Second)
	s.declareGone(s.nodes[1].name)
	s.advanceDays(20)
	s.declareGone("")
	s.wipe(1)
	s.check("its only peer was declared gone", s.nodes[0].log.stats.Adopted.Load() == 0 && !s.allFenced(0) && s.nodes[0].machine.peers[s.nodes[1].name].positionsCompared)
}

// A node that was suspended for weeks purges its whole cache, although its streams still look alive.
func TestLongSuspendPurgesCache(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.run(s.now + 2*time.Second)
	s.nodes[1].clockSkew = 20 * day
	s.run(s.now + 200*time.Millisecond)
	s.check("all is forgotten", s.nodes[1].log.stats.Adopted.Load() == 1)
	s.run(s.now + 2*time.Second)
	s.check("it serves", !s.allFenced(1))
}

// At the limit on logs, the oldest retired log is evicted.
func TestOldestLogIsEvictedAtLimit(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	const limit = activeLogsMax + 20
	s.limitLogs(limit)
	first := s.mustPurge(0)
	s.run(s.now + time.Second)
	for range limit {
		s.wipe(0)
		s.mustPurge(0)
		s.run(s.now + 500*time.Millisecond)
		s.wallClockOffset += time.Minute
	}
	m := s.nodes[1].machine
	s.check("the first has made room", len(m.logs) <= limit && m.logs[first.source.Log] == nil)
	s.check("the last is known", s.hasEntry(1, s.purges[len(s.purges)-1]) && m.stats.LogsRefused.Load() > 0)
	s.check("no log is being forgotten for ever", len(m.logsAwaitingHeadWrite) == 0)
}

// The full purge is durable before the adopted position is. Whenever the node crashes, it never
// restarts with the position but without the purge.
func TestFullPurgePrecedesSkippingEntries(t *testing.T) {
	other := Incarnation{7}
	for at := 1; ; at++ {
		fsys := newMemFS(uint64(at))
		n := startNode(t, smallTuning(fsys), &fakeStore{})
		fsys.mu.Lock()
		fsys.crashAtOp = fsys.mutatingCalls + at
		fsys.mu.Unlock()
		err := n.purgeAllAndSkipMissed(context.Background(), headUpdate{skipTo: map[Incarnation]uint64{other: 9}}, "a test")
		died := fsys.crashed
		n.stop()
		next := fsys.restart(true)
		l, failed := open(Config{Dir: testDir}, nil, smallTuning(next))
		if failed != nil {
			t.Fatal(failed)
		}
		known := l.durableNumber(other) >= 9
		if err == nil && !known {
			t.Errorf("dead after %d: adopted, and not known", at)
		}
		if known && len(l.index) == 0 {
			t.Errorf("dead after %d: known, and nothing forgotten", at)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if !died {
			if at < 4 {
				t.Errorf("it is done after %d calls", at)
			}
			return
		}
	}
}

// If the disk fails, no position is adopted.
func TestFullPurgeWithoutDisk(t *testing.T) {
	fsys := newMemFS(1)
	n := startNode(t, smallTuning(fsys), &fakeStore{})
	fsys.mu.Lock()
	fsys.fault = func(op, _ string) error {
		if op == "sync" {
			return syscall.EIO
		}
		return nil
	}
	fsys.mu.Unlock()
	err := n.purgeAllAndSkipMissed(context.Background(), headUpdate{skipTo: map[Incarnation]uint64{{7}: 9}}, "a test")
	if !errors.Is(err, ErrNotDurable) || n.durableNumber(Incarnation{7}) != 0 {
		t.Errorf("%v, and %d are known", err, n.durableNumber(Incarnation{7}))
	}
}

// A segment with entries after a gap is kept until the gap closes, because the head does not record
// those entries.
func TestGapKeepsSegment(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	n := s.nodes[1]
	other := Incarnation{7}
	take := func(number uint64) {
		e := Entry{ID: ID{byte(number)}, Source: EntryID{other, number}, Time: simEpoch, Actor: "a test", Purges: []purged.Purge{{Kind: purged.URL, Scheme: "http", Host: "a.test", Name: "/1"}}}
		if err := n.log.receive(context.Background(), e, appendEntry(nil, &e)); err != nil {
			t.Fatal(err)
		}
		n.log.commit()
	}
	const most = 40
	for number := uint64(2); number <= most; number++ {
		take(number)
	}
	n.cache.sweep()
	n.log.recordSweepProgress()
	s.check("the first are there", n.log.index[0].source == EntryID{other, 2})
	take(1)
	n.cache.sweep()
	n.log.recordSweepProgress()
	s.check("they have left", n.log.index[0].source.Number > 2)
	s.crashNodes(1)
	s.startNodes(1)
	s.check("they are known after a start", n.log.durableNumber(other) == most)
}
