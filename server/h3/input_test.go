package h3

import (
	"bytes"
	"errors"
	"io"
	"testing"

	"github.com/quic-go/quic-go/quicvarint"

	"edgecdn/request/message"
)

// shortReader returns at most n bytes per Read, and io.EOF with the last ones.
type shortReader struct {
	rest []byte
	n    int
}

func (d *shortReader) Read(p []byte) (int, error) {
	n := copy(p, d.rest[:min(d.n, len(d.rest))])
	if d.rest = d.rest[n:]; len(d.rest) == 0 {
		return n, io.EOF
	}
	return n, nil
}

// FuzzRequestStream checks that the frame parser agrees with readReference, however the input is split
// into reads.
func FuzzRequestStream(f *testing.F) {
	f.Add(append(append([]byte{}, postHeaders...), dataFrame("some body")...), uint8(1))
	f.Add(append(append(frame(0x21, []byte("x")), postHeaders...), headersFrame(message.Field{Name: "a", Value: "b"})...), uint8(3))
	f.Add(append(append([]byte{}, postHeaders...), 0, 0x80), uint8(7))
	f.Fuzz(func(t *testing.T, b []byte, n uint8) {
		want, wantErr := readReference(b)
		d := &shortReader{b, int(n%64) + 1}
		got, err := readIncrementally(t, d)
		if (err == nil) != (wantErr == nil) || err == nil && !bytes.Equal(got, want) {
			t.Fatalf("%x: %q, %v; want %q, %v", b, got, err, want, wantErr)
		}
		var a, w *connectionError
		if errors.As(err, &a) && errors.As(wantErr, &w) && a.code != w.code {
			t.Fatalf("%x: %v, want %v", b, err, wantErr)
		}
	})
}

// readIncrementally parses a request as the engine does, and returns its body.
func readIncrementally(t *testing.T, d *shortReader) ([]byte, error) {
	c := &conn{engine: &Engine{stats: &Stats{}}}
	in := input{buf: make([]byte, 64), sectionLen: -1}
	for {
		if _, err := in.readHeadersFrame(c, 1<<10); err == nil {
			break
		} else if err != errWouldBlock {
			return nil, err
		}
		if in.readErr == io.EOF && in.atFrameBoundary() {
			return nil, io.ErrUnexpectedEOF
		}
		if err := in.truncationError(); err != nil {
			return nil, err
		}
		if err := in.fill(d.Read); err != nil {
			return nil, err
		}
	}
	var body []byte
	for {
		kind, length, ok := in.readFrameHeader()
		switch {
		case !ok && in.readErr == nil:
			if err := in.fill(d.Read); err != nil {
				t.Fatal(err)
			}
		case !ok && in.atFrameBoundary():
			return body, nil
		case !ok:
			return body, in.truncationError()
		case kind == frameData:
			for length > 0 {
				n := min(int(min(length, 1<<20)), in.w-in.r)
				body = append(body, in.buf[in.r:in.r+n]...)
				in.r += n
				if length -= uint64(n); length == 0 {
					break
				}
				if in.readErr != nil {
					return body, in.truncationError()
				}
				if err := in.fill(d.Read); err != nil {
					t.Fatal(err)
				}
			}
		default:
			if err := c.checkUnexpectedFrame(kind, length); err != nil {
				return body, err
			}
			in.bytesToSkip = length
		}
	}
}

// readReference is a simple parser for a complete request stream. It returns the body.
func readReference(b []byte) (body []byte, err error) {
	c := &conn{engine: &Engine{stats: &Stats{}}}
	for headers := false; len(b) > 0; {
		kind, n, err := quicvarint.Parse(b)
		if err != nil {
			return nil, newConnectionError(codeFrameError, "")
		}
		length, m, err := quicvarint.Parse(b[n:])
		if err != nil {
			return nil, newConnectionError(codeFrameError, "")
		}
		b = b[n+m:]
		switch {
		case kind == frameHeaders && !headers && length > 1<<10:
			return nil, errTooLong
		case kind == frameHeaders && !headers, kind == frameData && headers:
		default:
			if err := c.checkUnexpectedFrame(kind, length); err != nil {
				return nil, err
			}
		}
		if length > uint64(len(b)) {
			return nil, newConnectionError(codeFrameError, "")
		}
		if kind == frameData {
			body = append(body, b[:length]...)
		}
		headers = headers || kind == frameHeaders
		b = b[length:]
		if len(b) == 0 && headers {
			return body, nil
		}
	}
	return nil, io.ErrUnexpectedEOF
}

func TestBufferGrowsWithWhatHasArrived(t *testing.T) {
	section := bodyOfSize(32_000)
	whole := frame(frameHeaders, section)
	for _, step := range []int{5, 1200, len(whole)} {
		in := input{buf: make([]byte, bufferBytes), sectionLen: -1}
		source := &shortReader{whole, step}
		block, err := in.readHeadersFrame(nil, len(section))
		for err == errWouldBlock {
			arrived := len(whole) - len(source.rest)
			if err := in.fill(source.Read); err != nil {
				t.Fatal(err)
			}
			if limit := max(bufferBytes, bufferGrowth*arrived); len(in.buf) > limit {
				t.Fatalf("the buffer has %d bytes after %d have arrived, want at most %d", len(in.buf), arrived, limit)
			}
			block, err = in.readHeadersFrame(nil, len(section))
		}
		if err != nil || !bytes.Equal(block, section) {
			t.Errorf("in reads of %d bytes: got %d bytes and %v, want the whole section", step, len(block), err)
		}
	}
}
