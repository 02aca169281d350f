package purge

// entry.go encodes one purge, for the log and for peers.

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"time"
	"uuid"

	"edgecdn/cache/purged"
)

// ID identifies a purge. It is a version 7 UUID (RFC 9562 5.7), so the IDs of one log sort by creation
// time.
type ID [16]byte

// String returns the standard 36-character form, which sorts in the same order as the ID.
func (id ID) String() string { return uuid.UUID(id).String() }

// ParseID parses an ID. It accepts only the exact form that String returns.
func ParseID(text string) (ID, bool) {
	id, err := uuid.Parse(text)
	if err != nil || id.String() != text {
		return ID{}, false
	}
	return ID(id), true
}

// MarshalText implements encoding.TextMarshaler.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (id *ID) UnmarshalText(text []byte) error {
	parsed, ok := ParseID(string(text))
	if !ok {
		return fmt.Errorf("purge: %.40q is not a valid purge ID", text)
	}
	*id = parsed
	return nil
}

// Incarnation identifies a log. That is either the log files in a data directory, which get a new
// incarnation if they are lost, or the purges numbered by one process (see source.go).
type Incarnation [16]byte

// String returns the incarnation in hexadecimal.
func (i Incarnation) String() string { return hex.EncodeToString(i[:]) }

// MarshalText implements encoding.TextMarshaler.
func (i Incarnation) MarshalText() ([]byte, error) { return []byte(i.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (i *Incarnation) UnmarshalText(text []byte) error {
	if len(text) != hex.EncodedLen(len(i)) {
		return fmt.Errorf("purge: %.40q is not a valid log ID", text)
	}
	_, err := hex.Decode(i[:], text)
	return err
}

// EntryID identifies an entry across the cluster, by the log that first recorded it and its number
// there. Numbers start at 1 and have no gaps.
type EntryID struct {
	// ID of the purge log that first recorded the purge. A node has a new one after each start.
	Log    Incarnation `json:"log"`
	Number uint64      `json:"number"` // The purge's position in that log.
}

// Entry is a purge as stored in the log.
type Entry struct {
	ID     ID
	Source EntryID
	// Order is the local order at which this node applied it.
	Order  uint64
	Time   time.Time // millisecond precision
	Actor  string
	Reason string
	// Purges lists the targets. They all have the same mode and time.
	Purges []purged.Purge
	// Key is a hash of the actor and the idempotency key, or zero if no key was given. Fingerprint is a
	// hash of the request.
	Key, Fingerprint [16]byte
}

// The format version and size limits of an entry.
const (
	entryVersion = 1

	// EntryBytesMax bounds an encoded entry.
	EntryBytesMax = 4 << 20
	actorBytesMax = 256
	// ReasonBytesMax bounds Request.Reason.
	ReasonBytesMax = 1 << 10
	nameBytesMax   = 16 << 10
	hostBytesMax   = 260
	purgesMax      = 10_000
)

var (
	errNewerVersion = errors.New("was written by a newer edge: run that version, or remove the directory, which purges the entire cache")
	errDamaged      = errors.New("is damaged")
)

// appendEntry appends the encoding of e to b:
//
//	version u8, id 16, log 16, number u64, order u64, time u64 (Unix ms),
//	key 16, fingerprint 16, actor, reason, count of runs,
//	runs: kind u8, soft u8, scheme, host, count, names
//
// A run is a sequence of purges that differ only by name. Counts are uvarints, strings are
// length-prefixed, and fixed-size integers are little-endian.
func appendEntry(b []byte, e *Entry) []byte {
	b = append(b, entryVersion)
	b = append(b, e.ID[:]...)
	b = append(b, e.Source.Log[:]...)
	b = binary.LittleEndian.AppendUint64(b, e.Source.Number)
	b = binary.LittleEndian.AppendUint64(b, e.Order)
	b = binary.LittleEndian.AppendUint64(b, uint64(e.Time.UnixMilli()))
	b = append(append(b, e.Key[:]...), e.Fingerprint[:]...)
	b = appendText(appendText(b, e.Actor), e.Reason)
	b = binary.AppendUvarint(b, uint64(countRuns(e.Purges)))
	for rest := e.Purges; len(rest) > 0; {
		n := runLength(rest)
		soft := byte(0)
		if rest[0].Soft {
			soft = 1
		}
		b = append(b, byte(rest[0].Kind), soft)
		b = appendText(appendText(b, rest[0].Scheme), rest[0].Host)
		b = binary.AppendUvarint(b, uint64(n))
		for i := range n {
			b = appendText(b, rest[i].Name)
		}
		rest = rest[n:]
	}
	return b
}

func (e *Entry) setSoftPurgeTimes() {
	for i := range e.Purges {
		if e.Purges[i].Soft {
			e.Purges[i].At = e.Time
		}
	}
}

// patchEntry overwrites the ID, source, order and time in an encoded entry. They are final only when
// the entry is written.
func patchEntry(raw []byte, e *Entry) {
	copy(raw[1:], e.ID[:])
	copy(raw[17:], e.Source.Log[:])
	binary.LittleEndian.PutUint64(raw[33:], e.Source.Number)
	binary.LittleEndian.PutUint64(raw[41:], e.Order)
	binary.LittleEndian.PutUint64(raw[49:], uint64(e.Time.UnixMilli()))
}

// runLength returns how many leading elements of all differ only by name.
func runLength(all []purged.Purge) int {
	first := all[0]
	for n := 1; n < len(all); n++ {
		next := all[n]
		next.Name = first.Name
		if next != first {
			return n
		}
	}
	return len(all)
}

func countRuns(all []purged.Purge) (n int) {
	for ; len(all) > 0; n++ {
		all = all[runLength(all):]
	}
	return n
}

func appendText(b []byte, text string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(text))), text...)
}

