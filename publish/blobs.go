package publish

// blobs.go stores a site's blobs on disk. A blob gets its final name only after its content is synced.
// Sites share no blobs, so a token for one site cannot publish the files of another.

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/durable"
	"edgecdn/internal/unit"
)

const (
	// pinDuration is how long an unreferenced blob is kept, in case a change in progress needs it.
	pinDuration   = 2 * time.Hour
	blockBytes    = 4096
	droppedSuffix = ".old"
	// A batch is committed when it has this many files or bytes.
	batchFiles = 8192
	batchBytes = 256 << 20
	// fsyncFilesMax is the largest batch that is synced file by file; larger ones use syncfs.
	fsyncFilesMax = 64
	// fileCostBytes is about as much as a slow disk writes in the time that it needs to commit one file.
	fileCostBytes = 32 << 10
)

type blobs struct {
	dir            string
	site           string // the name of the site
	sites          *Sites
	damageDetected atomic.Bool  // a blob was lost or became unreadable since the last maintenance
	storedBytes    atomic.Int64 // the site's part of Stats.Bytes

	mu    sync.Mutex
	index map[Hash]*blob
}

type blob struct {
	size        int64
	pinnedUntil time.Time // not collected before this time; guarded by blobs.mu

	hashMu          sync.Mutex
	pieceChecksums  atomic.Pointer[[]uint32] // checksum per piece; nil until the hash is verified
	readErrorOffset atomic.Pointer[int64]    // the offset of a read error; nil if it is readable
}

// diskBytes rounds size up to whole blocks, the amount counted against Config.Bytes.
func diskBytes(size int64) int64 { return (size + blockBytes - 1) / blockBytes * blockBytes }

func (b *blobs) path(h Hash) string { return filepath.Join(b.dir, h.String()) }

// load builds the index and removes temporary files that a crash left. It pins all blobs.
func (b *blobs) load() error {
	entries, err := os.ReadDir(b.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range entries {
		var h Hash
		if h.UnmarshalText([]byte(entry.Name())) != nil {
			b.remove(filepath.Join(b.dir, entry.Name()))
		} else if info, err := entry.Info(); err == nil {
			b.index[h] = &blob{size: info.Size(), pinnedUntil: time.Now().Add(pinDuration)}
			b.addBytes(diskBytes(info.Size()))
		}
	}
	return err
}

func (b *blobs) lookup(h Hash) *blob {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.index[h]
}

// readableSize returns the size of a blob, unless it is missing or had a read error.
func (b *blobs) readableSize(h Hash) (size int64, ok bool) {
	if known := b.lookup(h); known != nil && known.readErrorOffset.Load() == nil {
		return known.size, true
	}
	return 0, false
}

// missingFiles returns the files whose blobs are absent or unreadable, one file per hash.
func (b *blobs) missingFiles(files []File) (lacking []File) {
	seen := map[Hash]bool{}
	for _, f := range files {
		if size, ok := b.readableSize(f.Hash); (!ok || size != f.Size) && !seen[f.Hash] {
			seen[f.Hash] = true
			lacking = append(lacking, f)
		}
	}
	return lacking
}

func (b *blobs) hashes() []Hash {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Collect(maps.Keys(b.index))
}

// link hard-links the missing blobs of files from another site.
func (b *blobs) link(from *blobs, files []File) error {
	if err := makeDir(b.dir); err != nil {
		return diskError(err)
	}
	for _, f := range b.missingFiles(files) {
		err := os.Link(from.path(f.Hash), b.path(f.Hash))
		if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrExist) {
			continue
		} else if err != nil {
			return diskError(err)
		}
		b.mu.Lock()
		b.index[f.Hash] = &blob{size: f.Size, pinnedUntil: time.Now().Add(pinDuration)}
		b.mu.Unlock()
		b.addBytes(diskBytes(f.Size))
	}
	return diskError(durable.SyncDir(b.dir))
}

// pin protects the blobs of files from collection until the given time. The zero time unpins them.
func (b *blobs) pin(files []File, until time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range files {
		if known := b.index[f.Hash]; known != nil {
			known.pinnedUntil = until
		}
	}
}

// resetPinsToWriteTime makes each pin expire pinDuration after its blob was written. Otherwise a node
// that restarts often would never collect the blobs that it found at startup.
func (b *blobs) resetPinsToWriteTime() {
	for _, h := range b.hashes() {
		if info, err := os.Stat(b.path(h)); err == nil && info.ModTime().Before(time.Now()) {
			b.pin([]File{{Hash: h}}, info.ModTime().Add(pinDuration))
		}
	}
}

func (b *blobs) unpinAll() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, known := range b.index {
		known.pinnedUntil = time.Time{}
	}
}

// dropIf removes a blob from the index and renames its file, if condition is true. The caller must then
// call deleteDroppedFiles.
func (b *blobs) dropIf(h Hash, condition func(*blob) bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	known := b.index[h]
	if known == nil || !condition(known) {
		return false
	}
	if os.Rename(b.path(h), b.path(h)+droppedSuffix) != nil { // a full disk may refuse the new name
		b.remove(b.path(h))
	}
	delete(b.index, h)
	b.addBytes(-diskBytes(known.size))
	return true
}

// deleteDroppedFiles removes the files of dropped blobs. That can be slow, so no lock is held.
func (b *blobs) deleteDroppedFiles(dropped ...Hash) {
	for _, h := range dropped {
		b.remove(b.path(h) + droppedSuffix)
	}
}

func (b *blobs) remove(file string) {
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		b.sites.log.Warn("publish: cannot remove a file", "err", err)
	}
}

