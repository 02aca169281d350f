package cluster

// These tests run in a synctest bubble.

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// A periodic heartbeat that began before a change of phase must not replace the one that reports it.
func TestTheLastHeartbeatHasTheCurrentPhase(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		_, b, _ := startThreeNodes(t, newMemNetwork(), nil)
		for i := range 5000 {
			phase := []Phase{Serving, Draining}[i%2]
			var periodic sync.WaitGroup
			for range 4 {
				periodic.Go(b.sendHeartbeat)
			}
			runtime.Gosched()
			b.SetPhase(phase)
			periodic.Wait()
			if h, err := decodeHeartbeat(b.buildHeartbeat()); err != nil || h.phase != phase {
				t.Fatalf("change %d: the heartbeat says %v, want %v (%v)", i, h.phase, phase, err)
			}
		}
	})
}

func TestLateGossipDoesNotUndoAPhase(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		a, b, _ := startThreeNodes(t, newMemNetwork(), nil)
		gossip := func(p Phase) Phase {
			gossiped := b.Self()
			gossiped.Phase = p
			at := a.member("b").Address
			a.markAlive(&memberlist.Node{Name: "b", Addr: at.Addr().AsSlice(), Port: at.Port(), Meta: metaOf(&gossiped).encode()})
			return a.member("b").Phase
		}
		for _, step := range []struct{ now, late Phase }{{Serving, Joining}, {Fenced, Serving}, {Draining, Serving}} {
			b.SetPhase(step.now)
			waitFor(t, time.Second, "the heartbeat arrives", func() bool { return a.member("b").Phase == step.now })
			if got := gossip(step.late); got != step.now {
				t.Errorf("%v after late gossip, want %v", got, step.now)
			}
		}
		if got := gossip(leaving); got != leaving {
			t.Errorf("%v after it announced that it leaves", got)
		}
		b.kill()
		waitFor(t, 5*time.Second, "the heartbeats end", func() bool { return !a.member("b").StreamUp })
		if got := gossip(Serving); got != Serving {
			t.Errorf("%v without heartbeats, although gossip says serving", got)
		}
	})
}

// Gossip about a restart can arrive before the new process's first heartbeat. The node must not become
// suspect then, because calls to a suspect node are aborted.
func TestRestartedNodeHasTimeForItsFirstHeartbeat(t *testing.T) {
	runInSynctest(t, func(t *testing.T) {
		a, b, _ := startThreeNodes(t, newMemNetwork(), nil)
		time.Sleep(2 * firstStreamGrace)
		next, at := b.Self(), a.member("b").Address
		next.BootCount++
		next.processID++
		b.kill()
		a.markAlive(&memberlist.Node{Name: "b", Addr: at.Addr().AsSlice(), Port: at.Port(), Meta: metaOf(&next).encode()})
		m := a.member("b")
		m.Status, m.StreamUp = Alive, false
		if got := m.effectiveStatus(time.Now().Add(time.Second)); got != Alive {
			t.Errorf("%v a second after the restart", got)
		}
		if got := m.effectiveStatus(time.Now().Add(firstStreamGrace)); got != Suspect {
			t.Errorf("%v without any heartbeat", got)
		}
	})
}

// A node's last heartbeat says that it is leaving. Gossip then says that it serves, and removes it.
func TestLastHeartbeatCountsOnlyForItsProcess(t *testing.T) {
	for name, c := range map[string]struct {
		change func(a *testNode, gossiped *Member)
		want   Status
	}{
		"the gossip is late":   {func(*testNode, *Member) {}, Left},
		"it has restarted":     {func(_ *testNode, m *Member) { m.BootCount++ }, Dead},
		"it has an empty disk": {func(_ *testNode, m *Member) { m.processID++ }, Dead},
		// The process ID looks unchanged if a peer has reported the new one first.
		"it has left and returned": {func(a *testNode, _ *Member) { a.markDeadOrLeft("b") }, Dead},
	} {
		runInSynctest(t, func(t *testing.T) {
			a, b, _ := startThreeNodes(t, newMemNetwork(), nil)
			gossiped, at := b.Self(), b.Address()
			gossiped.Phase = Serving
			b.SetPhase(leaving)
			time.Sleep(2 * time.Second)
			b.kill()
			time.Sleep(time.Millisecond)
			c.change(a, &gossiped)
			meta := metaOf(&gossiped).encode()
			a.markAlive(&memberlist.Node{Name: "b", Addr: at.Addr().AsSlice(), Port: at.Port(), Meta: meta})
			a.markDeadOrLeft("b")
			if got := a.member("b").Status; got != c.want {
				t.Errorf("%s: the node is %v, want %v", name, got, c.want)
			}
		})
	}
}
