package h3

// unistream.go reads the peer's unidirectional streams (RFC 9114 6.2): control,
// QPACK encoder and decoder, and others, which are ignored.

import (
	"bufio"
	"context"
	"errors"
	"io"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

const (
	// controlPayloadMax limits the control frames that are read into memory, such as SETTINGS and
	// PRIORITY_UPDATE.
	controlPayloadMax = 4 << 10
	// priorityUpdateStreamSlack is how far beyond the stream limit a PRIORITY_UPDATE may refer. The
	// slack is needed because QUIC raises the limit as streams end, before the server has seen the new
	// ones.
	priorityUpdateStreamSlack = 128
	// settingsMax is how many settings a peer may send.
	settingsMax = 64
)

func (c *conn) acceptUni() {
	for {
		s, err := c.quic.AcceptUniStream(context.Background())
		if err != nil {
			return
		}
		c.goroutines.Go(func() { c.fail(c.readUni(s)) })
	}
}

// readUni reads one unidirectional stream. It returns a connection error, or nil if the stream can be
// ignored or the connection has ended.
func (c *conn) readUni(s *quic.ReceiveStream) error {
	b := bufio.NewReaderSize(s, 512)
	kind, err := quicvarint.Read(b)
	if err != nil {
		return c.countIgnored() // ended before its type was known (RFC 9114 6.2)
	}
	switch kind {
	case streamControl, streamEncoder, streamDecoder:
		if c.criticalStreams.Or(1<<kind)&(1<<kind) != 0 {
			return newConnectionError(codeStreamCreationError, "duplicate control, encoder or decoder stream")
		}
	case streamPush:
		return newConnectionError(codeStreamCreationError, "a push stream from a client")
	default:
		s.CancelRead(codeStreamCreationError)
		return c.countIgnored()
	}
	switch kind {
	case streamControl:
		err = c.readControl(b)
	case streamEncoder:
		err = c.readEncoder(b)
	case streamDecoder:
		err = c.readDecoder(b)
	}
	var connErr *connectionError
	var reset *quic.StreamError
	switch {
	case errors.As(err, &connErr):
		return err
	case err == io.EOF, errors.As(err, &reset):
		return newConnectionError(codeClosedCriticalStream, "a critical stream was closed") // RFC 9114 6.2.1, RFC 9204 4.2
	}
	return nil // the connection is gone
}

// readControl reads frames until the stream ends.
func (c *conn) readControl(b *bufio.Reader) error {
	control := controlState{conn: c, lowestGoawayID: 1<<62 - 1}
	for first := true; ; first = false {
		kind, err := quicvarint.Read(b)
		if err != nil {
			return normalizeEOF(err)
		}
		length, err := quicvarint.Read(b)
		if err != nil {
			return normalizeEOF(err)
		}
		if first && kind != frameSettings {
			return newConnectionError(codeMissingSettings, "the control stream does not begin with SETTINGS")
		}
		if err := control.readFrame(b, kind, length, first); err != nil {
			return err
		}
	}
}

// normalizeEOF turns io.ErrUnexpectedEOF into io.EOF.
func normalizeEOF(err error) error {
	if err == io.ErrUnexpectedEOF {
		return io.EOF
	}
	return err
}

// controlState tracks the frames received on the peer's control stream.
type controlState struct {
	conn           *conn
	lowestGoawayID uint64 // the lowest push ID in a GOAWAY so far
	maxPushID      uint64 // the highest MAX_PUSH_ID so far
	sawMaxPushID   bool
	payload        []byte
}

func (s *controlState) readFrame(b *bufio.Reader, kind, length uint64, first bool) error {
	switch {
	case kind == frameSettings && first, kind == framePriorityRequest, kind == framePriorityPush,
		kind == frameGoaway, kind == frameMaxPushID, kind == frameCancelPush:
	case kind == frameSettings, kind == frameData, kind == frameHeaders, kind == framePushPromise, reservedFrame(kind):
		return newConnectionError(codeFrameUnexpected, "unexpected frame on the control stream")
	default:
		return s.skip(b, length)
	}
	if length > controlPayloadMax {
		return newConnectionError(codeExcessiveLoad, "a frame on the control stream is too long")
	}
	if cap(s.payload) < int(length) {
		s.payload = make([]byte, length)
	}
	s.payload = s.payload[:length]
	if _, err := io.ReadFull(b, s.payload); err != nil {
		return normalizeEOF(err)
	}
	switch kind {
	case frameSettings:
		return s.conn.readSettings(s.payload)
	case framePriorityRequest, framePriorityPush:
		return s.handlePriorityUpdate(kind)
	}
	return s.handleIDFrame(kind)
}

// skip discards an unknown frame. Every controlPayloadMax bytes count as one ignored frame.
func (s *controlState) skip(b *bufio.Reader, length uint64) error {
	for {
		if err := s.conn.countIgnored(); err != nil {
			return err
		}
		n := min(length, controlPayloadMax)
		if _, err := b.Discard(int(n)); err != nil {
			return normalizeEOF(err)
		}
		if length -= n; length == 0 {
			return nil
		}
	}
}

// handleIDFrame validates a frame whose payload is a single ID: CANCEL_PUSH, MAX_PUSH_ID or GOAWAY.
func (s *controlState) handleIDFrame(kind uint64) error {
	id, n, err := quicvarint.Parse(s.payload)
	if err != nil || n != len(s.payload) {
		return newConnectionError(codeFrameError, "a frame on the control stream has an invalid length")
	}
	switch kind {
	case frameCancelPush:
		return newConnectionError(codeIDError, "CANCEL_PUSH of a push that was never promised") // RFC 9114 7.2.3
	case frameMaxPushID:
		if s.sawMaxPushID && id < s.maxPushID {
			return newConnectionError(codeIDError, "MAX_PUSH_ID decreased") // RFC 9114 7.2.7
		}
		s.maxPushID, s.sawMaxPushID = id, true
	case frameGoaway:
		if id > s.lowestGoawayID {
			return newConnectionError(codeIDError, "the GOAWAY identifier increased") // RFC 9114 5.2
		}
		s.lowestGoawayID = id
	}
	return s.conn.countIgnored() // the server never pushes, so these frames have no effect
}

func (s *controlState) handlePriorityUpdate(kind uint64) error {
	id, n, err := quicvarint.Parse(s.payload)
	if err != nil {
		return newConnectionError(codeFrameError, "PRIORITY_UPDATE without an identifier")
	}
	if kind == framePriorityPush {
		return newConnectionError(codeIDError, "PRIORITY_UPDATE of a push that was never promised") // RFC 9218 7.2
	}
	return s.conn.reprioritise(quic.StreamID(id), string(s.payload[n:]))
}

// readSettings validates the peer's settings. Only SETTINGS_MAX_FIELD_SECTION_SIZE has an effect,
// because the server uses no dynamic table and initiates no extension.
func (c *conn) readSettings(b []byte) error {
	seen := make(map[uint64]bool, 8)
	for len(b) > 0 {
		id, n, err := quicvarint.Parse(b)
		if err != nil {
			return newConnectionError(codeFrameError, "SETTINGS ends within a setting")
		}
		b = b[n:]
		value, n, err := quicvarint.Parse(b)
		if err != nil {
			return newConnectionError(codeFrameError, "SETTINGS ends within a setting")
		}
		b = b[n:]
		switch {
		case seen[id]:
			return newConnectionError(codeSettingsError, "duplicate setting") // RFC 9114 7.2.4
		case id == 0x0 || id >= 0x2 && id <= 0x5:
			return newConnectionError(codeSettingsError, "reserved HTTP/2 setting") // RFC 9114 7.2.4.1
		case id == settingExtendedConnect && value > 1:
			return newConnectionError(codeSettingsError, "SETTINGS_ENABLE_CONNECT_PROTOCOL is neither 0 nor 1") // RFC 8441 3
		}
		if id == settingMaxFieldSectionSize {
			c.setMaxSectionSize(value)
		}
		if seen[id] = true; len(seen) > settingsMax {
			return newConnectionError(codeExcessiveLoad, "too many settings")
		}
	}
	return nil
}

// readEncoder reads the peer's encoder stream (RFC 9204 4.3). With a maximum table capacity of 0, the
// only valid instruction sets the capacity to 0.
func (c *conn) readEncoder(b *bufio.Reader) error {
	for {
		first, err := b.ReadByte()
		if err != nil {
			return err
		}
		if first&0xe0 != 0x20 {
			return newConnectionError(codeEncoderStreamError, "insertion into a dynamic table of capacity 0")
		}
		capacity, err := readIntegerFrom(b, first, 5)
		switch {
		case err == errQPACK || err == nil && capacity != 0:
			return newConnectionError(codeEncoderStreamError, "dynamic table capacity exceeds the limit")
		case err != nil:
			return err
		}
		if err := c.countIgnored(); err != nil {
			return err
		}
	}
}

// readDecoder reads the peer's decoder stream (RFC 9204 4.4). The server never refers to the dynamic
// table, so only Stream Cancellation is valid.
func (c *conn) readDecoder(b *bufio.Reader) error {
	for {
		first, err := b.ReadByte()
		if err != nil {
			return err
		}
		if first&0xc0 != 0x40 {
			return newConnectionError(codeDecoderStreamError, "acknowledgement of something that was never sent")
		}
		switch _, err := readIntegerFrom(b, first, 6); {
		case err == errQPACK:
			return newConnectionError(codeDecoderStreamError, "a stream identifier is too large")
		case err != nil:
			return err
		}
		if err := c.countIgnored(); err != nil {
			return err
		}
	}
}

// readIntegerFrom reads the rest of a prefixed integer.
func readIntegerFrom(b *bufio.Reader, first byte, bits uint) (uint64, error) {
	buf := append(make([]byte, 0, integerBytesMax), first)
	for {
		n, used := readInteger(buf, bits)
		switch {
		case used > 0:
			return n, nil
		case used < 0:
			return 0, errQPACK
		}
		next, err := b.ReadByte()
		if err != nil {
			return 0, err
		}
		buf = append(buf, next)
	}
}
