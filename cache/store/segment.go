package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"math"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"edgecdn/internal/poison"
)

// A segment is one append-only file. Its life cycle:
//
//	open     records are appended to batches in memory; one goroutine creates the
//	         file and writes the batches in order; readers see both as one stream
//	sealed   its table and footer are appended and synced; it is never written again
//	evicted  removed from the volume; unlinked when the last reader releases it
//
// Bytes that a reader can see never change: new bytes are appended after them, and space is freed only
// by unlinking the file.
//
// The file has one unit of header, then the records. A sealed segment ends with its objects' names
// (segment_names.go), the table (16 bytes per record) and one unit of footer.
type segment struct {
	id       uint64
	path     string
	fs       filesystem
	files    *openFiles
	capacity int64 // bytes to preallocate for the file

	writtenBytes   atomic.Int64  // bytes in the file
	minOrder       atomic.Uint64 // no object in the segment has a lower Order
	verifiedRanges verifiedSpans
	// hadReadAhead is set once the kernel has read ahead in the file. Even a read of cached pages may
	// then start further reads, and wait if the device's queue is full.
	hadReadAhead atomic.Bool

	mu             sync.Mutex
	fileCreated    bool // the file has been created
	file           file // nil while closed
	refs           int
	evicted        bool
	onUnlink       func(error) // called with the result of each attempt to unlink an evicted segment
	size           int64       // bytes appended: written and pending
	pendingBatches []*batch
	sealed         bool
	storeClosed    bool // the store is closed
	abandoned      bool // the pending bytes could not be written; they stay only for current readers

	// Guarded by the volume's locks.
	entries      []tableEntry // one for each record; cleared once the table is written
	names        []byte       // of the objects among entries; cleared with them
	chargedBytes int64        // bytes charged to the budget
}

// batch buffers a part of a segment that is not yet written. Its first n bytes never change.
type batch struct {
	off int64
	n   int
	buf *[batchBytes]byte
	// keepInPageCache is set if the batch has bodies that are in no other tier, or that were requested
	// again.
	keepInPageCache bool
}

const (
	batchBytes     = 1 << 20
	segmentMagic   = "EDGESEG\x00"
	footerMagic    = "EDGETBL\x00"
	segmentVersion = 1
	tableEntrySize = 16
	segmentSuffix  = ".seg"
	evictedSuffix  = ".gone" // older releases gave evicted segments this suffix
	idMask         = 1<<(40-unitBits) - 1
)

var (
	errEvicted        = errors.New("the segment was evicted")
	errVersion        = errors.New("written by a newer release")
	errInvalidSegment = errors.New("invalid segment header or table")
	batchPool         = sync.Pool{New: func() any { return new([batchBytes]byte) }}
)

// tableEntry describes one record: its fingerprint, and a word that packs its first unit (17 bits), its
// head's length in units (9), its total length in units (12), its kind (3) and its flags (1).
type tableEntry struct{ fingerprint, word uint64 }

func makeEntry(fingerprint uint64, unit int, p *recordPrefix) tableEntry {
	return tableEntry{fingerprint, uint64(unit) | uint64(unitsOf(p.headBytes))<<17 | uint64(p.units())<<26 |
		uint64(p.kind)<<38 | uint64(p.flags&flagExternalBody)<<41}
}

func (e tableEntry) unit() int             { return int(e.word & (1<<17 - 1)) }
func (e tableEntry) headUnits() int        { return int(e.word >> 17 & headMask) }
func (e tableEntry) units() int            { return int(e.word >> 26 & (1<<12 - 1)) }
func (e tableEntry) kind() recordKind      { return recordKind(e.word >> 38 & 7) }
func (e tableEntry) hasExternalBody() bool { return e.word>>41&1 != 0 }

// slot returns the index word for the entry's record.
func (e tableEntry) slot(segmentID uint64) slotWord {
	flags := slotWord(min(e.units(), recordUnitsMax)) << recordShift
	if e.kind() == kindSlice {
		flags |= slotSlice
	}
	if e.hasExternalBody() {
		flags |= slotExternalBody
	}
	return makeSlot(positionOf(segmentID, e.unit()), e.headUnits(), flags)
}

// positionOf packs a segment ID and a unit in that segment into a position. The index keeps only the
// low 40 bits, which are enough to distinguish the segments of a volume.
func positionOf(id uint64, unit int) uint64 { return id<<unitBits | uint64(unit) }

func unitOf(position uint64) int { return int(position & (1<<unitBits - 1)) }

func segmentName(id uint64) string { return fmt.Sprintf("%016x%s", id, segmentSuffix) }

