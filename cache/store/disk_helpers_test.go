package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"testing"
	"time"

	"edgecdn/internal/unit"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// smallTuning returns a tuning with small segments and slices, and short delays.
func smallTuning(fs filesystem) tuning {
	return tuning{
		fs: fs, segmentBytes: 512 << 10, backlogMax: 4 << 20, buffersMax: 8 << 20,
		flushEvery: 2 * time.Millisecond, retryEvery: 2 * time.Millisecond, filesMax: 8, bytesPerEntry: 4096,
	}
}

// runningStore is a Disk with Run in a goroutine.
type runningStore struct {
	*Disk
	done   chan error
	cancel context.CancelFunc
}

func configsOf(bytes unit.Bytes, dirs ...string) []DiskConfig {
	var configs []DiskConfig
	for _, dir := range dirs {
		configs = append(configs, DiskConfig{Path: dir, Bytes: bytes})
	}
	return configs
}

func startDisk(t testing.TB, configs []DiskConfig, tune tuning) *runningStore {
	t.Helper()
	d, err := openDiskWith(configs, nil, slog.New(slog.DiscardHandler), tune)
	if err != nil {
		t.Fatal(err)
	}
	return runDisk(d)
}

// startClaimedDisk is startDisk under the tests' purge log, so that the directories keep lists of
// survivors.
func startClaimedDisk(t testing.TB, configs []DiskConfig, tune tuning, boot, swept uint64) *runningStore {
	t.Helper()
	d, err := openDiskWith(configs, nil, slog.New(slog.DiscardHandler), tune)
	if err == nil {
		_, err = (&Tiered{disk: d}).Claim([16]byte{1}, boot, 0, swept)
	}
	if err != nil {
		t.Fatal(err)
	}
	return runDisk(d)
}

func runDisk(d *Disk) *runningStore {
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningStore{d, make(chan error, 1), cancel}
	go func() { r.done <- d.Run(ctx) }()
	return r
}

// stopWithoutClose stops Run without calling Close, as if the process had died.
func (r *runningStore) stopWithoutClose() {
	r.cancel()
	<-r.done
}

func (r *runningStore) stop(t testing.TB) {
	t.Helper()
	if err := r.Close(); err != nil {
		t.Error(err)
	}
	r.cancel()
	<-r.done
}

// waitUntil polls condition until it is true, and fails the test after 30 seconds.
func waitUntil(t testing.TB, what string, condition func() bool) {
	t.Helper()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	timeout := time.After(30 * time.Second)
	for !condition() {
		select {
		case <-tick.C:
		case <-timeout:
			t.Fatalf("waited in vain until %s", what)
		}
	}
}

// allWritten reports whether all appended records and removals have been written to the files.
func (d *Disk) allWritten() bool {
	for _, v := range d.volumes {
		v.mu.Lock()
		busy := v.backlog.bytes() > 0 || len(v.pendingRemovals) > 0
		v.mu.Unlock()
		if busy {
			signal(v.flushNow)
			return false
		}
	}
	return true
}

// allWritable reports whether all directories are writable and have space for new segments.
func (d *Disk) allWritable() bool {
	for _, v := range d.volumes {
		v.mu.Lock()
		ok := v.checkWritable() == nil && v.hasSpace(freeSegmentsTarget)
		v.mu.Unlock()
		if !ok {
			return false
		}
	}
	return true
}

// sealOpen seals the open segment of each directory.
func (d *Disk) sealOpen(t testing.TB) {
	t.Helper()
	waitUntil(t, "a segment is ready", d.allWritable)
	for _, v := range d.volumes {
		v.mu.Lock()
		v.appendRemovals()
		if err := v.rotateSegment(0); err != nil {
			t.Error(err)
		}
		v.mu.Unlock()
	}
}

// testBody returns n bytes that encode the tag and their offset throughout. It writes only to a new slice,
// so it skips the race detector.
//
//go:norace
func testBody(tag uint64, n int) []byte {
	b := make([]byte, n+16)
	for i := 0; i < n; i += 16 {
		binary.LittleEndian.PutUint64(b[i:], tag)
		binary.LittleEndian.PutUint64(b[i+8:], uint64(i)*0x9E3779B97F4A7C15+tag)
	}
	return b[:n]
}

