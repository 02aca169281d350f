package store

import (
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
)

// smallFS simulates a file system of total bytes. It holds the files in dir, and usedByOthers more
// bytes.
type smallFS struct {
	osFS
	dir          string
	total        int64
	usedByOthers atomic.Int64
}

func (f *smallFS) space(string) (total, free int64, err error) {
	names, err := f.list(f.dir)
	if err != nil {
		return 0, 0, err
	}
	free = f.total - f.usedByOthers.Load()
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(f.dir, name)); err == nil {
			free -= max(info.Size(), info.Sys().(*syscall.Stat_t).Blocks*512)
		}
	}
	return f.total, max(free, 0), nil
}

func (f *smallFS) create(path string) (file, error) {
	if _, free, err := f.space(""); err != nil || free < 1<<20 {
		return nil, errors.Join(err, syscall.ENOSPC)
	}
	return f.osFS.create(path)
}

// If the file system is smaller than the budget, the oldest objects are evicted to fit. The cache
// shrinks when other files grow, and grows again when they are deleted.
func TestDiskOnSmallFileSystem(t *testing.T) {
	if testing.Short() {
		t.Skip("fills a disk")
	}
	const total, size = 64 << 20, 100_000
	fs := &smallFS{dir: t.TempDir(), total: total}
	r := startDisk(t, configsOf(1<<30, fs.dir), smallTuning(fs))
	defer r.stop(t)
	used := func() int64 {
		_, free, err := fs.space("")
		if err != nil {
			t.Fatal(err)
		}
		return total - free
	}
	n := 0
	fill := func(bytes int) {
		for range bytes / size {
			n++
			waitUntil(t, "it is taken", func() bool { return r.put(keyOf(r.Disk, n), uint64(n)<<32, size) == nil })
		}
		waitUntil(t, "all is written", r.allWritten)
		wantTag(t, r.Disk, keyOf(r.Disk, n), uint64(n)<<32)
	}
	fill(2 * total)
	waitUntil(t, "room is left", func() bool { return used() <= total-total/reservedDivisor*3/4 })
	if s := r.Stats().Directories[0]; s.BytesMax >= total || s.BytesMax < total/2 {
		t.Errorf("a budget of %d bytes on a file system of %d", s.BytesMax, total)
	}
	fs.usedByOthers.Store(total / 2)
	waitUntil(t, "room is made for others", func() bool { return used() <= total-total/reservedDivisor/2 })
	fill(total)
	fs.usedByOthers.Store(0)
	waitUntil(t, "the room that they left is taken", func() bool { return r.Stats().Directories[0].BytesMax > total/2 })
}

// A directory that is deleted or emptied while in use is recreated. New objects in it survive a
// restart.
func TestDiskRecreatesDeletedDirectory(t *testing.T) {
	for name, remove := range map[string]func(dir string) error{
		"removed":                 os.RemoveAll,
		"removed with its parent": func(dir string) error { return os.RemoveAll(filepath.Dir(dir)) },
		"emptied": func(dir string) error {
			names, err := osFS{}.list(dir)
			for _, name := range names {
				err = errors.Join(err, os.Remove(filepath.Join(dir, name)))
			}
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "data", "cache")
			r := startDisk(t, configsOf(64<<20, dir), smallTuning(osFS{}))
			fillDisk(t, r.Disk, 0, 50, 2000)
			waitUntil(t, "all is written", r.allWritten)
			if err := remove(dir); err != nil {
				t.Fatal(err)
			}
			n := 100
			waitUntil(t, "there is a directory", func() bool {
				_ = r.put(keyOf(r.Disk, n), uint64(n+1)<<32, 50_000)
				n++
				_, err := os.Stat(filepath.Join(dir, formatName))
				return err == nil && r.allWritable()
			})
			fillDisk(t, r.Disk, 0, 50, 3000)
			waitUntil(t, "all is written", r.allWritten)
			r.stop(t)
			r = startDisk(t, configsOf(64<<20, dir), smallTuning(osFS{}))
			defer r.stop(t)
			for i := range 50 {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
		})
	}
}

// A directory that is read-only or lacks permissions is marked as broken, and does not prevent startup.
func TestDiskStartsWithUnwritableDirectory(t *testing.T) {
	for _, err := range []error{syscall.EROFS, syscall.EACCES, syscall.EPERM} {
		for _, op := range []string{"mkdir", "lock", "write"} {
			fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
			dir := t.TempDir()
			fs.inject(failOps(err, dir, op))
			r := startDisk(t, configsOf(64<<20, dir), smallTuning(fs))
			if s := r.Stats().Directories[0]; s.State != "broken" || s.Error == "" {
				t.Errorf("%s: %v: %s, %q", op, err, s.State, s.Error)
			}
			r.stop(t)
		}
	}
}

// Close succeeds even if the disk is too full to log the last removal.
func TestDiskClosesWhenFull(t *testing.T) {
	dir := t.TempDir()
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startDisk(t, configsOf(64<<20, dir), smallTuning(fs))
	fillDisk(t, r.Disk, 0, 50, 2000)
	waitUntil(t, "all is written", r.allWritten)
	fs.inject(failOps(syscall.ENOSPC, ".seg", "write", "create"))
	if err := r.Remove(keyOf(r.Disk, 1)); err != nil {
		t.Fatal(err)
	}
	r.stop(t) // fails the test if Close fails
}
