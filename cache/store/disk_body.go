package store

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/poison"
)

// diskBody is the body of a stored object on disk: one piece, or the slices of
// a large object. It pins the segments of all its pieces.
type diskBody struct {
	volume     *volume
	length     int64
	pieceBytes int64 // length of every piece but the last
	pieces     []*bodyPiece
	// head is set if the object's head was read from disk for this body. preparedBytes is the size that
	// Prepare reported for it.
	head          *cachedHead
	preparedBytes int64
}

// bodyPiece is a contiguous part of a body in a segment. If seg is nil, the piece is lost.
type bodyPiece struct {
	seg         *segment
	off         int64 // offset of the bytes in the segment
	fingerprint uint64
	indexWord   slotWord // the piece's index entry
	// discarded is set once a read has found the piece damaged or unreadable.
	discarded  atomic.Bool
	hitCounted atomic.Bool // see countSliceHit

	// For a slice, the values that its record must contain.
	fillID      uint64
	sliceNumber int

	mu        sync.Mutex // guards checksums until they are loaded
	checksums []uint32
}

var (
	errBodyPartMissing = fmt.Errorf("disk: part of the body is missing: %w", ErrNotFound)
	errChecksum        = fmt.Errorf("disk: checksum mismatch: %w", ErrNotFound)
	blockPool          = sync.Pool{New: func() any { b := make([]byte, blockBytes); return &b }}
)

func (b *diskBody) bytes() []byte { return nil }

func (b *diskBody) release() {
	for i := range b.pieces {
		if seg := b.pieces[i].seg; seg != nil {
			seg.release()
		}
	}
}

// pieceLength returns the length of piece i.
func (b *diskBody) pieceLength(i int) int64 {
	return min(b.pieceBytes, b.length-int64(i)*b.pieceBytes)
}

// ReadAt reads verified bytes. Reads aligned to 64 KiB are the cheapest, because each checksummed block
// is always read in full.
func (b *diskBody) ReadAt(p []byte, off int64) (int, error) {
	if off < 0 {
		return 0, errors.New("disk: read at a negative offset")
	}
	done := 0
	for done < len(p) && off < b.length {
		i := int(off / b.pieceBytes)
		in := off - int64(i)*b.pieceBytes
		want := p[done:]
		want = want[:min(int64(len(want)), b.pieceLength(i)-in)]
		n, err := b.volume.readPiece(b.pieces[i], b.pieceLength(i), want, in)
		done += n
		off += int64(n)
		if err != nil {
			return done, err
		}
	}
	if done < len(p) {
		return done, io.EOF
	}
	return done, nil
}

// firstMissingRange returns the first lost part of body[off:off+n], or a length of 0.
func (b *diskBody) firstMissingRange(off, n int64) (int64, int64) {
	end := min(off+n, b.length)
	for at := max(off, 0); at < end; {
		i := int(at / b.pieceBytes)
		begin := int64(i) * b.pieceBytes
		if pc := b.pieces[i]; pc.seg == nil || pc.discarded.Load() {
			at = max(begin, off)
			return at, min(begin+b.pieceLength(i), end) - at
		}
		at = begin + b.pieceBytes
	}
	return 0, 0
}

// readPiece fills want with verified bytes of a piece.
func (v *volume) readPiece(pc *bodyPiece, length int64, want []byte, off int64) (int, error) {
	sums, err := v.pieceChecksums(pc, length)
	if err != nil {
		return 0, err
	}
	done := 0
	for done < len(want) {
		block := off / blockBytes
		begin := block * blockBytes
		size := min(blockBytes, length-begin)
		if off == begin && int64(len(want)-done) >= size {
			if err := v.readBlock(pc, length, want[done:done+int(size)], begin, sums[block]); err != nil {
				return done, err
			}
			done += int(size)
			off += size
			continue
		}
		buf := blockPool.Get().(*[]byte)
		if err := v.readBlock(pc, length, (*buf)[:size], begin, sums[block]); err != nil {
			poison.Put(&blockPool, buf, *buf)
			return done, err
		}
		n := copy(want[done:], (*buf)[off-begin:size])
		poison.Put(&blockPool, buf, *buf)
		done += n
		off += int64(n)
	}
	return done, nil
}

