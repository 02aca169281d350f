package store

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
)

// New objects are evicted first. Evicting one before it is copied to disk would cost an origin request.
func TestNewObjectStaysUntilItIsCopied(t *testing.T) {
	b := openTiered(t, t.TempDir()).claim(t, 1, 0)
	defer b.Close()
	const size, objects = 100_000, 600 // several times the memory tier
	for i := range objects {
		if err := b.put(t, fmt.Sprint(i), size, Meta{}); err != nil {
			t.Fatalf("object %d, while nothing is copied: %v", i, err)
		}
	}
	limit := b.memory.budget.Load() / pinnedBudgetDivisor
	if pinned, _ := b.pinnedBytes.usage(); pinned > limit || pinned < limit-2*size {
		t.Errorf("%d bytes are pinned; the limit is %d", pinned, limit)
	}
	for i := range limit/size - 1 {
		if b.memory.index.find(b.Hasher().Key(fmt.Sprint(i))) == nil {
			t.Errorf("object %d was evicted before its copy", i)
		}
	}
	b.dropCopies()
	if pinned, _ := b.pinnedBytes.usage(); pinned != 0 || b.Stats().CopiesPending != 0 {
		t.Errorf("%d bytes are pinned by an empty queue", pinned)
	}
}

func TestOneOriginLeavesTheCopyQueueForOthers(t *testing.T) {
	b := openTiered(t, t.TempDir()).claim(t, 1, 0)
	defer b.Close()
	const size, floodObjects = 20_000, 2 * copyQueueSize // several times the memory tier
	flood := func(name string) {
		for i := range floodObjects {
			if err := b.put(t, fmt.Sprint(name, i), size, Meta{Origin: 1}); err != nil {
				t.Fatal(err)
			}
		}
	}
	flood("before")
	if err := b.put(t, "other", size, Meta{Origin: 2}); err != nil {
		t.Fatal(err)
	}
	flood("after")
	if got := b.Stats().CopiesPending; got != copyQueueSize+1 {
		t.Errorf("got %d queued copies, want the %d of the flood and one more", got, copyQueueSize)
	}
	for len(b.copyQueue) > 0 {
		b.runCopy(<-b.copyQueue)
	}
	stored, err := b.disk.Open(b.Hasher().Key("other"))
	if err != nil {
		t.Fatalf("the other origin's object: got %v, want a copy on disk", err)
	}
	stored.Close()
	if places, _ := b.copyPlaces.usage(); places != 0 {
		t.Errorf("an empty queue has %d places taken", places)
	}
}

// directFS counts the bytes of direct writes. If fail is set, they fail halfway.
type directFS struct {
	osFS
	failWrites bool
	bytes      atomic.Int64
}

type directFile struct {
	file
	fs *directFS
}

func (fs *directFS) create(path string) (file, error) {
	f, err := fs.osFS.create(path)
	return directFile{f, fs}, err
}

func (f directFile) writeDirect(p []byte, off int64) error {
	f.fs.bytes.Add(int64(len(p)))
	if f.fs.failWrites {
		return errors.Join(f.file.writeDirect(p[:len(p)/2], off), errors.ErrUnsupported)
	}
	return f.file.writeDirect(p, off)
}

// Only copies of objects in memory skip the page cache, and only while the disk keeps up.
func TestDirectWrites(t *testing.T) {
	for _, test := range []struct {
		name          string
		size, objects int
		backlog       int64
		fail, direct  bool
	}{
		{"copies", 100_000, 50, 32 << 20, false, true},
		{"no direct I/O", 100_000, 50, 32 << 20, true, true},
		{"less than a batch", 100_000, 5, 32 << 20, false, false},
		{"on disk only", BodyMax + 1, 5, 32 << 20, false, false},
		{"disk is behind", 100_000, 15, 2 << 20, false, false},
	} {
		t.Run(test.name, func(t *testing.T) {
			b, fs := openTiered(t, t.TempDir()).claim(t, 1, 0), &directFS{failWrites: test.fail}
			defer b.Close()
			v := b.disk.volumes[0]
			v.tuning.fs, v.tuning.backlogMax = fs, test.backlog
			key := func(i int) Key { return b.Hasher().Key(fmt.Sprint(i)) }
			for i := range test.objects {
				tag := uint64(i+1) << 32
				w, err := b.Create(key(i), testMeta(tag, test.size))
				if err != nil {
					t.Fatal(err)
				}
				_, writeErr := w.Write(testBody(tag, test.size))
				s, err := w.Commit(testMeta(tag, test.size))
				if err := errors.Join(writeErr, err); err != nil {
					t.Fatal(err)
				}
				s.Close()
				if test.size <= BodyMax {
					c := <-b.copyQueue
					if err := b.copyToDisk(c.object, false); err != nil {
						t.Fatal(err)
					}
					b.endCopy(c)
				}
			}
			if err := v.flush(true); err != nil {
				t.Fatal(err)
			}
			want := int64(0)
			if test.direct {
				want = v.stats.bytesWritten.Load() / batchBytes * batchBytes
			}
			if got := fs.bytes.Load(); got != want {
				t.Errorf("%d bytes were written directly, want %d", got, want)
			}
			for i := range test.objects {
				wantTag(t, b.disk, key(i), uint64(i+1)<<32)
			}
		})
	}
}

// An object that is evicted while it waits for its copy costs another fetch, so operators must see it.
func TestCopiesOfEvictedObjectsAreCounted(t *testing.T) {
	b := openTiered(t, t.TempDir()).claim(t, 1, 0)
	defer b.Close()
	const size, objects = 100_000, 600 // several times the memory tier, and fewer than the queue holds
	for i := range objects {
		if err := b.put(t, fmt.Sprint(i), size, Meta{}); err != nil {
			t.Fatal(err)
		}
	}
	evicted := int64(0)
	for len(b.copyQueue) > 0 {
		c := <-b.copyQueue
		if b.memory.index.find(c.object.key()) == nil {
			evicted++
		}
		if err := b.copyToDisk(c.object, false); err != nil {
			t.Fatal(err)
		}
		b.endCopy(c)
	}
	if dropped := b.Stats().CopiesDropped; evicted == 0 || dropped != evicted {
		t.Errorf("%d copies are counted as dropped, want those of the %d evicted objects", dropped, evicted)
	}
}
