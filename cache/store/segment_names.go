package store

// segment_names.go keeps the names of a segment's objects in one block, so that a sweep need not read
// their heads. The block is only an aid: a sweep reads the heads if it is missing or damaged.
//
// It lies between the last record and the table:
//
//	block   CRC-32C u32 of the segment's table and the names, length u32; then the names of each object
//	        record, in the order of the table
//	names   order, URL, host 3 x u64, stripe u16, header bytes u16, start of the header 2 bytes,
//	        groups u16; then the groups

import (
	"encoding/binary"
	"hash/crc32"
	"math"
)

const (
	namesPrefixBytes = 8
	namesFixedBytes  = 32
)

// Names is what a sweep knows about an object on disk without reading it.
type Names struct {
	// Meta has only Order, URL, Host and Groups.
	Meta Meta
	// The first bytes of the header, and its length up to 65,535.
	HeaderStart [2]byte
	HeaderBytes int

	stripeHash Hash // has enough bits of the key's hash to select its stripe
}

// appendNames appends the names of a record, if it is an object. rest is its valid head after the prefix.
func appendNames(b []byte, p *recordPrefix, rest []byte) []byte {
	if p.kind != kindObject {
		return b
	}
	const orderAt, headerBytesAt, groupsAt = 4 * 8, 9*8 + 2*4, 9*8 + 3*4
	headerBytes, groups := int(binary.LittleEndian.Uint32(rest[headerBytesAt:])), binary.LittleEndian.Uint32(rest[groupsAt:])
	var start [2]byte
	copy(start[:], rest[len(rest)-headerBytes:])
	b = append(b, rest[orderAt:][:3*8]...)
	b = binary.LittleEndian.AppendUint16(b, uint16(p.hash.Lo))
	b = binary.LittleEndian.AppendUint16(b, uint16(min(headerBytes, math.MaxUint16)))
	b = binary.LittleEndian.AppendUint16(append(b, start[:]...), uint16(groups))
	return append(b, rest[objectHeadFixedBytes-prefixBytes:][:8*groups]...)
}

// decode sets n to the first names in b and returns the rest, or reports that there are none.
func (n *Names) decode(b []byte) (rest []byte, ok bool) {
	if len(b) < namesFixedBytes {
		return nil, false
	}
	end := namesFixedBytes + 8*int(binary.LittleEndian.Uint16(b[30:]))
	if len(b) < end {
		return nil, false
	}
	m := &n.Meta
	m.Order, m.URL, m.Host = binary.LittleEndian.Uint64(b), binary.LittleEndian.Uint64(b[8:]), binary.LittleEndian.Uint64(b[16:])
	n.stripeHash.Lo = uint64(binary.LittleEndian.Uint16(b[24:]))
	n.HeaderBytes, n.HeaderStart = int(binary.LittleEndian.Uint16(b[26:])), [2]byte(b[28:])
	m.Groups = m.Groups[:0]
	for at := namesFixedBytes; at < end; at += 8 {
		m.Groups = append(m.Groups, binary.LittleEndian.Uint64(b[at:]))
	}
	return b[end:], true
}

// trailerBytes returns the size of what follows a segment's records: names, table and footer.
func trailerBytes(records, nameBytes int) int64 {
	return int64(unitsOf(namesPrefixBytes+nameBytes)*unitBytes + tableBytes(records))
}

// encodeTrailer returns names, table and footer for a segment whose records end at off.
func encodeTrailer(id uint64, off int64, entries []tableEntry, names []byte) []byte {
	size := trailerBytes(len(entries), len(names))
	if off+size > segmentMax { // an older release has left no space for the names
		return encodeTable(id, off, entries)
	}
	b := make([]byte, int(size)-tableBytes(len(entries)), size)
	binary.LittleEndian.PutUint32(b, namesChecksum(id, entries, names))
	binary.LittleEndian.PutUint32(b[4:], uint32(len(names)))
	copy(b[namesPrefixBytes:], names)
	return append(b, encodeTable(id, off+int64(len(b)), entries)...)
}

// namesChecksum also covers the ID and the entries, so that names are never applied to other records.
func namesChecksum(id uint64, entries []tableEntry, names []byte) uint32 {
	table := encodeTable(id, 0, entries)[:len(entries)*tableEntrySize]
	return crc32.Update(crc32.Update(uint32(id), castagnoli, table), castagnoli, names)
}

// namesExtent returns the space between the records of a sealed segment and its table.
func namesExtent(seg *segment, entries []tableEntry) extent {
	off := int64(unitBytes)
	if n := len(entries); n > 0 {
		off *= int64(entries[n-1].unit() + entries[n-1].units())
	}
	return extent{seg: seg, off: off, n: seg.writtenBytes.Load() - int64(tableBytes(len(entries))) - off}
}

// readNames returns the names of a sealed segment, or nil if they are missing, unreadable or damaged.
func (v *volume) readNames(seg *segment, entries []tableEntry) []byte {
	e := namesExtent(seg, entries)
	b := make([]byte, e.n)
	if e.n == 0 || v.reader.read(e, b) != nil {
		return nil
	}
	names := b[namesPrefixBytes:]
	names = names[:min(len(names), int(binary.LittleEndian.Uint32(b[4:])))]
	if binary.LittleEndian.Uint32(b) != namesChecksum(seg.id, entries, names) {
		return nil
	}
	return names
}