func (v *volume) readBlock(pc *bodyPiece, length int64, p []byte, off int64, sum uint32) error {
	if err := v.reader.read(pc.extent(length, off, int64(len(p))), p); err != nil {
		return v.discardIfBad(pc, err)
	}
	if crc32.Checksum(p, castagnoli) != sum {
		return v.discardIfBad(pc, errChecksum)
	}
	v.stats.bytesRead.Add(int64(len(p)))
	return nil
}

// discardIfBad removes a piece if err shows that it is damaged or unreadable, because it would cut every response at
// the same place. A timeout, a pause or a lack of file descriptors shows neither. It returns err.
func (v *volume) discardIfBad(pc *bodyPiece, err error) error {
	switch {
	case errors.Is(err, errChecksum), errors.Is(err, errBodyPartMissing):
		v.removeDamaged(pc.fingerprint, pc.indexWord)
	case isDeviceError(err):
		v.removeAt(pc.fingerprint, pc.indexWord)
	default:
		return err
	}
	pc.discarded.Store(true)
	return err
}

// removeDamaged counts a corrupt record and removes it from the index.
func (v *volume) removeDamaged(fingerprint uint64, word slotWord) {
	if n := v.stats.checksumErrors.Add(1); n&(n-1) == 0 { // a failing disk must not flood the log
		v.log.Warn("disk: a record is damaged and will be fetched again", "records", n)
	}
	v.removeAt(fingerprint, word)
}

// pieceChecksums returns the checksums of a piece. For a slice, the first call reads them from its
// head.
func (v *volume) pieceChecksums(pc *bodyPiece, length int64) ([]uint32, error) {
	if pc.seg == nil {
		return nil, errBodyPartMissing
	}
	pc.mu.Lock()
	defer pc.mu.Unlock()
	if pc.checksums != nil {
		return pc.checksums, nil
	}
	head := headExtent(pc.seg, pc.indexWord)
	head.kernelReadAhead = length == sliceMax
	p, rest, err := v.reader.readHead(head)
	if errors.Is(err, errNoRecord) || errors.Is(err, errBodyPartMissing) {
		err = errChecksum
	}
	if err != nil {
		return nil, v.discardIfBad(pc, err)
	}
	h, err := decodeSlice(p, rest)
	if err != nil || h.fillID != pc.fillID || h.number != pc.sliceNumber {
		return nil, v.discardIfBad(pc, errChecksum)
	}
	v.countSliceHit(pc)
	pc.checksums = h.checksums
	return pc.checksums, nil
}

// countSliceHit counts one hit for a slice, however often its body reads or sends it.
func (v *volume) countSliceHit(pc *bodyPiece) {
	if pc.fillID != 0 && pc.hitCounted.CompareAndSwap(false, true) {
		v.index.touch(pc.fingerprint)
	}
}

// sendTo sends verified bytes with sendfile.
func (b *diskBody) sendTo(out syscall.RawConn, off, n int64, wait bool) (int64, error) {
	if off < 0 || n < 0 || off+n > b.length {
		return 0, fmt.Errorf("disk: cannot send %d bytes at offset %d of a body of %d bytes: %w", n, off, b.length, io.ErrUnexpectedEOF)
	}
	first := int(off / b.pieceBytes)
	for i := first; int64(i)*b.pieceBytes < off+n; i++ {
		pc := b.pieces[i]
		if pc.seg == nil || pc.off+b.pieceLength(i) > pc.seg.writtenBytes.Load() {
			return 0, errors.ErrUnsupported
		}
	}
	var sent int64
	for i := first; sent < n; i++ {
		in := off + sent - int64(i)*b.pieceBytes
		want := min(n-sent, b.pieceLength(i)-in)
		b.volume.countSliceHit(b.pieces[i]) // bytes that are verified already need no checksums
		k, err := b.volume.sendPiece(out, b.pieces[i], b.pieceLength(i), in, want, wait)
		sent += k
		if err != nil || k < want {
			return sent, err
		}
	}
	return sent, nil
}

