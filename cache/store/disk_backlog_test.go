package store

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"edgecdn/internal/unit"
)

// slowWrites returns a file system on which each write and deletion takes some time.
func slowWrites(each time.Duration) *faultFS {
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	fs.inject(func(op, _ string) error {
		if op == "write" || op == "remove" {
			time.Sleep(each)
		}
		return nil
	})
	return fs
}

// Concurrent large fills are all stored with the limits of the smallest machine, although they arrive
// faster than the disk writes.
func TestBurstOfLargeFillsIsStored(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fills, size = 100, BodyMax + 200_000
		tune := defaultTuning
		tune.fs = slowWrites(5 * time.Millisecond)
		r := startDisk(t, configsOf(1<<30, t.TempDir()), tune)
		defer r.stop(t)
		body := testBody(1<<32, size)
		var writers []Writer
		for i := range fills {
			w, err := r.Create(keyOf(r.Disk, i), Meta{Length: []int64{size, -1}[i%2]})
			if err != nil {
				t.Fatal(err)
			}
			defer w.Abort()
			if _, err := w.Write(body[:50_000]); err != nil {
				t.Fatalf("fill %d: %v", i, err)
			}
			writers = append(writers, w)
		}
		var all sync.WaitGroup
		began := time.Now()
		for i, w := range writers {
			all.Go(func() {
				_, _ = w.Write(body[50_000:]) // Commit returns any write error
				if s, err := w.Commit(testMeta(1<<32, size)); err != nil {
					t.Errorf("fill %d: %v", i, err)
				} else {
					s.Close()
				}
			})
		}
		if all.Wait(); time.Since(began) == 0 {
			t.Error("no fill waited, so the test shows nothing")
		}
		for i := range fills {
			wantTag(t, r.Disk, keyOf(r.Disk, i), 1<<32)
		}
		if s := r.Stats(); s.BufferedBytes != 0 || s.Directories[0].BacklogFull != 0 {
			t.Errorf("%d bytes buffered, %d drops", s.BufferedBytes, s.Directories[0].BacklogFull)
		}
	})
}

// In a full directory, a fill waits for the oldest segment to be deleted.
func TestFillWaitsForEviction(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := startDisk(t, configsOf(8<<20, t.TempDir()), smallTuning(slowWrites(5*time.Millisecond)))
		defer r.stop(t)
		for i := range 20 {
			if err := r.put(keyOf(r.Disk, i), 1<<32, 1<<20); err != nil {
				t.Fatalf("object %d: %v", i, err)
			}
		}
		if s := r.Stats().Directories[0]; s.Reclaimed == 0 || s.NoRoom != 0 {
			t.Errorf("%d segments evicted, %d drops", s.Reclaimed, s.NoRoom)
		}
	})
}

// If the writer is stalled, one fill waits until it times out, without blocking its followers. Later
// fills fail without waiting, until the writer has caught up.
func TestFillGivesUpOnStalledWriter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, resume := newFaultFS(rand.New(rand.NewPCG(1, 1))), make(chan struct{})
		tune := smallTuning(fs)
		tune.backlogMax = 300_000
		r := startDisk(t, configsOf(64<<20, t.TempDir()), tune)
		defer r.stop(t)
		fs.inject(func(string, string) error { <-resume; return nil })
		body, began := testBody(1<<32, 1<<20), time.Now()
		w, err := r.Create(keyOf(r.Disk, 0), testMeta(1<<32, len(body)))
		if err != nil {
			t.Fatal(err)
		}
		defer w.Abort()
		wrote := make(chan error)
		go func() { _, err := w.Write(body); wrote <- err }()
		synctest.Wait()
		start := make([]byte, 300_000)
		if _, err := w.ReadAt(start, 0); err != nil || !bytes.Equal(start, body[:len(start)]) {
			t.Errorf("follower of a waiting fill: %v", err)
		}
		for _, err := range []error{<-wrote, r.put(keyOf(r.Disk, 1), 1<<32, len(body))} {
			if !errors.Is(err, ErrFull) || time.Since(began) != fillSpaceTimeout {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		}
		if n := r.Stats().Directories[0].BacklogFull; n != 2 {
			t.Errorf("%d drops, want 2", n)
		}
		close(resume)
		waitUntil(t, "the backlog is written", r.allWritten)
		if err := r.put(keyOf(r.Disk, 2), 1<<32, len(body)); err != nil {
			t.Errorf("after the stall: %v", err)
		}
	})
}