func parseSegmentName(name string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, segmentSuffix)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	id, err := strconv.ParseUint(hex, 16, 64)
	return id, err == nil
}

// tableBytes returns the size of the table for n records, including the footer.
func tableBytes(n int) int { return unitsOf(n*tableEntrySize)*unitBytes + unitBytes }

func encodeSegmentHeader(id uint64) []byte {
	b := make([]byte, unitBytes)
	copy(b, segmentMagic)
	binary.LittleEndian.PutUint32(b[8:], segmentVersion)
	binary.LittleEndian.PutUint64(b[16:], id)
	binary.LittleEndian.PutUint32(b[24:], crc32.Checksum(b[:24], castagnoli))
	return b
}

// checkSegmentHeader returns errVersion for a newer format, and errInvalidSegment if b is not a valid
// header for segment id.
func checkSegmentHeader(b []byte, id uint64) error {
	if len(b) < unitBytes || string(b[:8]) != segmentMagic ||
		binary.LittleEndian.Uint32(b[24:]) != crc32.Checksum(b[:24], castagnoli) {
		return errInvalidSegment
	}
	if binary.LittleEndian.Uint32(b[8:]) > segmentVersion {
		return errVersion
	}
	if binary.LittleEndian.Uint64(b[16:]) != id {
		return errInvalidSegment
	}
	return nil
}

// encodeTable returns table and footer for a segment whose records end at off.
func encodeTable(id uint64, off int64, entries []tableEntry) []byte {
	b := make([]byte, tableBytes(len(entries)))
	for i, e := range entries {
		binary.LittleEndian.PutUint64(b[16*i:], e.fingerprint)
		binary.LittleEndian.PutUint64(b[16*i+8:], e.word)
	}
	f := b[len(b)-unitBytes:]
	copy(f, footerMagic)
	binary.LittleEndian.PutUint32(f[8:], segmentVersion)
	binary.LittleEndian.PutUint32(f[12:], uint32(len(entries)))
	binary.LittleEndian.PutUint64(f[16:], id)
	binary.LittleEndian.PutUint64(f[24:], uint64(off))
	binary.LittleEndian.PutUint32(f[32:], crc32.Checksum(b[:len(entries)*tableEntrySize], castagnoli))
	binary.LittleEndian.PutUint32(f[36:], crc32.Checksum(f[:36], castagnoli))
	return b
}

// decodeFooter decodes the footer of a segment file of the given size. It returns the table's offset,
// number of entries and checksum.
func decodeFooter(f []byte, id uint64, size int64) (off int64, n int, sum uint32, err error) {
	if len(f) != unitBytes || string(f[:8]) != footerMagic ||
		binary.LittleEndian.Uint32(f[36:]) != crc32.Checksum(f[:36], castagnoli) ||
		binary.LittleEndian.Uint32(f[8:]) != segmentVersion || binary.LittleEndian.Uint64(f[16:]) != id {
		return 0, 0, 0, errInvalidSegment
	}
	n = int(binary.LittleEndian.Uint32(f[12:]))
	off = int64(binary.LittleEndian.Uint64(f[24:]))
	if off < unitBytes || off%unitBytes != 0 || off > size || n > 1<<unitBits || off+int64(tableBytes(n)) != size {
		return 0, 0, 0, errInvalidSegment
	}
	return off, n, binary.LittleEndian.Uint32(f[32:]), nil
}

// decodeTable decodes a table, and checks that its records are in order between the header and off.
func decodeTable(b []byte, off int64) ([]tableEntry, error) {
	entries := make([]tableEntry, len(b)/tableEntrySize)
	next := 1
	for i := range entries {
		e := tableEntry{binary.LittleEndian.Uint64(b[16*i:]), binary.LittleEndian.Uint64(b[16*i+8:])}
		if e.unit() < next || e.units() == 0 || e.headUnits() == 0 || e.headUnits() > e.units() {
			return nil, errInvalidSegment
		}
		next = e.unit() + e.units()
		entries[i] = e
	}
	if int64(next)*unitBytes > off {
		return nil, errInvalidSegment
	}
	return entries, nil
}