func testMeta(tag uint64, n int) Meta {
	now := time.Now().UnixNano()
	return Meta{
		Header: fmt.Appendf(nil, "header %d", tag), Length: int64(n), Stored: now, FreshUntil: now + int64(time.Minute),
		KeepUntil: now + int64(time.Hour), Order: tag, URL: tag * 3, Host: 7, Groups: []uint64{tag, 5},
	}
}

// put stores testBody(tag, n) under key.
func (d *Disk) put(key Key, tag uint64, n int) error {
	w, err := d.Create(key, testMeta(tag, n))
	if err != nil {
		return err
	}
	defer w.Abort()
	if _, err := w.Write(testBody(tag, n)); err != nil {
		return err
	}
	s, err := w.Commit(testMeta(tag, n))
	if err != nil {
		return err
	}
	s.Close()
	return nil
}

func mustPut(t testing.TB, d *Disk, key Key, tag uint64, n int) {
	t.Helper()
	waitUntil(t, "the store takes an object", func() bool {
		err := d.put(key, tag, n)
		if err != nil && !errors.Is(err, ErrFull) {
			t.Fatal(err)
		}
		return err == nil
	})
}

// errWrongBytes reports that a read returned different bytes than were stored.
var errWrongBytes = errors.New("wrong bytes")

// read opens key and checks its body against the tag in its meta. It returns
// the tag, or the error of Open or ReadAt.
func (d *Disk) read(key Key) (uint64, error) {
	s, err := d.Open(key)
	if err != nil {
		return 0, err
	}
	defer s.Close()
	return readStored(s)
}

func readStored(s *Stored) (uint64, error) {
	tag := s.Meta().Order
	got, err := readInPieces(s)
	if err != nil {
		return tag, err
	}
	bodyTag := tag
	if len(got) >= 8 {
		bodyTag = binary.LittleEndian.Uint64(got)
	}
	if !bytes.Equal(got, testBody(bodyTag, len(got))) || int64(len(got)) != s.Meta().Length ||
		string(s.Meta().Header) != fmt.Sprintf("header %d", tag) {
		return tag, errWrongBytes
	}
	if len(got) >= 8 && bodyTag>>32 != tag>>32 {
		return tag, fmt.Errorf("%w: the body of another key", errWrongBytes)
	}
	return tag, nil
}

// readInPieces reads a body in growing pieces, which begin and end within blocks. A short body is no error.
func readInPieces(s *Stored) ([]byte, error) {
	body := make([]byte, s.Meta().Length)
	done := 0
	for piece := 512; done < len(body); piece *= 3 {
		n, err := s.ReadAt(body[done:min(done+piece, len(body))], int64(done))
		done += n
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, err
		}
	}
	return body[:done], nil
}

func wantTag(t testing.TB, d *Disk, key Key, tag uint64) {
	t.Helper()
	got, err := d.read(key)
	if err != nil || got != tag {
		t.Fatalf("%s: got object %d, %v; want %d", key.Text, got, err, tag)
	}
}

func wantNone(t testing.TB, d *Disk, key Key) {
	t.Helper()
	if tag, err := d.read(key); !errors.Is(err, ErrNotFound) {
		t.Fatalf("%s: got object %d, %v; want ErrNotFound", key.Text, tag, err)
	}
}

func keyOf(d *Disk, n int) Key {
	return d.Hasher().Key(fmt.Sprintf("https://example.org/object/%d", n))
}

// segmentFiles returns the paths of the segments of a directory, oldest first.
func segmentFiles(t testing.TB, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var paths []string
	for _, e := range entries {
		if _, ok := parseSegmentName(e.Name()); ok {
			paths = append(paths, dir+"/"+e.Name())
		}
	}
	slices.Sort(paths)
	return paths
}

// flipBit changes one bit of a file.
func flipBit(t testing.TB, path string, off int64) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, off); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 1 << (off % 8)
	if _, err := f.WriteAt(b, off); err != nil {
		t.Fatal(err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}
