package publish

// blob_check.go reads blobs and verifies every byte. A blob is hashed when it is written, or on its
// first read after startup. Hashing also yields a checksum per piece, which every read compares. Only a
// wrong hash deletes a file. After a read error the file is kept, but counts as missing until it is
// readable again or a new copy replaces it.

import (
	"context"
	"crypto/sha256"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"

	"golang.org/x/sys/unix"

	"edgecdn/internal/diskwait"
	"edgecdn/internal/machine"
)

// pieceBytes is the unit in which blobs are read and checked.
const pieceBytes = 64 << 10

var (
	castagnoli   = crc32.MakeTable(crc32.Castagnoli)
	errWrongHash = errors.New("wrong hash")
)

// pieceSums is a writer that computes the checksum of each piece.
type pieceSums struct {
	sums []uint32
	size int64
}

func (s *pieceSums) Write(p []byte) (int, error) {
	for rest := p; len(rest) > 0; {
		used := int(s.size % pieceBytes)
		if used == 0 {
			s.sums = append(s.sums, 0)
		}
		n, last := min(len(rest), pieceBytes-used), &s.sums[len(s.sums)-1]
		*last = crc32.Update(*last, castagnoli, rest[:n])
		rest, s.size = rest[n:], s.size+int64(n)
	}
	return len(p), nil
}

// blobReader reads a range of a blob.
type blobReader struct {
	blobs          *blobs
	hash           Hash
	blob           *blob
	pieceChecksums []uint32
	file           *os.File

	off, end int64  // the part of the range not yet loaded into piece
	piece    []byte // verified bytes not yet returned
	buf      []byte
}

// open returns a reader for up to n bytes of a blob, starting at off. It reads the first piece, so that
// the caller sees most failures before it starts a response.
func (b *blobs) open(h Hash, off, n int64) (*blobReader, error) {
	known := b.lookup(h)
	if known == nil {
		return nil, ErrNotFound
	}
	f, err := b.openFile(h) // before checksums, where requests would wait for a stalled disk one after another
	if err != nil {
		return nil, b.recordReadFailure(h, known, 0, err)
	}
	off = min(off, known.size)
	r := &blobReader{blobs: b, hash: h, blob: known, file: f, off: off, end: off + min(n, known.size-off)}
	r.buf = make([]byte, min(known.size, pieceBytes))
	if err = machine.AdmitOriginFile(f, &b.sites.stats.FilesRefused); err == nil {
		r.pieceChecksums, err = b.checksums(h, known)
	}
	if err == nil {
		err = r.nextPiece()
	}
	if err != nil && err != io.EOF {
		b.sites.diskSlots.Close(f)
		return nil, err
	}
	return r, nil
}

// openFile and reader limit the threads that wait for the disk.
func (b *blobs) openFile(h Hash) (*os.File, error) {
	return diskwait.Do(b.sites.diskSlots, diskwait.StartTimeout, func() (*os.File, error) { return os.Open(b.path(h)) })
}

func (b *blobs) reader(f *os.File) io.ReaderAt {
	return diskwait.Reader{Slots: b.sites.diskSlots, File: f}
}

