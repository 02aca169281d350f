package store

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
)

// The records of a segment, format version 1. Numbers are little endian. A record starts at a multiple
// of unitBytes. It consists of its head, immediately followed by its body, and zeros that pad the last
// unit.
//
//	prefix   magic u32, crc u32 (CRC-32C of the head from here on), kind u8,
//	         version u8, flags u16, head bytes u32, body bytes u32,
//	         sequence u64, position u64, hash 2 x u64
//	object   length u64, stored, fresh until, keep until 3 x i64, order, URL,
//	         host, fill, body address 5 x u64, slice bytes u32, key bytes u32,
//	         header bytes u32, groups u32, checksums u32; then the groups,
//	         the checksums, the key, the header
//	slice    fill u64, owner u64, number u32, checksums u32; the checksums
//	removal  count u32, unused u32; then (fingerprint, position) 2 x u64 each
//
// The checksum covers the position, so that a misdirected or leftover write is never mistaken for a
// record.
const (
	recordVersion = 1
	recordMagic   = 0x52474445 // "EDGR"

	unitBytes             = 512
	unitBits              = 17
	segmentMax            = unitBytes << unitBits // 64 MiB, the most that a position can address
	addressBits           = 26                    // bits of a byte offset in a segment
	blockBytes            = 64 << 10              // body bytes per checksum
	sliceMax              = 1 << 20               // limit for the body bytes in one record
	prefixBytes           = 52
	objectHeadFixedBytes  = prefixBytes + 9*8 + 5*4
	sliceHeadFixedBytes   = prefixBytes + 2*8 + 2*4
	removalHeadFixedBytes = prefixBytes + 8

	headMax     = headMask * unitBytes
	keyMax      = 64<<10 - 1
	groupsMax   = 4096
	removalsMax = 2048
)

type recordKind uint8

const (
	kindObject  recordKind = 1 // an object's header, and its body if that is small
	kindSlice   recordKind = 2 // part of a large body
	kindRemoval recordKind = 3 // a list of removed records
)

// flagExternalBody means that the body is at the body address, not after the head.
const flagExternalBody = 1

var (
	errNoRecord = errors.New("invalid record")
	castagnoli  = crc32.MakeTable(crc32.Castagnoli)
)

// recordPrefix holds the fields with which every record begins.
type recordPrefix struct {
	kind      recordKind
	flags     uint16
	headBytes int
	bodyBytes int
	sequence  uint64
	position  uint64 // segment id and unit
	hash      Hash
}

// units returns the record's length in units.
func (p *recordPrefix) units() int { return unitsOf(p.headBytes + p.bodyBytes) }

func unitsOf(bytes int) int { return (bytes + unitBytes - 1) / unitBytes }

// objectHead is the decoded head of an object's record.
type objectHead struct {
	recordPrefix
	meta        Meta
	key         string
	fillID      uint64 // identifies the slices; 0 if the body is one piece
	bodyAddress uint64 // location of the body if flagExternalBody is set
	sliceBytes  int    // length of every slice but the last
	checksums   []uint32
}

type sliceHead struct {
	recordPrefix
	fillID, keyFingerprint uint64 // keyFingerprint is the fingerprint of the object's key
	number                 int
	checksums              []uint32
}

// removal records that the fingerprint's record at position, or an earlier one, was removed.
type removal struct{ fingerprint, position uint64 }

// checksums appends the CRC-32C of each block of body.
func checksums(dst []uint32, body []byte) []uint32 {
	for len(body) > 0 {
		n := min(len(body), blockBytes)
		dst = append(dst, crc32.Checksum(body[:n], castagnoli))
		body = body[n:]
	}
	return dst
}

func blocksOf(bytes int64) int { return int((bytes + blockBytes - 1) / blockBytes) }

func appendPrefix(b []byte, p *recordPrefix) []byte {
	b = binary.LittleEndian.AppendUint32(b, recordMagic)
	b = append(b, 0, 0, 0, 0, byte(p.kind), recordVersion)
	b = binary.LittleEndian.AppendUint16(b, p.flags)
	b = binary.LittleEndian.AppendUint32(b, 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(p.bodyBytes))
	b = append(b, make([]byte, 16)...) // sequence and position, set by stamp
	b = binary.LittleEndian.AppendUint64(b, p.hash.Hi)
	return binary.LittleEndian.AppendUint64(b, p.hash.Lo)
}

