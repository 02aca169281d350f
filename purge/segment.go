package purge

// segment.go encodes segment files. A segment is a header followed by frames. Each frame is written in
// one call and synced before the next, so only the last frame of the last segment can be torn.

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"path/filepath"
	"strconv"
	"strings"
)

const (
	segmentMagic       = "EDGEPRGS"
	segmentVersion     = 1
	segmentHeaderBytes = 64
	segmentSuffix      = ".log"

	// frameMagic cannot occur in text, because none of its bytes is valid in UTF-8.
	frameMagic       = "\xf5\xfa\xc1\xfe"
	frameHeaderBytes = 12 // magic, length u32, CRC32C u32
	// frameBytesMax limits a frame. It allows for a batch of entries plus one of the maximum size.
	frameBytesMax = 2 * EntryBytesMax
)

// Frame kinds, stored in the first byte of the payload.
const (
	// frameEntries holds a count, the length-prefixed entries, and then for each entry the time when
	// this node applied it (u64, Unix ms). Old frames omit the times.
	frameEntries = 1
	frameSwept   = 2 // the sweep's progress; see appendSweepRecord
	frameKept    = 3 // in no segment; see encodeKept
)

// segmentHeader starts a segment. firstLocalNumber is the local number of its first entry. Entries from
// that number on in an older segment were never acknowledged, and are ignored.
type segmentHeader struct {
	incarnation                Incarnation
	sequence, firstLocalNumber uint64
}

// encode returns the header's bytes: magic 8, version u16, zero u16, incarnation 16, sequence u64,
// first u64, zero padding to offset 60, CRC32C of the preceding bytes u32.
func (h *segmentHeader) encode() []byte {
	b := make([]byte, segmentHeaderBytes)
	copy(b, segmentMagic)
	binary.LittleEndian.PutUint16(b[8:], segmentVersion)
	copy(b[12:], h.incarnation[:])
	binary.LittleEndian.PutUint64(b[28:], h.sequence)
	binary.LittleEndian.PutUint64(b[36:], h.firstLocalNumber)
	binary.LittleEndian.PutUint32(b[60:], crc32.Checksum(b[:60], castagnoli))
	return b
}

func decodeHeader(b []byte) (h segmentHeader, err error) {
	if len(b) < segmentHeaderBytes || string(b[:8]) != segmentMagic ||
		binary.LittleEndian.Uint32(b[60:]) != crc32.Checksum(b[:60], castagnoli) {
		return h, fmt.Errorf("header %w", errDamaged)
	}
	if version := binary.LittleEndian.Uint16(b[8:]); version != segmentVersion {
		return h, fmt.Errorf("of version %d %w", version, errNewerVersion)
	}
	copy(h.incarnation[:], b[12:])
	h.sequence = binary.LittleEndian.Uint64(b[28:])
	h.firstLocalNumber = binary.LittleEndian.Uint64(b[36:])
	return h, nil
}

func segmentName(sequence uint64) string { return fmt.Sprintf("%016x%s", sequence, segmentSuffix) }

func segmentPath(dir string, sequence uint64) string {
	return filepath.Join(dir, segmentName(sequence))
}

func parseSegmentName(name string) (uint64, bool) {
	digits, ok := strings.CutSuffix(name, segmentSuffix)
	sequence, err := strconv.ParseUint(digits, 16, 64)
	return sequence, ok && err == nil && segmentName(sequence) == name
}

// frameChecksum returns a frame's checksum. It covers the log's incarnation and the offset as well as
// the payload, so that neither blocks of an old file nor user-supplied targets can pass for a frame.
func frameChecksum(log Incarnation, offset int64, payload []byte) uint32 {
	var at [8]byte
	binary.LittleEndian.PutUint64(at[:], uint64(offset))
	sum := crc32.Update(0, castagnoli, log[:])
	return crc32.Update(crc32.Update(sum, castagnoli, at[:]), castagnoli, payload)
}

// beginFrame appends a frame header and the kind. finishFrame completes the header.
func beginFrame(b []byte, kind byte) []byte {
	b = append(b, frameMagic...)
	return append(append(b, make([]byte, frameHeaderBytes-len(frameMagic))...), kind)
}

// finishFrame sets the length and checksum of the frame in b, which will be written at offset.
func finishFrame(b []byte, log Incarnation, offset int64) {
	payload := b[frameHeaderBytes:]
	binary.LittleEndian.PutUint32(b[4:], uint32(len(payload)))
	binary.LittleEndian.PutUint32(b[8:], frameChecksum(log, offset, payload))
}

// frameAt returns the payload of the frame at offset in a segment, and reports whether that frame is
// intact.
func frameAt(segment []byte, log Incarnation, offset int64) ([]byte, bool) {
	b := segment[offset:]
	if len(b) <= frameHeaderBytes || string(b[:len(frameMagic)]) != frameMagic {
		return nil, false
	}
	length := int64(binary.LittleEndian.Uint32(b[4:]))
	if length == 0 || length > frameBytesMax || length > int64(len(b)-frameHeaderBytes) {
		return nil, false
	}
	payload := b[frameHeaderBytes : frameHeaderBytes+length]
	return payload, binary.LittleEndian.Uint32(b[8:]) == frameChecksum(log, offset, payload)
}

// hasFrameAfter reports whether an intact frame starts anywhere after offset. If so, the bad data at
// offset is damage, not a torn write.
func hasFrameAfter(segment []byte, log Incarnation, offset int64) bool {
	for at := offset + 1; at < int64(len(segment)); at++ {
		i := bytes.Index(segment[at:], []byte(frameMagic))
		if i < 0 {
			return false
		}
		at += int64(i)
		if _, ok := frameAt(segment, log, at); ok {
			return true
		}
	}
	return false
}

// sweepRecord is the payload of a frameSwept.
type sweepRecord struct {
	order  uint64 // the sweep has passed all purges up to this order
	boot   uint64 // the boot in which it did so
	at     int64  // Unix milliseconds
	counts []sweepCount
}

type sweepCount struct {
	number, memoryMatches, diskMatches uint64
	countsKnown                        bool // false if the counts are unknown
}

func appendSweepRecord(b []byte, n *sweepRecord) []byte {
	for _, v := range [...]uint64{n.order, n.boot, uint64(n.at)} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	b = binary.AppendUvarint(b, uint64(len(n.counts)))
	for _, c := range n.counts {
		b = binary.AppendUvarint(b, c.number)
		if !c.countsKnown {
			b = append(b, 0)
			continue
		}
		b = binary.AppendUvarint(append(b, 1), c.memoryMatches)
		b = binary.AppendUvarint(b, c.diskMatches)
	}
	return b
}

func decodeSweepRecord(b []byte) (sweepRecord, error) {
	d := decoder{rest: b}
	n := sweepRecord{order: d.uint64(), boot: d.uint64(), at: int64(d.uint64())}
	for left := d.uvarint(uint64(len(b))); left > 0 && !d.failed; left-- {
		c := sweepCount{number: d.uvarint(math.MaxUint64)}
		switch d.byte() {
		case 0:
		case 1:
			c.memoryMatches, c.diskMatches, c.countsKnown = d.uvarint(math.MaxInt64), d.uvarint(math.MaxInt64), true
		default:
			d.failed = true
		}
		n.counts = append(n.counts, c)
	}
	if d.failed || len(d.rest) > 0 {
		return sweepRecord{}, fmt.Errorf("sweep record %w", errDamaged)
	}
	return n, nil
}
