package purge

// forget_test.go holds what is forgotten of logs, and when.

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"edgecdn/cache/purged"
)

const day = 24 * time.Hour

// pass lets days go by for all clocks, two in about a second.
func (s *sim) advanceDays(days int) {
	for range days / 2 {
		s.skipped += 2 * day
		s.run(s.now + 1100*time.Millisecond)
	}
}

// wipe has a node begin anew, with nothing.
func (s *sim) wipe(node int) {
	s.crashNodes(node)
	s.nodes[node].fsys = newMemFS(s.rng.Uint64())
	s.startNodes(node)
	s.run(s.now + 4*time.Second)
}

// A log that is nobody's any more is remembered for 30 days and then forgotten by all,
// on their disks too; that of a node that lives, though it is quiet, never is.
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
		s.check("its receipt stays converged", s.state(i, (i+1)%3, quiet) == Applied && s.nodes[i].log.stats.Adopted.Load() == 0)
	}
	fences := s.nodes[2].log.stats.Fences.Load()
	p := s.mustPurge(1)
	s.run(s.now + time.Second)
	s.check("its next purge comes as always", s.state(1, 2, p) == Applied && s.nodes[2].log.stats.Fences.Load() == fences && s.nodes[2].log.stats.Adopted.Load() == 0)
}

// A log that is not known to its end is not forgotten: what is missing may be asked for.
func TestIncompleteLogIsNotEvicted(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.wipe(0)
	s.nodes[1].machine.logs[p.source.Log].highest = p.source.Number + 1
	s.advanceDays(36)
	s.check("it stays", s.hasEntry(1, p))
}

