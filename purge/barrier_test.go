package purge

import (
	"context"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestBarrier(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, disk := &fakeCluster{nodes: map[string]*fakeMesh{}}, newMemFS(1)
		requester, owner := startReplicator(t, h, "asker", disk), startReplicator(t, h, "owner", newMemFS(2))
		defer requester.stop()
		defer owner.stop()
		time.Sleep(2 * time.Second)
		await := func(from string, barrier []byte, waiting func()) bool {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			return owner.replicator.Await(ctx, from, barrier, waiting)
		}
		if !await("asker", nil, nil) || await("stranger", nil, nil) || await("asker", []byte("damaged"), func() {}) {
			t.Error("only a known peer with a readable barrier is answered")
		}

		setCompared := func(compared bool) {
			owner.replicator.mu.Lock()
			owner.replicator.machine.peers["asker"].positionsCompared = compared
			owner.replicator.mu.Unlock()
			owner.replicator.notifyChanged()
		}
		setCompared(false)
		waited := false
		if !await("asker", nil, func() { waited = true; setCompared(true) }) || !waited {
			t.Error("the owner does not wait for the position of a peer that has just started")
		}

		written := make(chan struct{})
		go requester.runJob(t.Context(), func() error { <-written; return nil }) // blocks the log's writer
		synctest.Wait()
		go requester.purgeURL(urlOf(1))
		synctest.Wait()
		barrier, ok := requester.replicator.Barrier()
		if !ok || await("asker", barrier, func() {}) {
			t.Error("the owner answers without a purge that the asker has applied but not written")
		}
		if !await("asker", barrier, func() { close(written) }) {
			t.Error("the owner does not answer when the purge has arrived")
		}

		for _, fault := range []error{syscall.EIO, nil} {
			requester.runJob(t.Context(), func() error { disk.fault = func(string, string) error { return fault }; return nil })
			requester.purgeURL(urlOf(2))
			if barrier, ok = requester.replicator.Barrier(); ok != (fault == nil) || !await("asker", barrier, func() {}) {
				t.Errorf("after a write that ended with %v: barrier %x, %v", fault, barrier, ok)
			}
		}
	})
}