// putFor stores a body for an origin.
func (r *runningStore) putFor(origin uint16, key Key, body []byte) error {
	meta := testMeta(1<<32, len(body))
	meta.Origin = origin
	w, err := r.Create(key, meta)
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(body); err != nil {
		return err
	}
	stored, err := w.Commit(meta)
	if err == nil {
		stored.Close()
	}
	return err
}

// One origin's fills arrive far faster than the disk writes. Another origin's files are all stored, and wait no
// longer than a disk of half the speed would make them.
func TestOneOriginLeavesTheBacklogForOthers(t *testing.T) {
	const writeTime, floodFills, files = 100 * time.Millisecond, 4, 12 // 10 MiB a second
	for _, tt := range []struct {
		name      string
		diskBytes unit.Bytes
		fileBytes int
		waitMax   time.Duration
	}{
		{"files that fit in the rest of the backlog", 1 << 30, BodyMax + 1, 0},
		{"larger files", 1 << 30, 4 << 20, 8 * writeTime},
		{"a full disk with popular files", 64 << 20, BodyMax + 1, 8 * writeTime},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				tune := defaultTuning
				tune.fs, tune.backlogMax = slowWrites(writeTime), 16<<20
				r := startDisk(t, configsOf(tt.diskBytes, t.TempDir()), tune)
				defer r.stop(t)
				floodBody, body := testBody(1<<32, 8<<20), testBody(1<<32, tt.fileBytes)
				var flood sync.WaitGroup
				defer flood.Wait()
				var keys atomic.Int64
				ctx, stop := context.WithCancel(t.Context())
				defer stop()
				for range floodFills {
					flood.Go(func() {
						for ; ctx.Err() == nil; time.Sleep(3 * writeTime) {
							_ = r.putFor(1, keyOf(r.Disk, files+int(keys.Add(1))), floodBody) // most are dropped
						}
					})
				}
				for i := range files {
					time.Sleep(time.Second)
					began := time.Now()
					err := r.putFor(2, keyOf(r.Disk, i), body)
					if waited := time.Since(began); err != nil || waited > tt.waitMax {
						t.Errorf("file %d: got %v after %v, want it stored within %v", i, err, waited, tt.waitMax)
					}
					for range 2 { // reclaim has to reinsert the file
						wantTag(t, r.Disk, keyOf(r.Disk, i), 1<<32)
					}
				}
				s := r.Stats().Directories[0]
				if s.BacklogFull == 0 {
					t.Error("no fill of the flood was dropped, so the test shows nothing")
				}
				if isFull := tt.diskBytes < 1<<30; isFull && s.Reinserted == 0 {
					t.Error("reclaim reinserted nothing, so the test shows nothing")
				}
			})
		})
	}
}

func TestWriteLimitsScaleWithMemory(t *testing.T) {
	for _, tt := range []struct {
		memory, tier     int64
		directories      int
		buffers, backlog int64
	}{
		{512 << 20, 256 << 20, 1, 32 << 20, 32 << 20}, {8 << 30, 1 << 30, 1, 256 << 20, 128 << 20}, {8 << 30, 1 << 30, 2, 256 << 20, 64 << 20},
		{1 << 40, 64 << 30, 4, 1 << 30, 256 << 20}, {1 << 40, 64 << 20, 1, 64 << 20, 32 << 20},
	} {
		if got := defaultTuning.forMemory(tt.memory, tt.tier, tt.directories); got.buffersMax != tt.buffers || got.backlogMax != tt.backlog {
			t.Errorf("%+v: buffers %d, backlog %d", tt, got.buffersMax, got.backlogMax)
		}
	}
}