// readTable reads the table of a sealed segment. It returns errInvalidSegment if there is no valid one.
func readTable(r io.ReaderAt, id uint64, size int64) ([]tableEntry, error) {
	if size < 2*unitBytes || size > segmentMax {
		return nil, errInvalidSegment
	}
	footer := make([]byte, unitBytes)
	if _, err := r.ReadAt(footer, size-unitBytes); err != nil {
		return nil, fmt.Errorf("disk: read footer: %w", err)
	}
	off, n, sum, err := decodeFooter(footer, id, size)
	if err != nil {
		return nil, err
	}
	table := make([]byte, n*tableEntrySize)
	if _, err := r.ReadAt(table, off); err != nil {
		return nil, fmt.Errorf("disk: read table: %w", err)
	}
	if crc32.Checksum(table, castagnoli) != sum {
		return nil, errInvalidSegment
	}
	return decodeTable(table, off)
}

// newSegment returns an open segment for capacity bytes. Its file is created when the first bytes are
// written.
func newSegment(fs filesystem, files *openFiles, dir string, id uint64, capacity int64) *segment {
	s := &segment{id: id, path: filepath.Join(dir, segmentName(id)), fs: fs, files: files, capacity: capacity, chargedBytes: capacity}
	s.minOrder.Store(math.MaxUint64)
	s.append(false, encodeSegmentHeader(id))
	return s
}

// fileForWriting returns the open file. The first call creates it and preallocates its capacity, so
// that a full device fails here rather than halfway through. Only the writer goroutine calls it. It
// holds no lock during I/O, because a slow device must not block appends.
func (s *segment) fileForWriting() (file, error) {
	if s.isCreated() {
		return s.ensureOpen()
	}
	f, err := s.fs.create(s.path)
	if err != nil {
		return nil, fmt.Errorf("disk: create segment: %w", err)
	}
	if err := f.allocate(s.capacity); err != nil {
		return nil, errors.Join(fmt.Errorf("disk: allocate segment: %w", err), f.Close(), s.fs.remove(s.path))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.file, s.fileCreated = f, true
	s.files.countOpened()
	return f, nil
}

// isCreated reports whether the file has been created.
func (s *segment) isCreated() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.fileCreated
}

// append adds bytes to the end of the segment. The caller holds the volume's mu.
func (s *segment) append(readSoon bool, parts ...[]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.appendLocked(readSoon, parts...)
}

// seal appends the names, table and footer, and returns their size. Nothing may be appended afterwards.
func (s *segment) seal() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	before := s.size
	s.sealed = true
	s.appendLocked(false, encodeTrailer(s.id, s.size, s.entries, s.names))
	return s.size - before
}

func (s *segment) appendLocked(readSoon bool, parts ...[]byte) {
	for _, p := range parts {
		for len(p) > 0 {
			last := len(s.pendingBatches) - 1
			if last < 0 || s.pendingBatches[last].n == batchBytes {
				s.pendingBatches = append(s.pendingBatches, &batch{off: s.size, buf: batchPool.Get().(*[batchBytes]byte)})
				last++
			}
			c := s.pendingBatches[last]
			n := copy(c.buf[c.n:], p)
			c.n += n
			c.keepInPageCache = c.keepInPageCache || readSoon
			s.size += int64(n)
			p = p[n:]
		}
	}
}

// nextBytesToWrite returns the next bytes to write and their offset. Unless all is set, it holds back a
// partial batch of an open segment.
func (s *segment) nextBytesToWrite(all bool) ([]byte, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.pendingBatches) == 0 {
		return nil, 0
	}
	c := s.pendingBatches[0]
	if !all && !s.sealed && c.n < batchBytes {
		return nil, 0
	}
	done := s.writtenBytes.Load()
	return c.buf[done-c.off : c.n], done
}

// nextBatchNeedsPageCache reports whether the next batch to write belongs in the page cache.
func (s *segment) nextBatchNeedsPageCache() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pendingBatches[0].keepInPageCache
}

// markWritten records that n more bytes are in the file.
func (s *segment) markWritten(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	done := s.writtenBytes.Add(int64(n))
	c := s.pendingBatches[0]
	if done == c.off+int64(c.n) && (c.n == batchBytes || s.sealed) {
		// Do not use s.pendingBatches[1:]: the backing array would keep the buffer alive for the life
		// of the segment, even after it is returned to the pool.
		s.pendingBatches = slices.Delete(s.pendingBatches, 0, 1)
		poison.Put(&batchPool, c.buf, c.buf[:])
	}
}

// acquire adds a reader, which keeps the file from being unlinked, or closed as idle.
func (s *segment) acquire() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.evicted {
		return errEvicted
	}
	s.refs++
	return nil
}

// retain is like acquire for a caller that already holds a reference.
func (s *segment) retain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refs++
}

// fileIfOpen returns the file, or nil if it is closed.
func (s *segment) fileIfOpen() file {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.file
}