// finalizeHead completes an encoded head with its length, sequence number, position and checksum.
func finalizeHead(head []byte, position, sequence uint64) {
	binary.LittleEndian.PutUint32(head[12:], uint32(len(head)))
	binary.LittleEndian.PutUint64(head[20:], sequence)
	binary.LittleEndian.PutUint64(head[28:], position)
	binary.LittleEndian.PutUint32(head[4:], crc32.Checksum(head[8:], castagnoli))
}

// encodeObject encodes the head of an object; the caller must stamp it. It returns ErrTooLarge if the
// head does not fit in a record.
func encodeObject(h *objectHead) ([]byte, error) {
	m := &h.meta
	size := objectHeadFixedBytes + 8*len(m.Groups) + 4*len(h.checksums) + len(h.key) + len(m.Header)
	if len(h.key) > keyMax || len(m.Header) > HeaderMax || len(m.Groups) > groupsMax || size > headMax {
		return nil, ErrTooLarge
	}
	h.kind = kindObject
	b := appendPrefix(make([]byte, 0, size), &h.recordPrefix)
	for _, v := range [...]uint64{uint64(m.Length), uint64(m.Stored), uint64(m.FreshUntil), uint64(m.KeepUntil),
		m.Order, m.URL, m.Host, h.fillID, h.bodyAddress} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	for _, v := range [...]int{h.sliceBytes, len(h.key), len(m.Header), len(m.Groups), len(h.checksums)} {
		b = binary.LittleEndian.AppendUint32(b, uint32(v))
	}
	for _, g := range m.Groups {
		b = binary.LittleEndian.AppendUint64(b, g)
	}
	for _, s := range h.checksums {
		b = binary.LittleEndian.AppendUint32(b, s)
	}
	b = append(b, h.key...)
	return append(b, m.Header...), nil
}

func encodeSlice(h *sliceHead) []byte {
	h.kind = kindSlice
	b := appendPrefix(make([]byte, 0, sliceHeadFixedBytes+4*len(h.checksums)), &h.recordPrefix)
	b = binary.LittleEndian.AppendUint64(b, h.fillID)
	b = binary.LittleEndian.AppendUint64(b, h.keyFingerprint)
	b = binary.LittleEndian.AppendUint32(b, uint32(h.number))
	b = binary.LittleEndian.AppendUint32(b, uint32(len(h.checksums)))
	for _, s := range h.checksums {
		b = binary.LittleEndian.AppendUint32(b, s)
	}
	return b
}

func encodeRemovals(removals []removal) []byte {
	b := appendPrefix(make([]byte, 0, removalHeadFixedBytes+16*len(removals)), &recordPrefix{kind: kindRemoval})
	b = binary.LittleEndian.AppendUint32(b, uint32(len(removals)))
	b = append(b, 0, 0, 0, 0)
	for _, r := range removals {
		b = binary.LittleEndian.AppendUint64(b, r.fingerprint)
		b = binary.LittleEndian.AppendUint64(b, r.position)
	}
	return b
}

// decodePrefix decodes the prefix at the start of b, which includes the head's length. It reads only
// prefixBytes and does not verify the checksum.
func decodePrefix(b []byte) (recordPrefix, error) {
	var p recordPrefix
	if len(b) < prefixBytes || binary.LittleEndian.Uint32(b) != recordMagic || b[9] != recordVersion {
		return p, errNoRecord
	}
	p.kind = recordKind(b[8])
	p.flags = binary.LittleEndian.Uint16(b[10:])
	head, body := binary.LittleEndian.Uint32(b[12:]), binary.LittleEndian.Uint32(b[16:])
	if head < prefixBytes || head > headMax || body > sliceMax {
		return p, errNoRecord
	}
	p.headBytes, p.bodyBytes = int(head), int(body)
	p.sequence = binary.LittleEndian.Uint64(b[20:])
	p.position = binary.LittleEndian.Uint64(b[28:])
	p.hash.Hi = binary.LittleEndian.Uint64(b[36:])
	p.hash.Lo = binary.LittleEndian.Uint64(b[44:])
	return p, nil
}

// decodeHead reads the prefix and verifies the whole head against its checksum
// and against the position it was read from.
func decodeHead(b []byte, position uint64) (recordPrefix, []byte, error) {
	p, err := decodePrefix(b)
	if err != nil {
		return p, nil, err
	}
	if p.headBytes > len(b) || p.position != position ||
		binary.LittleEndian.Uint32(b[4:]) != crc32.Checksum(b[8:p.headBytes], castagnoli) {
		return p, nil, errNoRecord
	}
	return p, b[prefixBytes:p.headBytes], nil
}

