package h2

// decode.go reads header blocks (RFC 7541) without allocating: the dynamic table
// lives in one buffer, and the strings of a block in another or in the block itself.

import (
	"errors"
	"unsafe"

	"edgecdn/internal/huffman"
	"edgecdn/server/gate"
)

const (
	// tableBytesMax is the size of the dynamic table that we offer: the default.
	tableBytesMax = 4096
	// entryOverhead is what an entry costs beside its strings (RFC 7541 4.1).
	entryOverhead = 32
	tableEntries  = tableBytesMax / entryOverhead
	// integerMax is far beyond every size that we take.
	integerMax = 1 << 24
)

// errCompression is said of blocks that leave the table in a state unknown to us:
// no later block can be read.
var (
	errCompression     = errors.New("h2: invalid header block")
	errTableSizeUpdate = errors.New("h2: table size update is misplaced, too large or repeated too often")
	errExpansion       = errors.New("h2: header block is far larger than the header size limit")
)

// expansionMax is how many times the size of an acceptable header the lines of a
// block may have together. What is over the size is refused, but decoded for the
// table's sake: a byte of the block may stand for 4 KiB of the table.
const expansionMax = 16

// entry is one of the dynamic table. Its strings are in the arena, name first,
// but for names of the static table.
type entry struct {
	offset, nameLen, valueLen uint16
	static                    uint8 // index of the name in the static table, 0 for none
	valid                     bool  // name and value hold nothing that they must not
}

// decoder holds the dynamic table. The zero value is an empty table.
type decoder struct {
	arena         []byte // live bytes are arena[from:]
	start         int
	entries       []entry // a ring; the newest is at next - 1
	next          int
	count         int
	size          int // as RFC 7541 4.1 counts
	sizeReduction int // tableBytesMax - the size that the client has chosen
}

// line is one decoded field line. Its strings are valid until the next block is
// decoded or the bytes of the block are overwritten.
type fieldLine struct {
	name, value string
	// valid: name and value were found valid before.
	valid bool
}

// decode reads a whole block and adds each of its lines to h, in order.
// Strings go to text, which is returned for reuse.
func (d *decoder) decode(block, text []byte, h *gate.Header) ([]byte, error) {
	text = text[:0]
	for updates := 0; len(block) > 0 && block[0]>>5 == 1; updates++ {
		size, rest, ok := readInteger(block, 5)
		if !ok || size > tableBytesMax || updates == 2 { // RFC 7541 4.2
			return text, errTableSizeUpdate
		}
		d.sizeReduction = tableBytesMax - size
		d.evict(0)
		block = rest
	}
	for left := expansionMax * h.MaxBytes(); len(block) > 0; {
		var l fieldLine
		var err error
		before := len(text)
		if block, text, l, err = d.readLine(block, text); err != nil {
			return text, err
		}
		if left -= len(l.name) + len(l.value); left < 0 {
			return text, errExpansion
		}
		if !h.Add(l.name, l.value, l.valid) {
			text = text[:before] // nobody keeps it
		}
	}
	return text, nil
}

// line reads one field line.
func (d *decoder) readLine(block, text []byte) ([]byte, []byte, fieldLine, error) {
	var l fieldLine
	first := block[0]
	bits := 4
	switch {
	case first&0x80 != 0:
		bits = 7
	case first&0x40 != 0:
		bits = 6
	case first&0x20 != 0:
		return block, text, l, errTableSizeUpdate
	}
	index, block, ok := readInteger(block, bits)
	if !ok {
		return block, text, l, errCompression
	}
	if bits == 7 {
		text, ok = d.lookup(index, text, &l)
		if !ok {
			return block, text, l, errCompression
		}
		return block, text, l, nil
	}
	static := uint8(0)
	switch {
	case index == 0:
		block, text, l.name, ok = readString(block, text)
	case index <= len(staticTable):
		static, l.name = uint8(index), staticTable[index-1].Name
	default:
		text, ok = d.lookup(index, text, &l)
	}
	if !ok {
		return block, text, l, errCompression
	}
	if block, text, l.value, ok = readString(block, text); !ok {
		return block, text, l, errCompression
	}
	l.valid = (static != 0 || gate.ValidName(l.name)) && gate.ValidValue(l.value)
	if bits == 6 {
		d.insert(&l, static)
	}
	return block, text, l, nil
}