func (r *blobReader) Read(p []byte) (int, error) {
	if len(r.piece) == 0 {
		if err := r.nextPiece(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.piece)
	r.piece = r.piece[n:]
	return n, nil
}

func (r *blobReader) Close() error {
	r.blobs.sites.diskSlots.Close(r.file)
	return nil
}

func (r *blobReader) nextPiece() error {
	if r.off == r.end {
		return io.EOF
	}
	start := r.off - r.off%pieceBytes
	piece := r.buf[:min(pieceBytes, r.blob.size-start)]
	n, err := r.blobs.reader(r.file).ReadAt(piece, start)
	if err != nil && err != io.EOF {
		return r.blobs.recordReadFailure(r.hash, r.blob, start, err)
	}
	if n < len(piece) || crc32.Checksum(piece, castagnoli) != r.pieceChecksums[start/pieceBytes] {
		if err := r.blobs.verify(r.hash); err != nil {
			return err
		}
		return r.blobs.recordReadFailure(r.hash, r.blob, start, errors.New("one read returned wrong bytes"))
	}
	r.piece = piece[r.off-start : min(r.end-start, int64(n))]
	r.off += int64(len(r.piece))
	return nil
}

// checksums returns the checksums of a blob's pieces. Concurrent first reads hash it once.
func (b *blobs) checksums(h Hash, known *blob) ([]uint32, error) {
	if sums := known.pieceChecksums.Load(); sums != nil {
		return *sums, nil
	}
	known.hashMu.Lock()
	defer known.hashMu.Unlock()
	if known.pieceChecksums.Load() == nil {
		if err := b.verifyLocked(h, known); err != nil {
			return nil, err
		}
	}
	return *known.pieceChecksums.Load(), nil
}

// verify reads a whole blob and checks its hash. After a failure the blob counts as missing.
func (b *blobs) verify(h Hash) error {
	known := b.lookup(h)
	if known == nil {
		return ErrNotFound
	}
	known.hashMu.Lock()
	defer known.hashMu.Unlock()
	return b.verifyLocked(h, known)
}

// verifyAll verifies blobs until ctx ends.
func (b *blobs) verifyAll(ctx context.Context, hashes []Hash) {
	for _, h := range hashes {
		if ctx.Err() == nil {
			_ = b.verify(h) // verify counts and logs errors
		}
	}
}

// verifyLocked implements verify. The caller holds known.hashMu.
func (b *blobs) verifyLocked(h Hash, known *blob) error {
	f, err := b.openFile(h)
	if err != nil {
		return b.recordReadFailure(h, known, 0, err)
	}
	defer b.sites.diskSlots.Close(f)
	sum, pieces := sha256.New(), new(pieceSums)
	n, err := io.Copy(io.MultiWriter(sum, pieces), io.NewSectionReader(b.reader(f), 0, known.size))
	if err == nil && (n != known.size || Hash(sum.Sum(nil)) != h) {
		err = errWrongHash
	}
	if err != nil {
		return b.recordReadFailure(h, known, n, err)
	}
	known.pieceChecksums.Store(new(pieces.sums))
	known.readErrorOffset.Store(nil)
	return nil
}

// recordReadFailure records a read or hash error at offset off, and returns the error for the caller.
func (b *blobs) recordReadFailure(h Hash, known *blob, off int64, err error) error {
	switch {
	case err == errWrongHash || errors.Is(err, fs.ErrNotExist):
		if b.dropIf(h, func(current *blob) bool { return current == known }) {
			b.deleteDroppedFiles(h)
			b.damageDetected.Store(true)
			b.sites.stats.Damaged.Add(1)
			b.sites.log.Error("publish: a stored file is damaged and was removed", "file", b.path(h), "err", err)
		}
		return ErrNotFound
	case errors.Is(err, unix.EMFILE) || errors.Is(err, unix.ENFILE): // not a fault of this file
	case err == diskwait.ErrTimeout: // nor is this
		b.sites.stats.ReadErrors.Add(1)
	default:
		b.sites.stats.ReadErrors.Add(1)
		if known.readErrorOffset.Swap(&off) == nil {
			b.damageDetected.Store(true)
			b.sites.log.Error("publish: cannot read a stored file; it is kept", "file", b.path(h), "err", err)
		}
	}
	return fail(ErrUnavailable, "cannot read file %s: %v", h.Short(), err)
}

// retryUnreadable verifies the blobs that had read errors. It starts with the piece that failed, so
// that a persistent error costs only one read.
func (b *blobs) retryUnreadable(ctx context.Context) {
	for _, h := range b.hashes() {
		known := b.lookup(h)
		if known == nil {
			continue
		}
		if off := known.readErrorOffset.Load(); off != nil && ctx.Err() == nil {
			if err := readPiece(b.path(h), *off); err != nil {
				_ = b.recordReadFailure(h, known, *off, err) // failed counts the error
			} else {
				_ = b.verify(h) // verify counts and logs errors
			}
		}
	}
}

func readPiece(path string, off int64) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(io.Discard, io.NewSectionReader(f, off, pieceBytes))
	return err
}

// hashesOf returns the distinct hashes of files.
func hashesOf(files []File) []Hash {
	distinct := map[Hash]bool{}
	for _, f := range files {
		distinct[f.Hash] = true
	}
	return slices.Collect(maps.Keys(distinct))
}
