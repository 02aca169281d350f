package store

import (
	"bytes"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// syncBuffer is a buffer for log output that is safe for concurrent use.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// If a device fails at startup, its directory is reported and retried. It is emptied and used as soon
// as it works. The other directories serve meanwhile.
func TestDiskStartsWithFailedDirectory(t *testing.T) {
	for _, op := range []string{"mkdir", "lock", "read", "list", "write"} {
		t.Run(op, func(t *testing.T) {
			good, bad := t.TempDir(), t.TempDir()
			fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
			if op != "write" { // a write fails at startup only if the format file must be created
				r := startDisk(t, configsOf(64<<20, good, bad), smallTuning(fs))
				fillDisk(t, r.Disk, 100, 120, 100)
				r.stop(t)
			}
			fs.inject(failOps(syscall.EIO, bad, op))
			r := startDisk(t, configsOf(64<<20, bad, good), smallTuning(fs))
			mustPut(t, r.Disk, keyOf(r.Disk, 1), 1<<32, 100)
			wantTag(t, r.Disk, keyOf(r.Disk, 1), 1<<32)
			if s := r.Stats().Directories; len(s) != 2 || s[0].Path != bad || s[0].State != "broken" || s[0].Error == "" || s[0].OpenErrors == 0 {
				t.Errorf("directories %+v", s)
			}
			// Remove the objects while the directory is unavailable.
			for i := 100; i < 120; i++ {
				if err := r.Remove(keyOf(r.Disk, i)); err != nil {
					t.Fatal(err)
				}
			}
			tries := r.Stats().Directories[0].OpenErrors
			waitUntil(t, "it is tried again", func() bool { return r.Stats().Directories[0].OpenErrors > tries })
			fs.inject(nil)
			waitUntil(t, "it is in use", func() bool { return r.Stats().Directories[0].State == "serving" })
			for i := 100; i < 120; i++ {
				wantNone(t, r.Disk, keyOf(r.Disk, i))
			}
			fillDisk(t, r.Disk, 200, 300, 100)
			if s := r.Stats().Directories[0]; s.Stored < 20 || s.Error != "" {
				t.Errorf("%d of 100 objects went to the directory that came back, error %q", s.Stored, s.Error)
			}
			r.stop(t)
			r = startDisk(t, configsOf(64<<20, good, bad), smallTuning(fs))
			defer r.stop(t)
			wantTag(t, r.Disk, keyOf(r.Disk, 1), 1<<32)
			for i := 200; i < 300; i++ {
				wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
			}
			for i := 100; i < 120; i++ {
				wantNone(t, r.Disk, keyOf(r.Disk, i))
			}
		})
	}
}

// Without a working directory, the tier stores nothing. A directory that recovers has a different seed,
// and is reformatted with the current one.
func TestDiskStartsWithAllDirectoriesFailed(t *testing.T) {
	dir := t.TempDir()
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startDisk(t, configsOf(64<<20, dir), smallTuning(fs))
	fillDisk(t, r.Disk, 0, 10, 100)
	r.stop(t)
	var logs syncBuffer
	fs.inject(failOps(syscall.EIO, dir, "read"))
	d, err := openDiskWith(configsOf(64<<20, dir), nil, slog.New(slog.NewTextHandler(&logs, nil)), smallTuning(fs))
	if err != nil {
		t.Fatal(err)
	}
	r = runDisk(d)
	if err := r.put(keyOf(r.Disk, 1), 1<<32, 100); err != ErrBroken {
		t.Errorf("put without any directory: %v", err)
	}
	wantNone(t, r.Disk, keyOf(r.Disk, 1))
	if r.Admits(keyOf(r.Disk, 1), testMeta(1, 100)) {
		t.Error("something is admitted though there is no directory")
	}
	fs.inject(nil)
	waitUntilServing(t, r)
	fillDisk(t, r.Disk, 0, 10, 100)
	for i := range 10 {
		wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
	}
	r.stop(t)
	r = startDisk(t, configsOf(64<<20, dir), smallTuning(fs))
	defer r.stop(t)
	for i := range 10 {
		wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
	}
	if text := logs.String(); strings.Count(text, "level=ERROR") != 1 || !strings.Contains(text, "is writable again") {
		t.Errorf("the log says:\n%s", text)
	}
}

func waitUntilServing(t *testing.T, r *runningStore) {
	t.Helper()
	waitUntil(t, "the directory is in use", func() bool { return r.Stats().Directories[0].State == "serving" })
}

// A directory that would be rejected at startup is also rejected when it becomes available later, and
// its files are left alone.
func TestDiskRejectsForeignDirectoryOnRetry(t *testing.T) {
	newer := encodeSegmentHeader(5)
	newer[8] = segmentVersion + 1
	updateHeaderChecksum(newer)
	for name, c := range map[string]struct{ file, text, want string }{
		"newer format":  {formatName, "edge store\nversion 2\nsomething new\n", "format version 2"},
		"newer segment": {segmentName(5), string(newer), "written by a newer release"},
		"other files":   {"notes.txt", "mine", "notes.txt"},
		"another store": {formatName, string(formatFile{seed: 1, id: 2}.encode()), "belongs to another store"},
	} {
		t.Run(name, func(t *testing.T) {
			good, bad := t.TempDir(), t.TempDir()
			fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
			startDisk(t, configsOf(64<<20, good), smallTuning(fs)).stop(t)
			fs.inject(failOps(syscall.EIO, bad, "lock"))
			r := startDisk(t, configsOf(64<<20, good, bad), smallTuning(fs))
			defer r.stop(t)
			if name == "newer segment" {
				if err := os.WriteFile(filepath.Join(bad, formatName), r.volumes[0].format.encode(), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			path := filepath.Join(bad, c.file)
			if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			fs.inject(nil)
			waitUntil(t, "it is refused", func() bool {
				s := r.Stats().Directories[1]
				return s.State == "broken" && strings.Contains(s.Error, c.want)
			})
			if got, err := os.ReadFile(path); err != nil || string(got) != c.text {
				t.Errorf("the file that is not ours now holds %q, %v", got, err)
			}
		})
	}
}

// If another directory takes the path of a failing one, nothing is written to it.
func TestDiskDoesNotWriteToReplacedDirectory(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cache")
	fs := newFaultFS(rand.New(rand.NewPCG(1, 1)))
	r := startDisk(t, configsOf(64<<20, dir), smallTuning(fs))
	fillDisk(t, r.Disk, 0, 10, 1000)
	waitUntil(t, "all is written", r.allWritten)
	fs.inject(failOps(syscall.EIO, ".seg", "write", "create"))
	mustPut(t, r.Disk, keyOf(r.Disk, 20), 21<<32, 1000)
	waitUntil(t, "it fails", func() bool { return r.Stats().Directories[0].SegmentsLost > 0 })
	if err := os.Mkdir(dir+".other", 0o750); err != nil {
		t.Fatal(err)
	}
	exchange := func() { // atomic, because a missing directory would be recreated
		if err := unix.Renameat2(unix.AT_FDCWD, dir, unix.AT_FDCWD, dir+".other", unix.RENAME_EXCHANGE); err != nil {
			t.Fatal(err)
		}
	}
	exchange()
	fs.inject(nil)
	waitUntil(t, "it is told of", func() bool {
		return strings.Contains(r.Stats().Directories[0].Error, "is not the directory that was opened")
	})
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("the other directory holds %v, %v", files, err)
	}
	exchange()
	waitUntilServing(t, r)
	for i := range 10 {
		wantTag(t, r.Disk, keyOf(r.Disk, i), uint64(i+1)<<32)
	}
	mustPut(t, r.Disk, keyOf(r.Disk, 30), 31<<32, 1000)
	wantTag(t, r.Disk, keyOf(r.Disk, 30), 31<<32)
	r.stop(t)
	startDisk(t, configsOf(64<<20, dir), smallTuning(osFS{})).stop(t)
}

// A segment that is unreadable at startup may hold the removal of a purged object, or an object that is
// purged later. Neither may reappear, at this start or the next. The file is not deleted, and the other
// segments are used.
func TestUnreadableSegmentRestoresNothing(t *testing.T) {
	for _, tc := range []struct {
		op    string
		after int64 // calls that succeed first; the header, footer and table are read in that order
		err   error
	}{
		{"open", 0, syscall.EACCES}, {"open", 0, syscall.ENOENT}, {"open", 0, syscall.EISDIR},
		{"read", 0, syscall.EIO}, {"read", 1, syscall.EIO}, {"read", 3, syscall.EIO},
	} {
		t.Run(fmt.Sprint(tc.op, tc.after, tc.err), func(t *testing.T) {
			dir, fs := t.TempDir(), newFaultFS(rand.New(rand.NewPCG(1, 1)))
			boot := uint64(0)
			start := func() *runningStore {
				boot++
				return startClaimedDisk(t, configsOf(64<<20, dir), smallTuning(fs), boot, 0)
			}
			remove := func(r *runningStore, i int) {
				if err := r.Remove(keyOf(r.Disk, i)); err != nil {
					t.Fatal(err)
				}
			}
			r := start()
			for i := range 4 {
				if i == 2 {
					remove(r, 0)
					waitUntil(t, "the removal is written", r.allWritten)
				}
				fillDisk(t, r.Disk, i, i+1, 100)
				r.sealOpen(t)
			}
			r.stop(t)

			var calls atomic.Int64
			unreadable := segmentFiles(t, dir)[2]
			fault := failOps(tc.err, unreadable, tc.op)
			fs.inject(func(op, path string) error {
				if err := fault(op, path); err != nil && calls.Add(1) > tc.after {
					return err
				}
				return nil
			})
			r = start()
			wantNone(t, r.Disk, keyOf(r.Disk, 0))
			wantTag(t, r.Disk, keyOf(r.Disk, 1), 2<<32)
			wantTag(t, r.Disk, keyOf(r.Disk, 3), 4<<32)
			if _, err := os.Stat(unreadable); err != nil || r.Stats().Directories[0].SegmentsLost != 1 {
				t.Errorf("%d segments are reported as lost; the file: %v", r.Stats().Directories[0].SegmentsLost, err)
			}
			remove(r, 2)
			fs.inject(nil)
			waitUntilServing(t, r)
			fillDisk(t, r.Disk, 10, 11, 100)
			r.stop(t)

			r = start()
			defer r.stop(t)
			wantNone(t, r.Disk, keyOf(r.Disk, 0))
			wantNone(t, r.Disk, keyOf(r.Disk, 2))
			wantTag(t, r.Disk, keyOf(r.Disk, 10), 11<<32)
		})
	}
}