// indexed takes a line out of the tables. Strings of the dynamic one are copied:
// what the block inserts may push them out.
func (d *decoder) lookup(index int, text []byte, l *fieldLine) ([]byte, bool) {
	if index == 0 {
		return text, false
	}
	if index <= len(staticTable) {
		f := &staticTable[index-1]
		l.name, l.value, l.valid = f.Name, f.Value, true
		return text, true
	}
	index -= len(staticTable)
	if index > d.count {
		return text, false
	}
	e := &d.entries[(d.next-index)&(len(d.entries)-1)]
	at := len(text)
	text = append(text, d.arena[e.offset:int(e.offset)+int(e.nameLen)+int(e.valueLen)]...)
	l.name, l.value, l.valid = unsafeString(text[at:at+int(e.nameLen)]), unsafeString(text[at+int(e.nameLen):]), e.valid
	if e.static != 0 {
		l.name = staticTable[e.static-1].Name
	}
	return text, true
}

func (d *decoder) insert(l *fieldLine, static uint8) {
	size := len(l.name) + len(l.value) + entryOverhead
	if !d.evict(size) {
		return // RFC 7541 4.4: the table is empty now, and that is no error
	}
	if d.count == len(d.entries) {
		d.growRing()
	}
	name := l.name
	if static != 0 {
		name = ""
	}
	d.makeSpace(len(name) + len(l.value))
	d.entries[d.next&(len(d.entries)-1)] = entry{
		offset: uint16(len(d.arena)), nameLen: uint16(len(name)), valueLen: uint16(len(l.value)), static: static, valid: l.valid,
	}
	d.arena = append(append(d.arena, name...), l.value...)
	d.next++
	d.count++
	d.size += size
}

// evict drops the oldest entries until there is room for size; false where there
// cannot be.
func (d *decoder) evict(size int) bool {
	limit := tableBytesMax - d.sizeReduction
	for d.count > 0 && d.size+size > limit {
		e := &d.entries[(d.next-d.count)&(len(d.entries)-1)]
		name := int(e.nameLen)
		if e.static != 0 {
			name = len(staticTable[e.static-1].Name)
		}
		d.size -= name + int(e.valueLen) + entryOverhead
		d.count--
		d.start = int(e.offset) + int(e.nameLen) + int(e.valueLen)
	}
	if d.count == 0 {
		d.arena, d.start = d.arena[:0], 0
	}
	return size <= limit
}

// growRing doubles the ring, up to what the smallest entries need.
func (d *decoder) growRing() {
	ring := make([]entry, max(8, min(2*len(d.entries), tableEntries)))
	for i := range d.count {
		ring[i] = d.entries[(d.next-d.count+i)&(len(d.entries)-1)]
	}
	d.entries, d.next = ring, d.count
}

// makeSpace lets n bytes be appended to the arena. What is live fits half of its
// largest size, so that moving it is rare.
func (d *decoder) makeSpace(n int) {
	if len(d.arena)+n <= cap(d.arena) {
		return
	}
	live := d.arena[d.start:]
	to := d.arena[:0]
	if limit := 2 * tableBytesMax; 2*(len(live)+n) > cap(d.arena) && cap(d.arena) < limit {
		to = make([]byte, 0, min(max(512, 4*(len(live)+n)), limit))
	}
	to = append(to, live...)
	for i := range d.count {
		d.entries[(d.next-1-i)&(len(d.entries)-1)].offset -= uint16(d.start)
	}
	d.arena, d.start = to, 0
}

// readInteger reads an integer with a prefix of so many bits.
func readInteger(b []byte, bits int) (n int, rest []byte, ok bool) {
	if len(b) == 0 {
		return 0, b, false
	}
	limit := 1<<bits - 1
	n = int(b[0]) & limit
	b = b[1:]
	if n < limit {
		return n, b, true
	}
	for shift := 0; shift < 28 && len(b) > 0; shift += 7 {
		c := b[0]
		b = b[1:]
		n += int(c&0x7f) << shift
		if c < 0x80 {
			return n, b, n <= integerMax
		}
	}
	return 0, b, false
}

// readString reads a string: into text where it is in the Huffman code, else it
// stays in b.
func readString(b, text []byte) (rest, grown []byte, s string, ok bool) {
	coded := len(b) > 0 && b[0]&0x80 != 0
	n, b, ok := readInteger(b, 7)
	if !ok || n > len(b) {
		return b, text, "", false
	}
	if !coded {
		return b[n:], text, unsafeString(b[:n]), true
	}
	at := len(text)
	text, err := huffman.AppendDecode(text, b[:n])
	if err != nil {
		return b, text, "", false
	}
	return b[n:], text, unsafeString(text[at:]), true
}

// view is b as a string, valid as long as nobody writes to b.
func unsafeString(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
