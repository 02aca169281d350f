package policy

// block.go keeps a response's header in the wire format of each protocol.

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"unsafe"

	"edgecdn/internal/filechange"
	"edgecdn/request/message"
)

// Prepare decodes a stored header for lookups and estimates its memory. encoders may be nil.
func Prepare(header []byte, encoders *[message.ProtoCount]message.Encoder) (*Response, int64, error) {
	p, err := Decode(header)
	if err != nil {
		return nil, 0, err
	}
	if p.varyBy == nil && !p.isManifest && p.trailers == nil { // other responses are never served inline
		p.encoders = encoders
	}
	const fieldSize, responseSize = 32, 256
	block := len(header) // an estimate: few objects are requested over several protocols
	size := block + responseSize + fieldSize*(len(p.trailers)+len(p.varyBy))
	if p.MayHaveProof() {
		size += filechange.TypicalProofBytes
	}
	return p, int64(size), nil
}

const (
	// headerBlockBytesMax is the size of the largest cached block. A response may cache one block per
	// protocol, but Prepare accounts for only one.
	headerBlockBytesMax = 4 << 10
	// blockPrefixBytes is the size of a block's length prefix.
	blockPrefixBytes = 4
)

// Block returns the wire form of the headers that all full responses from p have in common, or nil if
// the protocol has no encoder. The first hit builds it. length is the body length.
func (p *Response) Block(proto message.Proto, length int64) []byte {
	slot := &p.headerBlocks[proto-1]
	if first := (*byte)(atomic.LoadPointer(slot)); first != nil {
		n := binary.LittleEndian.Uint32(unsafe.Slice(first, blockPrefixBytes))
		return unsafe.Slice(first, blockPrefixBytes+n)[blockPrefixBytes:]
	}
	if p.encoders == nil || p.encoders[proto-1] == nil {
		return nil
	}
	fields := AppendHeader(make([]message.Field, 0, message.TypicalFieldCount), new(message.Request), p, &Selection{Status: p.status, Length: length, Size: length})
	if p.ValidatesEachUse() { // a hit is as new as its Proof's check, so it gets the current Date
		fields = message.Drop(fields, "date")
	}
	b := bytes.Clone(p.encoders[proto-1](make([]byte, blockPrefixBytes, 1024), p.status, fields))
	binary.LittleEndian.PutUint32(b, uint32(len(b)-blockPrefixBytes))
	if len(b) <= headerBlockBytesMax {
		atomic.StorePointer(slot, unsafe.Pointer(&b[0]))
	}
	return b[blockPrefixBytes:]
}