func (v *volume) sendPiece(out syscall.RawConn, pc *bodyPiece, length, off, n int64, wait bool) (int64, error) {
	f, err := v.openForSendfile(pc.seg)
	if err != nil {
		return 0, err
	}
	in, err := f.SyscallConn()
	if err != nil {
		return 0, fmt.Errorf("disk: send: %w", err)
	}
	var sent int64
	var sendErr error
	// Control keeps the segment's descriptor open during the call. sendfile gets an explicit offset, so
	// the file's position is not used.
	err = in.Control(func(src uintptr) {
		sent, sendErr = v.sendFile(out, int(src), pc, length, off, n, wait)
	})
	if err == nil {
		err = sendErr
	}
	v.stats.bytesRead.Add(sent)
	v.stats.bytesSent.Add(sent)
	switch {
	case err == nil, err == errors.ErrUnsupported, errors.Is(err, ErrNotFound), errors.Is(err, ErrBroken):
		return sent, err
	case errors.Is(err, io.ErrUnexpectedEOF): // the file has been truncated
		return sent, v.discardIfBad(pc, errBodyPartMissing)
	case errors.Is(err, syscall.EIO): // from the disk: sockets do not return EIO
		pc.seg.closeAfterIOError(f)
		err = v.discardIfBad(pc, v.reader.recordReadError(err))
	}
	return sent, fmt.Errorf("disk: send: %w", err)
}

// openForSendfile returns the segment's file. Opening it takes a read slot.
func (v *volume) openForSendfile(seg *segment) (file, error) {
	if f := seg.fileIfOpen(); f != nil {
		return f, nil
	}
	if !v.reader.slots.Take(diskwait.Timeout) {
		return nil, v.reader.recordReadTimeout()
	}
	defer v.reader.slots.Release()
	f, err := seg.ensureOpen()
	if err != nil {
		return nil, errors.ErrUnsupported // the caller then reads the piece, which deals with the error
	}
	return f, nil
}

// sendOnce makes one call of sendfile, for verified bytes in the page cache. It holds a slot only for that call,
// never while waiting for the client.
func (v *volume) sendOnce(dst, src int, pc *bodyPiece, length, off, n int64) (int, error) {
	e := pc.extent(length, off, n)
	if !e.inPageCache() || !e.seg.verifiedRanges.has(e.off, e.off+n) {
		if err := v.verify(pc, length, off, n); err != nil {
			return 0, err
		}
		if !e.inPageCache() {
			return 0, errors.ErrUnsupported
		}
	}
	slot, err := v.reader.beginRead(e, true)
	if err != nil {
		return 0, err
	}
	defer v.reader.endRead(slot)
	return unix.Sendfile(dst, src, &e.off, int(e.n))
}

// sendFile sends n bytes at off of a piece from the file src. If the socket's buffer is full, it
// returns early or, if wait is set, waits until the connection's deadline.
func (v *volume) sendFile(out syscall.RawConn, src int, pc *bodyPiece, length, off, n int64, wait bool) (int64, error) {
	var sent int64
	var sendErr error
	err := out.Write(func(dst uintptr) bool {
		for sent < n {
			k, err := v.sendOnce(int(dst), src, pc, length, off+sent, n-sent)
			switch {
			case k > 0:
				sent += int64(k)
			case err == unix.EAGAIN:
				return !wait
			case err == unix.EINTR:
			case err != nil:
				sendErr = err
				return true
			default:
				sendErr = io.ErrUnexpectedEOF
				return true
			}
		}
		return true
	})
	if err == nil {
		err = sendErr
	}
	return sent, err
}

// verify checks the blocks that hold n bytes at off of a piece.
func (v *volume) verify(pc *bodyPiece, length, off, n int64) error {
	buf := blockPool.Get().(*[]byte)
	defer poison.Put(&blockPool, buf, *buf)
	from, to := off/blockBytes*blockBytes, min(int64(blocksOf(off+n))*blockBytes, length)
	for at := from; at < to; at += blockBytes {
		if _, err := v.readPiece(pc, length, (*buf)[:min(blockBytes, to-at)], at); err != nil {
			return err
		}
	}
	pc.seg.verifiedRanges.add(pc.off+from, pc.off+to)
	return nil
}
