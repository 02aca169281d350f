package h3

// input.go reads frames off a request stream (RFC 9114 7.1), from a buffer that
// takes what has come.

import (
	"errors"
	"io"
	"os"

	"github.com/quic-go/quic-go"
	"github.com/quic-go/quic-go/quicvarint"
)

// errTooLong says that a field section is longer than is read.
var errTooLong = errors.New("h3: field section too long")

type input struct {
	stream     *quic.Stream
	buf        []byte
	r, w       int    // buf[r:w] has come and is not used yet
	skip       uint64 // bytes of an unknown frame's payload still to pass over
	sectionLen int    // length of the field section to come, -1 for none
	readErr    error  // what Read said last: io.EOF when all has come
}

// clean reports whether nothing is left between two frames.
func (in *input) atFrameBoundary() bool { return in.r == in.w && in.skip == 0 && in.sectionLen < 0 }

// truncated makes an error of a stream that ended within a frame, or was reset.
func (in *input) truncationError() error {
	if in.readErr == io.EOF {
		return violation(codeFrameError, "the stream ended within a frame") // RFC 9114 7.1
	}
	return in.readErr
}

// fill reads what has come, or waits for it.
func (in *input) fill(read func([]byte) (int, error)) error {
	switch {
	case in.r == in.w:
		in.r, in.w = 0, 0
	case in.r > 0 && (in.w == len(in.buf) || in.sectionLen > len(in.buf)-in.r):
		in.w = copy(in.buf, in.buf[in.r:in.w])
		in.r = 0
	}
	if in.sectionLen > len(in.buf) {
		grown := make([]byte, in.sectionLen+bufferBytes)
		in.w = copy(grown, in.buf[in.r:in.w])
		in.r, in.buf = 0, grown
	}
	n, err := read(in.buf[in.w:])
	in.w += n
	if err == nil || n > 0 && errors.Is(err, os.ErrDeadlineExceeded) {
		return nil
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if in.readErr = err; n > 0 || err == io.EOF {
		return nil
	}
	return err
}

// frame takes the next frame's type and length off the buffer; ok is false where
// they have not come. What is left of an unknown frame is passed over first.
func (in *input) readFrameHeader() (kind, length uint64, ok bool) {
	if in.skip > 0 {
		n := min(in.skip, uint64(in.w-in.r))
		in.r += int(n)
		if in.skip -= n; in.skip > 0 {
			return 0, 0, false
		}
	}
	b := in.buf[in.r:in.w]
	kind, n, err := quicvarint.Parse(b)
	if err != nil {
		return 0, 0, false
	}
	length, m, err := quicvarint.Parse(b[n:])
	if err != nil {
		return 0, 0, false
	}
	in.r += n + m
	return kind, length, true
}

// headers takes the field section that must come before all else, past unknown
// frames; errAgain where it has not come whole. The bytes are valid until fill.
func (in *input) readHeadersFrame(c *conn, limit int) (block []byte, err error) {
	for in.sectionLen < 0 {
		kind, length, ok := in.readFrameHeader()
		switch {
		case !ok:
			return nil, errWouldBlock
		case kind != frameHeaders:
			if err := c.checkUnexpectedFrame(kind, length); err != nil {
				return nil, err
			}
			in.skip = length
		case length > uint64(limit):
			return nil, errTooLong
		default:
			in.sectionLen = int(length)
		}
	}
	if in.w-in.r < in.sectionLen {
		return nil, errWouldBlock
	}
	block = in.buf[in.r : in.r+in.sectionLen]
	in.r, in.sectionLen = in.r+in.sectionLen, -1
	return block, nil
}

// unexpected checks a frame on a request stream that is not expected there: unknown
// ones are passed over (RFC 9114 9).
func (c *conn) checkUnexpectedFrame(kind, length uint64) error {
	switch kind {
	case frameData, frameHeaders, frameCancelPush, frameSettings, framePushPromise, frameGoaway, frameMaxPushID,
		framePriorityRequest, framePriorityPush:
		return violation(codeFrameUnexpected, "unexpected frame on a request stream")
	}
	if reservedFrame(kind) {
		return violation(codeFrameUnexpected, "reserved HTTP/2 frame type")
	}
	if length > ignoredBytesMax {
		return violation(codeExcessiveLoad, "an unknown frame is too long")
	}
	return c.countIgnored()
}
