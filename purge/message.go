package purge

// message.go is what nodes tell each other about purges. A message has a version
// and a kind before it; what is newer is counted and left.

import (
	"encoding/binary"
	"fmt"
	"slices"

	"edgecdn/cache/purged"
)

const (
	messageVersion = 1

	// messageBytesMax bounds a message: what a stream takes.
	messageBytesMax = 256 << 10
	// partBytes of an entry too large for a message go in one; a smaller entry is
	// sent whole.
	partBytes = 128 << 10
	// entriesMax bounds those of one message.
	entriesMax = 4096
)

// Kinds of messages.
const (
	kindPosition     uint8 = iota + 1 // how far the sender is
	kindEntries                       // entries, of any logs
	kindRequest                       // asks for the entries of a log behind a number
	kindPart                          // a part of one large entry
	kindCountRequest                  // asks what a purge has met
	kindCount                         // answers that
	kindComparison                    // a position for one process; earlier releases cannot read it
)

// message is any of them; which fields count depends on kind.
type message struct {
	kind       uint8
	position   positionMessage
	entries    []Entry
	rawEntries [][]byte // of entries, as they came
	id         EntryID  // of sayWant what the asker has, else an entry
	offset     uint64   // of sayWant and sayPart: where in the entry
	total      uint64   // of sayPart: the entry's length
	part       []byte
	count      purged.Count
}

// positionMessage says how far its sender is.
type positionMessage struct {
	ownLog Incarnation // the sender's source ID
	full   bool        // it lists all logs in which the receiver may be behind
	fenced bool
	time   int64 // the sender's clock, in milliseconds since 1970
	logs   []logPosition
	// comparison marks kindComparison. If full, it lists the logs that the process with the
	// source ID to has not confirmed; if to is zero, it is complete for any process.
	comparison bool
	to         Incarnation
}

// logPosition is how far the sender is with one log: it has applied all up to
// number, its own log can give those behind floor, and while it is fenced it stays so
// until it has applied all up to goal. age is how long it has been at number.
type logPosition struct {
	log                 Incarnation
	number, floor, goal uint64
	age                 uint64 // milliseconds
	// quiet is how long ago the log's last purge was made. Only kindComparison has it; otherwise it is age.
	lastPurgeAge uint64
}

func messageHeader(kind uint8) []byte { return []byte{messageVersion, kind} }

const (
	flagFull   = 1
	flagFenced = 2
)

func (p *positionMessage) encode() []byte {
	b := messageHeader(kindPosition)
	if p.comparison {
		b = append(messageHeader(kindComparison), p.to[:]...)
	}
	b = append(b, p.ownLog[:]...)
	var flags byte
	if p.full {
		flags |= flagFull
	}
	if p.fenced {
		flags |= flagFenced
	}
	b = append(b, flags)
	b = binary.LittleEndian.AppendUint64(b, uint64(p.time))
	b = binary.AppendUvarint(slices.Grow(b, 32*len(p.logs)), uint64(len(p.logs)))
	for _, l := range p.logs {
		b = append(b, l.log[:]...)
		for _, v := range [...]uint64{l.number, l.floor, l.goal, l.age} {
			b = binary.AppendUvarint(b, v)
		}
		if p.comparison {
			b = binary.AppendUvarint(b, l.lastPurgeAge)
		}
	}
	return b
}

// encodeEntries makes messages of entries, none longer than bytesMax but where one
// entry is.
func encodeEntries(rawEntries [][]byte, bytesMax int) (messages [][]byte) {
	const overhead = 2 + binary.MaxVarintLen16
	for len(rawEntries) > 0 {
		n, size := 0, overhead
		for n < len(rawEntries) && n < entriesMax && (n == 0 || size+len(rawEntries[n])+binary.MaxVarintLen32 <= bytesMax) {
			size += len(rawEntries[n]) + binary.MaxVarintLen32
			n++
		}
		b := append(make([]byte, 0, size), messageHeader(kindEntries)...)
		b = binary.AppendUvarint(b, uint64(n))
		for _, raw := range rawEntries[:n] {
			b = append(binary.AppendUvarint(b, uint64(len(raw))), raw...)
		}
		messages, rawEntries = append(messages, b), rawEntries[n:]
	}
	return messages
}

// whole tells whether an entry fits into one message.
func fitsInMessage(raw []byte) bool { return len(raw) < messageBytesMax-64 }

func appendEntryID(b []byte, id EntryID) []byte {
	return binary.AppendUvarint(append(b, id.Log[:]...), id.Number)
}