// ensureOpen returns the file, and opens it if necessary. It holds no lock while it waits for the disk.
func (s *segment) ensureOpen() (file, error) {
	if f := s.fileIfOpen(); f != nil {
		return f, nil
	}
	f, err := s.fs.open(s.path)
	if err != nil {
		return nil, fmt.Errorf("disk: open segment: %w", err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		_ = f.Close() // another reader opened it first
		return s.file, nil
	}
	s.file = f
	s.files.countOpened()
	return f, nil
}

// release removes a reader. The last reader of an evicted segment unlinks it.
func (s *segment) release() {
	s.mu.Lock()
	s.refs--
	unlink := s.evicted && s.refs == 0
	if s.storeClosed && s.refs == 0 {
		_ = s.closeLocked() // the store has synced and closed, so an error loses nothing
	}
	if s.abandoned && s.refs == 0 {
		s.discardPending()
	}
	s.mu.Unlock()
	if unlink {
		s.unlink()
	}
}

// abandon gives up on writing the pending bytes, and returns their number. Current readers can still
// read them.
func (s *segment) abandon() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	n := s.size - s.writtenBytes.Load()
	s.sealed, s.abandoned = true, true
	if s.refs == 0 {
		s.discardPending()
	}
	return n
}

func (s *segment) discardPending() {
	s.size, s.pendingBatches = s.writtenBytes.Load(), nil
}

// evict unlinks the segment now, or when its last reader releases it.
func (s *segment) evict(onUnlink func(error)) {
	s.mu.Lock()
	s.evicted, s.onUnlink = true, onUnlink
	unlink := s.refs == 0
	s.mu.Unlock()
	if unlink {
		s.unlink()
	}
}

func (s *segment) unlink() {
	_ = s.close() // unwritten bytes no longer matter
	if s.files.handedOver.Load() {
		s.onUnlink(nil)
		return
	}
	err := s.fs.remove(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil // the file was never created
	}
	s.onUnlink(err)
}

// close closes the file; it is opened again when needed.
func (s *segment) close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closeLocked()
}

func (s *segment) closeLocked() error {
	if s.file == nil {
		return nil
	}
	err := s.file.Close()
	s.file = nil
	s.files.open.Add(-1)
	return err
}

// closeWhenUnused closes the file now, or when the last reader releases it.
func (s *segment) closeWhenUnused() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.storeClosed = true
	if s.refs == 0 {
		_ = s.closeLocked()
	}
}

// closeIdle closes the file if the segment has no readers and is sealed and fully written.
func (s *segment) closeIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refs == 0 && s.sealed && len(s.pendingBatches) == 0 {
		_ = s.closeLocked() // no writes are pending, so nothing can be lost
	}
}

// ReadAt reads appended bytes from the file or from pending batches. The caller must hold a reference.
func (s *segment) ReadAt(p []byte, off int64) (int, error) { return s.readWith(file.ReadAt, p, off) }

// readWith is ReadAt with a choice of how the file is read.
func (s *segment) readWith(read func(file, []byte, int64) (int, error), p []byte, off int64) (int, error) {
	s.mu.Lock()
	if off < 0 || off+int64(len(p)) > s.size {
		s.mu.Unlock()
		return 0, io.ErrUnexpectedEOF
	}
	// Bytes below written may also be in a batch, but they are certainly in the file.
	fromFile := int(min(max(s.writtenBytes.Load()-off, 0), int64(len(p))))
	at := fromFile
	for _, c := range s.pendingBatches {
		if from := off + int64(at) - c.off; at < len(p) && from < int64(c.n) {
			at += copy(p[at:], c.buf[from:c.n])
		}
	}
	s.mu.Unlock()
	if fromFile == 0 {
		return len(p), nil
	}
	f, err := s.ensureOpen()
	if errors.Is(err, fs.ErrNotExist) {
		return 0, fmt.Errorf("%w: %w", io.ErrUnexpectedEOF, err) // the whole file is missing
	}
	if err != nil {
		return 0, err
	}
	if n, err := read(f, p[:fromFile], off); n < fromFile {
		if err == nil || err == io.EOF {
			err = io.ErrUnexpectedEOF
		} else if err != errWouldWait {
			s.closeAfterIOError(f)
		}
		return n, fmt.Errorf("disk: read segment: %w", err)
	}
	return len(p), nil
}

// closeAfterIOError closes a file after an I/O error, so that the next reader reopens it. Descriptors
// from before a remount never work again.
func (s *segment) closeAfterIOError(failed file) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == failed {
		_ = s.closeLocked() // the file has already failed
	}
}