// decodeEntry decodes all of b as one entry. Errors wrap errNewerVersion or errDamaged. It does not
// trust the encoded lengths beyond the size of b.
func decodeEntry(b []byte) (Entry, error) {
	var e Entry
	d := decoder{rest: b}
	if version := d.byte(); version != entryVersion && !d.failed {
		return e, fmt.Errorf("purge: entry of version %d %w", version, errNewerVersion)
	}
	d.copy(e.ID[:])
	d.copy(e.Source.Log[:])
	e.Source.Number, e.Order = d.uint64(), d.uint64()
	e.Time = time.UnixMilli(int64(d.uint64())).UTC()
	d.copy(e.Key[:])
	d.copy(e.Fingerprint[:])
	e.Actor, e.Reason = d.text(actorBytesMax), d.text(ReasonBytesMax)
	for runs := d.uvarint(purgesMax); runs > 0 && !d.failed; runs-- {
		d.decodePurgeRun(&e)
	}
	if d.failed || len(d.rest) > 0 || len(e.Purges) == 0 {
		return Entry{}, fmt.Errorf("purge: entry %w", errDamaged)
	}
	e.setSoftPurgeTimes()
	return e, nil
}

func (d *decoder) decodePurgeRun(e *Entry) {
	kind, soft := purged.Kind(d.byte()), d.byte()
	d.failed = d.failed || kind < purged.URL || kind > purged.Everything || soft > 1
	p := purged.Purge{Kind: kind, Soft: soft == 1, Scheme: d.text(8), Host: d.text(hostBytesMax)}
	n := d.uvarint(purgesMax)
	d.failed = d.failed || n == 0 || uint64(len(e.Purges))+n > purgesMax
	for ; n > 0 && !d.failed; n-- {
		p.Name = d.text(nameBytesMax)
		e.Purges = append(e.Purges, p)
	}
}

// decoder reads size-limited fields. If the input is truncated or a value exceeds its limit, it sets
// failed, and all later reads return zero.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) readBytes(n uint64) []byte {
	if d.failed || n > uint64(len(d.rest)) {
		d.failed = true
		return nil
	}
	b := d.rest[:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) byte() byte {
	if b := d.readBytes(1); b != nil {
		return b[0]
	}
	return 0
}

func (d *decoder) copy(to []byte) { copy(to, d.readBytes(uint64(len(to)))) }

func (d *decoder) uint64() uint64 {
	if b := d.readBytes(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(d.rest)
	// Reject trailing zero bytes, so that each number has only one encoding.
	if d.failed || n <= 0 || v > limit || n > 1 && d.rest[n-1] == 0 {
		d.failed = true
		return 0
	}
	d.rest = d.rest[n:]
	return v
}

func (d *decoder) text(limit uint64) string { return string(d.readBytes(d.uvarint(limit))) }
