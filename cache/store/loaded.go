package store

// loaded.go reads a small body from the page cache into a buffer. Connections that cannot use sendfile,
// such as those with TLS, then send it like a memory hit.

import (
	"errors"
	"hash/crc32"
	"syscall"

	"edgecdn/internal/buffers"
)

const (
	// LoadMax is the largest body that Load reads.
	LoadMax = 128 << 10
	// loadedBytesMax limits the total size of loaded bodies, which slow clients may hold for a long
	// time.
	loadedBytesMax = 16 << 20
)

// A loadedBody is a verified copy of a body on disk.
type loadedBody struct {
	tiered *Tiered
	buffer *buffers.Sized
}

// Load replaces s, which LookupFile found on disk, with a reference whose Bytes method returns the
// body. It never waits for the disk. If it reports false, it returns s unchanged, and the caller should
// use Open.
func (t *Tiered) Load(s Stored) (Stored, bool) {
	from, ok := s.src.(*diskBody)
	if !ok || from.length > LoadMax || len(from.pieces) != 1 {
		return s, false
	}
	body := &loadedBody{t, buffers.GetSized(int(from.length))}
	body.buffer.B = body.buffer.B[:from.length]
	if t.loadedBytes.Add(int64(cap(body.buffer.B))) > loadedBytesMax {
		t.stats.loadsRefused.Add(1)
	} else if from.volume.readCached(from.pieces[0], body.buffer.B) {
		from.release()
		s.src = body
		return s, true
	}
	body.release()
	return s, false
}

// readCached reads and verifies a whole piece if that needs no disk I/O. It leaves errors to readPiece,
// which counts them and removes damaged objects.
func (v *volume) readCached(pc *bodyPiece, p []byte) bool {
	e := extent{seg: pc.seg, off: pc.off, n: int64(len(p))}
	if pc.seg.hadReadAhead.Load() || len(pc.checksums) != blocksOf(e.n) || !e.inPageCache() || !v.reader.beginCachedRead() {
		return false
	}
	_, err := pc.seg.readWith(file.readNow, p, e.off)
	v.reader.endRead(false)
	if err != nil {
		return false
	}
	for i, sum := range pc.checksums {
		if crc32.Checksum(p[i*blockBytes:min((i+1)*blockBytes, len(p))], castagnoli) != sum {
			return false
		}
	}
	v.stats.bytesRead.Add(e.n)
	return true
}

func (b *loadedBody) bytes() []byte { return b.buffer.B }

// ReadAt implements io.ReaderAt.
func (b *loadedBody) ReadAt(p []byte, off int64) (int, error) { return readAt(b.buffer.B, p, off) }

func (b *loadedBody) sendTo(syscall.RawConn, int64, int64, bool) (int64, error) {
	return 0, errors.ErrUnsupported
}

func (b *loadedBody) release() {
	b.tiered.loadedBytes.Add(-int64(cap(b.buffer.B)))
	b.buffer.Release()
}