// sweep drops the blobs that are neither in keep nor pinned.
func (b *blobs) sweep(keep map[Hash]bool) (dropped []Hash) {
	var unused []Hash
	b.mu.Lock()
	for h := range b.index {
		if !keep[h] {
			unused = append(unused, h)
		}
	}
	b.mu.Unlock()
	now := time.Now()
	for _, h := range unused {
		if b.dropIf(h, func(known *blob) bool { return known.pinnedUntil.Before(now) }) {
			dropped = append(dropped, h)
		}
	}
	return dropped
}

// put stores a manifest or state. It may exceed Config.Bytes, so that rollback and forget still work on
// a full node.
func (b *blobs) put(h Hash, content []byte) error {
	if b.verify(h) == nil {
		return nil
	}
	one := batch{blobs: b}
	_, err := one.write(bytes.NewReader(content), func() error { return nil })
	return cmp.Or(err, one.commit())
}

// batch writes blobs and syncs them in groups.
type batch struct {
	*blobs
	allowance Allowance
	buf       []byte
	pending   map[Hash]pendingBlob
	bytes     int64
}

type pendingBlob struct {
	*blob
	tempPath string
}

// add writes a blob that is expected to have size bytes.
func (b *batch) add(content io.Reader, size int64) (File, error) {
	f, err := b.write(content, func() error { return b.checkSpace(diskBytes(size), b.allowance) })
	if err == nil && (len(b.pending) >= batchFiles || b.bytes >= batchBytes) {
		err = b.commit()
	}
	return f, err
}

// write copies content to a temporary file. It keeps the file if the content is new and admit succeeds.
func (b *batch) write(content io.Reader, admit func() error) (File, error) {
	out, err := b.createTemp()
	if err != nil {
		return File{}, diskError(err)
	}
	pieces := new(pieceSums)
	file := diskwait.Writer{Writes: b.sites.node.Writes, File: out}
	f, err := digest(io.MultiWriter(file, pieces), content, b.buf)
	err = cmp.Or(err, out.Close())
	if err == nil && !b.has(f) {
		if err = admit(); err == nil {
			written := &blob{size: f.Size, pinnedUntil: time.Now().Add(pinDuration)}
			written.pieceChecksums.Store(new(pieces.sums))
			b.pending[f.Hash] = pendingBlob{written, out.Name()}
			b.bytes += f.Size
			b.addBytes(diskBytes(f.Size))
			return f, nil
		}
	}
	return f, diskError(cmp.Or(err, os.Remove(out.Name())))
}

// createTemp creates a temporary file and, the first time, its directory.
func (b *batch) createTemp() (*os.File, error) {
	end := b.sites.node.Writes.Begin(0)
	defer end()
	if b.pending == nil {
		if err := makeDir(b.dir); err != nil {
			return nil, err
		}
		b.pending, b.buf = map[Hash]pendingBlob{}, make([]byte, copyBufferBytes)
	}
	return os.CreateTemp(b.dir, "new-")
}

// has reports whether the content of f is pending, or stored and intact. It also pins the blob.
func (b *batch) has(f File) bool {
	b.pin([]File{f}, time.Now().Add(pinDuration))
	_, pending := b.pending[f.Hash]
	return pending || b.verify(f.Hash) == nil
}

// commit makes the pending blobs durable and visible. After an error it removes the remaining ones.
func (b *batch) commit() error {
	if len(b.pending) == 0 {
		return nil
	}
	end := b.sites.node.Writes.Begin(b.bytes + int64(len(b.pending))*fileCostBytes)
	defer end()
	err := b.sync()
	for h, p := range b.pending {
		if err == nil {
			err = b.install(h, p)
		}
		if err != nil {
			b.remove(p.tempPath)
			b.addBytes(-diskBytes(p.size))
		}
	}
	clear(b.pending)
	b.bytes = 0
	return diskError(cmp.Or(err, durable.SyncDir(b.dir)))
}

func (b *blobs) install(h Hash, p pendingBlob) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := os.Rename(p.tempPath, b.path(h)); err != nil {
		return err
	}
	if old := b.index[h]; old != nil { // unreadable, or from a concurrent batch
		b.addBytes(-diskBytes(old.size))
	}
	b.index[h] = p.blob
	return nil
}

func (b *batch) sync() error {
	for _, p := range b.pending {
		f, err := os.Open(p.tempPath)
		if err != nil {
			return err
		}
		if len(b.pending) > fsyncFilesMax {
			return cmp.Or(os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))), f.Close())
		}
		if err := cmp.Or(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	return nil
}

// makeDir is like os.MkdirAll, but syncs the new directory entries.
func makeDir(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	parent := filepath.Dir(dir)
	return cmp.Or(makeDir(parent), os.MkdirAll(dir, 0o700), durable.SyncDir(parent))
}

// diskError converts file system errors to ErrNoSpace or ErrUnavailable.
func diskError(err error) error {
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		return fail(ErrNoSpace, "the disk is full (%v)", err)
	}
	if _, ok := errors.AsType[*fs.PathError](err); ok {
		return fail(ErrUnavailable, "%v", err)
	}
	return err
}

func (s *Sites) storageLimit() int64 { return int64(s.cfg.Load().Bytes) }

// checkCapacity fails if adding more bytes would exceed Config.Bytes.
func (s *Sites) checkCapacity(more int64) error {
	if more > 0 && s.holdsPreviews() {
		return s.previews.checkSpace(more)
	}
	if used := s.stats.Bytes.Load(); more > 0 && used+more > s.storageLimit() {
		return fail(ErrNoSpace, "publish.bytes (%v) is too small for %v more: raise it, or drop earlier versions with edge publish --forget",
			unit.Bytes(s.storageLimit()), unit.Bytes(more).Approximate())
	}
	return nil
}