func encodeRequest(after EntryID, offset uint64) []byte {
	return binary.AppendUvarint(appendEntryID(messageHeader(kindRequest), after), offset)
}

func encodePart(id EntryID, total, offset uint64, part []byte) []byte {
	b := appendEntryID(messageHeader(kindPart), id)
	b = binary.AppendUvarint(binary.AppendUvarint(b, total), offset)
	return append(b, part...)
}

func encodeCountRequest(id EntryID) []byte { return appendEntryID(messageHeader(kindCountRequest), id) }

// The stages of a count. Older releases read every stage but countedAll as unfinished.
const (
	countedAll    = 1
	countedMemory = 2
)

func encodeCount(id EntryID, c purged.Count) []byte {
	b := appendEntryID(messageHeader(kindCount), id)
	flag := byte(0)
	if c.Counted {
		flag = countedAll
	} else if c.MemoryCounted {
		flag = countedMemory
	}
	return binary.AppendUvarint(binary.AppendUvarint(append(b, flag), uint64(c.Memory)), uint64(c.Disk))
}

// decodeMessage reads any message, all of b. It returns errNewer or errDamaged,
// wrapped. What it returns shares b.
func decodeMessage(b []byte) (message, error) {
	var m message
	d := decoder{rest: b}
	if version := d.byte(); version != messageVersion && !d.bad {
		return m, fmt.Errorf("purge: message of version %d %w", version, errNewer)
	}
	m.kind = d.byte()
	switch m.kind {
	case kindPosition:
		d.position(&m.position, activeLogsMax)
	case kindComparison:
		m.position.comparison = true
		d.copy(m.position.to[:])
		d.position(&m.position, 2*logsMax)
	case kindEntries:
		if err := d.entries(&m); err != nil {
			return message{}, err
		}
	case kindRequest:
		m.id, m.offset = d.entryID(), d.uvarint(EntryBytesMax)
	case kindPart:
		m.id, m.total, m.offset = d.entryID(), d.uvarint(EntryBytesMax), d.uvarint(EntryBytesMax)
		m.part, d.rest = d.rest, nil
		d.bad = d.bad || len(m.part) == 0 || m.offset+uint64(len(m.part)) > m.total
	case kindCountRequest:
		m.id = d.entryID()
	case kindCount:
		m.id = d.entryID()
		stage := d.byte()
		m.count.Counted, m.count.MemoryCounted = stage == countedAll, stage == countedAll || stage == countedMemory
		m.count.Memory, m.count.Disk = int64(d.uvarint(1<<62)), int64(d.uvarint(1<<62))
	default:
		d.bad = true
	}
	if d.bad || len(d.rest) > 0 {
		return message{}, fmt.Errorf("purge: message %w", errDamaged)
	}
	return m, nil
}

// numberMax bounds what a peer may claim.
const numberMax = 1 << 62

func (d *decoder) entryID() (id EntryID) {
	d.copy(id.Log[:])
	id.Number = d.uvarint(numberMax)
	return id
}

func (d *decoder) position(p *positionMessage, limit uint64) {
	d.copy(p.ownLog[:])
	flags := d.byte()
	d.bad = d.bad || flags > flagFull|flagFenced
	p.full, p.fenced = flags&flagFull != 0, flags&flagFenced != 0
	p.time = int64(d.uint64())
	n := d.uvarint(limit)
	for p.logs = slices.Grow(p.logs, int(n)); n > 0 && !d.bad; n-- {
		var l logPosition
		d.copy(l.log[:])
		l.number, l.floor, l.goal, l.age = d.uvarint(numberMax), d.uvarint(numberMax), d.uvarint(numberMax), d.uvarint(numberMax)
		if l.lastPurgeAge = l.age; p.comparison {
			l.lastPurgeAge = d.uvarint(numberMax)
		}
		d.bad = d.bad || l.floor > l.number || l.log == Incarnation{}
		p.logs = append(p.logs, l)
	}
}

func (d *decoder) entries(m *message) error {
	for n := d.uvarint(entriesMax); n > 0 && !d.bad; n-- {
		raw := d.take(d.uvarint(EntryBytesMax))
		if d.bad {
			break
		}
		e, err := decodeEntry(raw)
		if err != nil {
			return err
		}
		if e.Source.Log == (Incarnation{}) || e.Source.Number == 0 || e.Source.Number > numberMax {
			d.bad = true
			break
		}
		m.entries, m.rawEntries = append(m.entries, e), append(m.rawEntries, raw)
	}
	return nil
}