// A node that comes back when all others have forgotten its log is not a reason to
// fence them: what is older than is remembered they have known.
func TestEvictedLogCausesNoFence(t *testing.T) {
	s := newFaultFreeSim(t, 3)
	p := s.mustPurge(0)
	s.run(s.now + time.Second)
	s.crashNodes(0)
	s.run(s.now + 4*time.Second)
	for _, i := range []int{1, 2} { // so that it does not know whose log it is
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
	s.check("its log goes on", s.state(0, 1, next) == Applied && s.state(0, 2, next) == Applied)
	s.check("nobody was fenced for it", fences == s.nodes[1].log.stats.Fences.Load()+s.nodes[2].log.stats.Fences.Load())
	s.check("nothing was forgotten for it", s.nodes[1].log.stats.Adopted.Load()+s.nodes[2].log.stats.Adopted.Load() == 0)
}

// A peer whose clock has jumped is not believed that a log is so old.
func TestSkewedPeerClockIsNotTrusted(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	m, log := s.nodes[1].machine, Incarnation{7}
	sendPosition := func(skew time.Duration) {
		s.step(s.nodes[1], event{kind: evMessage, from: s.nodes[0].name, message: message{kind: kindPosition, position: positionMessage{
			ownLog: log, time: s.wall(s.nodes[1]).Add(skew).UnixMilli(), logs: []logPosition{{log: log, number: 5, lastPurgeAge: uint64((26 * day).Milliseconds())}},
		}}})
	}
	sendPosition(40 * day)
	s.check("what is missing is known to be", m.logs[log] != nil && m.logs[log].highest == 5 && m.logs[log].number == 0)
	delete(m.logs, log)
	sendPosition(time.Hour)
	s.run(s.now + time.Second)
	s.check("else it is taken for known", m.logs[log] != nil && m.logs[log].number == 5)
}

// Who has never compared with another has forgotten no log, and what is adopted of one
// is as young as its last purge, however long the log was quiet before.
func TestRecentPurgeInIdleLog(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	m, log := s.nodes[1].machine, Incarnation{7}
	sendPosition := func(number uint64, age time.Duration) {
		s.step(s.nodes[1], event{kind: evMessage, from: s.nodes[0].name, message: message{kind: kindPosition, position: positionMessage{
			ownLog: log, time: s.wall(s.nodes[1]).UnixMilli(), logs: []logPosition{{log: log, number: number, lastPurgeAge: uint64(age.Milliseconds())}},
		}}})
	}
	contact := m.lastContact
	m.lastContact = 0
	sendPosition(5, 26*day)
	s.check("it is missed", m.logs[log] != nil && m.logs[log].highest == 5 && m.logs[log].number == 0)
	delete(m.logs, log)
	m.lastContact = contact
	sendPosition(5, 26*day)
	s.run(s.now + 100*time.Millisecond)
	s.check("it is taken for known", m.logs[log] != nil && m.logs[log].number == 5)
	sendPosition(6, time.Second)
	s.check("it is told of as young", m.logs[log].highest == 6 && m.wallMillis-m.logs[log].lastPurge < time.Hour.Milliseconds())
}

// Who was down, or cut off, for so long that others may have forgotten what it has
// missed forgets all that it has stored before it serves again, though nobody can
// tell it of a purge that it lacks.
func TestLongAbsencePurgesCache(t *testing.T) {
	for _, down := range []bool{true, false} {
		s := newFaultFreeSim(t, 3)
		s.mustPurge(1) // so that it knows the others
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
		s.check("all is forgotten once, and it serves", n.log.stats.Adopted.Load() == 1 && !s.fenced(2))
		for _, o := range n.disk.objects {
			s.check("nothing stored is used", !n.cache.live(o))
		}
		s.check("the others are not fenced for it", s.nodes[1].log.stats.Fences.Load() == fences && s.nodes[1].log.stats.Adopted.Load() == 0)
	}
}

// Who was with others all the time is not taken for away, however long ago its streams
// began; nor is who has nobody to miss purges of.
func TestConnectedNodeKeepsCache(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.mustPurge(0)
	s.advanceDays(40)
	s.crashNodes(1)
	s.startNodes(1)
	s.run(s.now + 4*time.Second)
	s.check("nothing is forgotten", s.nodes[1].log.stats.Adopted.Load() == 0 && !s.fenced(1))

	s.crashNodes(1)
	s.run(s.now + 4*time.Second)
	s.declareGone(s.nodes[1].name)
	s.advanceDays(20)
	s.declareGone("")
	s.wipe(1)
	s.check("its only peer was declared gone", s.nodes[0].log.stats.Adopted.Load() == 0 && !s.fenced(0) && s.nodes[0].machine.peers[s.nodes[1].name].compared)
}

// A machine that slept for weeks wakes with streams that look alive.
func TestLongSuspendPurgesCache(t *testing.T) {
	s := newFaultFreeSim(t, 2)
	s.run(s.now + 2*time.Second)
	s.nodes[1].skew = 20 * day
	s.run(s.now + 200*time.Millisecond)
	s.check("all is forgotten", s.nodes[1].log.stats.Adopted.Load() == 1)
	s.run(s.now + 2*time.Second)
	s.check("it serves", !s.fenced(1))
}

// Of too many logs the one that has been nobody's for longest makes room.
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
		s.skipped += time.Minute
	}
	m := s.nodes[1].machine
	s.check("the first has made room", len(m.logs) <= limit && m.logs[first.source.Log] == nil)
	s.check("the last is known", s.hasEntry(1, s.purges[len(s.purges)-1]) && m.stats.LogsRefused.Load() > 0)
	s.check("no log is being forgotten for ever", len(m.awaitingHead) == 0)
}

// All is forgotten before what cannot be had is taken for known: wherever the node dies
// between, it knows after its start no more than it has forgotten for.
func TestAdoptPurgesFirst(t *testing.T) {
	other := Incarnation{7}
	for at := 1; ; at++ {
		fsys := newMemFS(uint64(at))
		n := startNode(t, smallTuning(fsys), &fakeStore{})
		fsys.mu.Lock()
		fsys.dieAt = fsys.ops + at
		fsys.mu.Unlock()
		err := n.purgeAndAdopt(context.Background(), headUpdate{skipTo: map[Incarnation]uint64{other: 9}}, "a test")
		died := fsys.dead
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

// Where the disk fails nothing is adopted.
func TestAdoptWithoutDisk(t *testing.T) {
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
	err := n.purgeAndAdopt(context.Background(), headUpdate{skipTo: map[Incarnation]uint64{{7}: 9}}, "a test")
	if !errors.Is(err, ErrNotDurable) || n.durableNumber(Incarnation{7}) != 0 {
		t.Errorf("%v, and %d are known", err, n.durableNumber(Incarnation{7}))
	}
}

// A segment whose entries are behind a gap stays until that has closed: the head knows
// nothing of them.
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
	n.log.followSweep()
	s.check("the first are there", n.log.index[0].source == EntryID{other, 2})
	take(1)
	n.cache.sweep()
	n.log.followSweep()
	s.check("they have left", n.log.index[0].source.Number > 2)
	s.crashNodes(1)
	s.startNodes(1)
	s.check("they are known after a start", n.log.durableNumber(other) == most)
}
