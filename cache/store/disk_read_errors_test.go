package store

import (
	"errors"
	"fmt"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// breakSector empties the page cache, and makes the byte at off of piece i of the object under key unreadable.
func breakSector(t *testing.T, b *tieredFixture, fs *faultFS, key Key, i int, off int64) {
	t.Helper()
	s, err := b.disk.Open(key)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	pc := s.src.(*diskBody).pieces[i]
	fs.pageCacheEmpty.Store(true)
	fs.badSector.Store(&fileOffset{pc.seg.path, pc.off + off})
}

// openWhole is the cache's lookup: it returns nil unless the store has all of the object.
func openWhole(b *tieredFixture, key Key) *Stored {
	s, err := b.Open(key)
	if err != nil {
		return nil
	}
	if _, missing := s.MissingRange(0, s.Meta().Length); missing > 0 {
		s.Close()
		return nil
	}
	return s
}

func TestBadSectorCutsAtMostOneResponse(t *testing.T) {
	read := func(s *Stored) error {
		_, err := readStored(s)
		return err
	}
	send := func(s *Stored) error { // fails at the check that precedes sendfile
		_, err := s.SendNow(writableConn{}, sliceMax, sliceMax)
		if errors.Is(err, errors.ErrUnsupported) {
			return read(s)
		}
		return err
	}
	for _, tt := range []struct {
		name        string
		size, piece int
		off         int64
		respond     func(*Stored) error
		wantCuts    int
	}{
		{"in a small body", 30_000, 0, 20_000, read, 0},
		{"in the first blocks", 2_500_000, 0, bodyStartBytes - 1, read, 0},
		{"later in the only piece", 500_000, 0, 400_000, read, 1},
		{"in a later slice", 2_500_000, 1, 400_000, read, 1},
		{"in the head of a slice", 2_500_000, 1, -1, read, 1},
		{"with sendfile", 2_500_000, 1, 400_000, send, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, fs := openDiskOnFaultFS(t, 2, tt.size)
				key := b.Hasher().Key("0")
				breakSector(t, b, fs, key, tt.piece, tt.off)
				cuts := 0
				for range 12 {
					if s := openWhole(b, key); s != nil {
						if err := tt.respond(s); !errors.Is(err, ErrBroken) {
							t.Errorf("the response ended with %v, want ErrBroken", err)
						}
						s.Close()
						cuts++
					}
				}
				if cuts != tt.wantCuts {
					t.Errorf("%d of 12 responses were cut, want %d", cuts, tt.wantCuts)
				}
				stats := b.Stats().Disk.Directories[0]
				if stats.ReadErrors == 0 || stats.ChecksumErrors != 0 {
					t.Errorf("%d read errors and %d checksum errors, want only read errors", stats.ReadErrors, stats.ChecksumErrors)
				}
				wantTag(t, b.disk, b.Hasher().Key("1"), 2<<32)
				mustPut(t, b.disk, key, 1<<32|1, tt.size)
				wantTag(t, b.disk, key, 1<<32|1)
			})
		})
	}
}

// A promotion reads the whole body before the response begins.
func TestBadSectorFoundByPromotionIsAMiss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 1, 500_000)
		key := b.Hasher().Key("0")
		breakSector(t, b, fs, key, 0, 400_000)
		s, err := b.OpenAndPromote(key)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		if _, missing := s.MissingRange(0, 500_000); missing == 0 {
			t.Error("the body counts as whole, want it missing")
		}
	})
}

// However many lookups fail at once, the objects are hits again after the shortest pause.
func TestBriefReadErrorsKeepTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const objects = 40
		b, fs := openDiskOnFaultFS(t, objects, 1000)
		key := func(i int) Key { return b.Hasher().Key(fmt.Sprint(i)) }
		cacheHeads(t, b, objects)
		fs.pageCacheEmpty.Store(true)
		fs.inject(func(op, _ string) error {
			if op != "read" {
				return nil
			}
			time.Sleep(100 * time.Millisecond)
			return syscall.EIO
		})
		var all sync.WaitGroup
		for i := range objects {
			all.Go(func() {
				if s := openWhole(b, key(i)); s != nil {
					s.Close()
					t.Errorf("object %d is a hit, want a miss", i)
				}
			})
		}
		all.Wait()
		fs.inject(nil)
		time.Sleep(readPauseMin)
		for i := range objects {
			wantTag(t, b.disk, key(i), uint64(i+1)<<32)
		}
	})
}

func TestLackOfFileDescriptorsRemovesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, fs := openDiskOnFaultFS(t, 1, 1000)
		key := b.Hasher().Key("0")
		s, err := b.disk.Open(key)
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		fs.inject(failOps(syscall.EMFILE, segmentSuffix, "open"))
		if err := s.src.(*diskBody).pieces[0].seg.close(); err != nil {
			t.Fatal(err)
		}
		if _, err := readStored(s); !errors.Is(err, syscall.EMFILE) {
			t.Errorf("the read returned %v, want EMFILE", err)
		}
		fs.inject(nil)
		wantTag(t, b.disk, key, 1<<32)
	})
}

// cacheHeads puts the heads of the first n objects into the head cache.
func cacheHeads(t *testing.T, b *tieredFixture, n int) {
	t.Helper()
	for i := range n {
		s, err := b.disk.Open(b.Hasher().Key(fmt.Sprint(i)))
		if err != nil {
			t.Fatal(err)
		}
		b.disk.cacheHead(s)
		s.Close()
	}
	b.disk.headCache.cache.Wait()
}
