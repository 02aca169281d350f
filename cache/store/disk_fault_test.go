package store

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"edgecdn/internal/testseed"
)

// A segment is abandoned after repeated write errors. The directory is used again as soon as it accepts
// writes, even without a backlog.
func TestDiskAbandonsUnwritableSegment(t *testing.T) {
	dir := t.TempDir()
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startClaimedDisk(t, configsOf(64<<20, dir), smallTuning(fs), 1, 0)
	defer func() { r.stop(t) }()
	mustPut(t, r.Disk, keyOf(r.Disk, 1), 1<<32, 1000)
	mustPut(t, r.Disk, keyOf(r.Disk, 2), 2<<32, 1000)
	waitUntil(t, "all is written", r.allWritten)
	// Delay the write errors until a reader holds the object.
	read := make(chan struct{})
	begin := sync.OnceFunc(func() { close(read) })
	defer begin()
	fail := failOps(syscall.EIO, ".seg", "write", "create")
	fs.inject(func(op, path string) error {
		err := fail(op, path)
		if err != nil {
			<-read
		}
		return err
	})
	mustPut(t, r.Disk, keyOf(r.Disk, 1), 1<<32|1, 1000)
	held, err := r.Open(keyOf(r.Disk, 1))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Remove(keyOf(r.Disk, 2)); err != nil {
		t.Fatal(err)
	}
	begin()
	waitUntil(t, "the segment is given up", func() bool { return r.Stats().Directories[0].SegmentsLost > 0 })
	wantNone(t, r.Disk, keyOf(r.Disk, 1))
	if tag, err := readStored(held); err != nil || tag != 1<<32|1 {
		t.Errorf("what a reader holds of it: object %d, %v", tag, err)
	}
	held.Close()
	fs.inject(nil)
	waitUntil(t, "the directory is in use", func() bool { return r.allWritable() && r.allWritten() })
	mustPut(t, r.Disk, keyOf(r.Disk, 3), 3<<32, 1000)
	waitUntil(t, "all is written", r.allWritten)
	fs.kill()
	r.stopWithoutClose()

	// Neither the replaced object nor the removed one may reappear after a restart.
	r = startClaimedDisk(t, configsOf(64<<20, dir), smallTuning(osFS{}), 2, 0)
	wantNone(t, r.Disk, keyOf(r.Disk, 1))
	wantNone(t, r.Disk, keyOf(r.Disk, 2))
	wantTag(t, r.Disk, keyOf(r.Disk, 3), 3<<32)
}

// An object is replaced while its directory is out of use, and the process dies before it logs the
// removal. The newer object must be served.
func TestDiskStaleDirectory(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startDisk(t, configsOf(64<<20, dirs...), smallTuning(fs))
	const n = 20
	fillDisk(t, r.Disk, 0, n, 1000)
	waitUntil(t, "all is written", r.allWritten)
	rng := testseed.Rand(t)
	for _, bad := range dirs { // fail each in turn, so that both lookup orders are tested
		fs.inject(failOps(syscall.EROFS, bad, "write", "create"))
		mustPut(t, r.Disk, keyOf(r.Disk, 1000), 1001<<32, 1000)
		waitUntil(t, "the directory is out of use", func() bool {
			_ = r.put(keyOf(r.Disk, rng.IntN(1000)+2000), 1<<32, 1000)
			serving := 0
			for _, s := range r.Stats().Directories {
				if s.State == "serving" {
					serving++
				}
			}
			return serving == 1
		})
		for i := range n {
			mustPut(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32|1, 1000)
		}
		good := 0
		if bad == dirs[0] {
			good = 1
		}
		waitUntil(t, "all is written that can be", func() bool {
			signal(r.volumes[good].flushNow)
			s := r.Stats().Directories[good]
			return s.BacklogBytes == 0
		})
		fs.kill()
		r.stopWithoutClose()
		fs = newFaultFS(rand.New(rand.NewPCG(1, 1)))
		r = startDisk(t, configsOf(64<<20, dirs...), smallTuning(fs))
		for i := range n {
			wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32|1)
		}
		// Store the original versions again for the next round.
		for i := range n {
			mustPut(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32, 1000)
		}
		waitUntil(t, "all is written", r.allWritten)
	}
	r.stop(t)
}

// If one of two directories fails, new objects go to the other until it recovers.
func TestDiskFailingDirectory(t *testing.T) {
	for name, fault := range map[string]error{"full": syscall.ENOSPC, "failing": syscall.EIO, "read-only": syscall.EROFS} {
		t.Run(name, func(t *testing.T) {
			bad := t.TempDir()
			fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
			r := startDisk(t, configsOf(64<<20, bad, t.TempDir()), smallTuning(fs))
			defer r.stop(t)
			fillDisk(t, r.Disk, 0, 100, 2000)
			waitUntil(t, "all is written", r.allWritten)
			fs.inject(failOps(fault, bad, "write", "create"))
			rng := testseed.Rand(t)
			waitUntil(t, "the directory is out of use", func() bool {
				_ = r.put(keyOf(r.Disk, 1), 2<<32, 2000)
				_ = r.put(keyOf(r.Disk, rng.IntN(1000)+2000), 2<<32, 2000)
				return r.Stats().Directories[0].State != "serving"
			})
			for i := 200; i < 300; i++ {
				if err := r.put(keyOf(r.Disk, i), uint64(i+1)<<32, 2000); err != nil {
					t.Fatal(err)
				}
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
			if s := r.Stats().Directories[0]; s.Error == "" || s.WriteErrors == 0 {
				t.Errorf("state %s, error %q, %d write errors", s.State, s.Error, s.WriteErrors)
			}
			for i := 2; i < 100; i++ {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
			fs.inject(nil)
			waitUntil(t, "the directory is in use", r.allWritable)
			// An object that was replaced while its directory was out of use does not reappear when the
			// newer one is evicted.
			if r.volumes[1].index.remove(fingerprintOf(keyOf(r.Disk, 1).Hash)) != 0 {
				wantNone(t, r.Disk, keyOf(r.Disk, 1))
			}
			before := r.Stats().Directories[0].Stored
			fillDisk(t, r.Disk, 300, 400, 2000)
			if n := r.Stats().Directories[0].Stored - before; n < 20 {
				t.Errorf("%d of 100 objects went to the directory that recovered", n)
			}
			for i := 200; i < 400; i++ {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
		})
	}
}

func TestDiskPausesFailingReads(t *testing.T) {
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startDisk(t, configsOf(64<<20, t.TempDir()), smallTuning(fs))
	defer r.stop(t)
	fillDisk(t, r.Disk, 0, 20, 2000)
	waitUntil(t, "all is written", r.allWritten)
	var reads atomic.Int64
	fs.inject(func(op, path string) error {
		if op == "read" {
			reads.Add(1)
			return syscall.EIO
		}
		return nil
	})
	for i := range 1000 {
		if _, err := r.Open(keyOf(r.Disk, i%20)); !errors.Is(err, ErrNotFound) || !errors.Is(err, ErrBroken) {
			t.Fatalf("open on a device that cannot be read: %v", err)
		}
	}
	if n := reads.Load(); n > 3*readErrorsBeforePause {
		t.Errorf("%d reads from a device that cannot be read", n)
	}
	fs.inject(nil)
	waitUntil(t, "the directory can be read", func() bool {
		_, err := r.read(keyOf(r.Disk, 1))
		return err == nil
	})
	for i := range 20 {
		wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
	}
}