// decodeObject decodes a verified head. The result shares no memory with rest.
func decodeObject(p recordPrefix, rest []byte) (*objectHead, error) {
	if p.kind != kindObject || len(rest) < objectHeadFixedBytes-prefixBytes {
		return nil, errNoRecord
	}
	h := &objectHead{recordPrefix: p}
	m := &h.meta
	word := func(i int) uint64 { return binary.LittleEndian.Uint64(rest[8*i:]) }
	m.Length = int64(word(0))
	m.Stored, m.FreshUntil, m.KeepUntil = int64(word(1)), int64(word(2)), int64(word(3))
	m.Order, m.URL, m.Host = word(4), word(5), word(6)
	h.fillID, h.bodyAddress = word(7), word(8)
	count := func(i int) int { return int(binary.LittleEndian.Uint32(rest[72+4*i:])) }
	h.sliceBytes = count(0)
	keyBytes, headerBytes, groups, sums := count(1), count(2), count(3), count(4)
	rest = rest[objectHeadFixedBytes-prefixBytes:]
	if keyBytes > keyMax || headerBytes > HeaderMax || groups > groupsMax || sums > sliceMax/blockBytes ||
		len(rest) != 8*groups+4*sums+keyBytes+headerBytes {
		return nil, errNoRecord
	}
	if groups > 0 {
		m.Groups = make([]uint64, groups)
		for i := range m.Groups {
			m.Groups[i] = binary.LittleEndian.Uint64(rest[8*i:])
		}
	}
	rest = rest[8*groups:]
	h.checksums = decodeSums(rest, sums)
	rest = rest[4*sums:]
	h.key = string(rest[:keyBytes])
	m.Header = append([]byte{}, rest[keyBytes:]...)
	return h, h.check()
}

func decodeSums(b []byte, n int) []uint32 {
	if n == 0 {
		return nil
	}
	sums := make([]uint32, n)
	for i := range sums {
		sums[i] = binary.LittleEndian.Uint32(b[4*i:])
	}
	return sums
}

// check returns an error if the head's fields are inconsistent.
func (h *objectHead) check() error {
	switch {
	case h.meta.Length < 0:
	case h.fillID != 0: // sliced
		if h.bodyBytes == 0 && len(h.checksums) == 0 && h.sliceBytes > 0 && h.sliceBytes <= sliceMax &&
			h.sliceBytes%blockBytes == 0 && h.meta.Length/int64(h.sliceBytes) < math.MaxInt32 {
			return nil
		}
	case h.meta.Length > sliceMax || len(h.checksums) != blocksOf(h.meta.Length):
	case h.flags&flagExternalBody != 0:
		if h.bodyBytes == 0 {
			return nil
		}
	case int64(h.bodyBytes) == h.meta.Length:
		return nil
	}
	return errNoRecord
}

func decodeSlice(p recordPrefix, rest []byte) (*sliceHead, error) {
	if p.kind != kindSlice || len(rest) < sliceHeadFixedBytes-prefixBytes {
		return nil, errNoRecord
	}
	h := &sliceHead{
		recordPrefix:   p,
		fillID:         binary.LittleEndian.Uint64(rest),
		keyFingerprint: binary.LittleEndian.Uint64(rest[8:]),
		number:         int(binary.LittleEndian.Uint32(rest[16:])),
	}
	sums := int(binary.LittleEndian.Uint32(rest[20:]))
	rest = rest[sliceHeadFixedBytes-prefixBytes:]
	if sums != blocksOf(int64(p.bodyBytes)) || len(rest) != 4*sums {
		return nil, errNoRecord
	}
	h.checksums = decodeSums(rest, sums)
	return h, nil
}

func decodeRemovals(p recordPrefix, rest []byte) ([]removal, error) {
	if p.kind != kindRemoval || p.bodyBytes != 0 || len(rest) < removalHeadFixedBytes-prefixBytes {
		return nil, errNoRecord
	}
	n := int(binary.LittleEndian.Uint32(rest))
	rest = rest[removalHeadFixedBytes-prefixBytes:]
	if n > removalsMax || len(rest) != 16*n {
		return nil, errNoRecord
	}
	removals := make([]removal, n)
	for i := range removals {
		removals[i] = removal{binary.LittleEndian.Uint64(rest[16*i:]), binary.LittleEndian.Uint64(rest[16*i+8:])}
	}
	return removals, nil
}
