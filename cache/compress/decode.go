package compress

import (
	"bufio"
	"bytes"
	"errors"
	"io"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"

	"edgecdn/internal/buffers"
	"edgecdn/request/route"
)

const (
	// To stop decompression bombs, output is limited to decodeRatioMax times the input so far plus
	// decodeSlackBytes, and to decodedBytesMax in total.
	decodeRatioMax   = 256
	decodeSlackBytes = 1 << 20
	decodedBytesMax  = 512 << 20
	// zstdDecodeWindowMax is the largest accepted zstd window (RFC 9659).
	zstdDecodeWindowMax = 8 << 20
)

// ErrTooLarge means that a body decompresses to more than the limits allow.
var ErrTooLarge = errors.New("compress: the decompressed body exceeds the limit")

// HasSignature reports whether a body starts with the coding's magic number; br has none. Origins often
// label uncompressed bodies as compressed.
func HasSignature(coding int, head []byte) bool {
	switch route.Codings[coding] {
	case "gzip":
		return bytes.HasPrefix(head, []byte{0x1f, 0x8b})
	case "zstd":
		return bytes.Equal(head, []byte{0x28, 0xb5, 0x2f, 0xfd})
	}
	return len(head) > 0
}

// Decoder decompresses a body within the limits.
type Decoder struct {
	in           countingReader
	bytesOut     int64
	decompressed io.Reader
	closeZstd    func()
}

// NewDecoder returns a Decoder for a body in a coding. Close it unless there is an error.
func NewDecoder(body io.Reader, coding int) (d *Decoder, err error) {
	d = &Decoder{in: countingReader{Reader: body}}
	coded := bufio.NewReaderSize(&d.in, buffers.Size)
	switch route.Codings[coding] {
	case "br":
		d.decompressed = brotli.NewReader(coded)
	case "gzip":
		d.decompressed, err = gzip.NewReader(coded)
	default:
		var decoder *zstd.Decoder
		decoder, err = zstd.NewReader(coded, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
			zstd.WithDecoderMaxWindow(zstdDecodeWindowMax))
		if err == nil {
			d.decompressed, d.closeZstd = decoder, decoder.Close
		}
	}
	return d, err
}

// Close releases the Decoder.
func (d *Decoder) Close() error {
	if d.closeZstd != nil {
		d.closeZstd()
	}
	return nil
}

func (d *Decoder) Read(p []byte) (int, error) {
	n, err := d.decompressed.Read(p)
	if d.bytesOut += int64(n); d.bytesOut > min(decodedBytesMax, decodeSlackBytes+decodeRatioMax*d.in.n) {
		return 0, ErrTooLarge
	}
	return n, err
}

type countingReader struct {
	io.Reader
	n int64
}

func (r *countingReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	r.n += int64(n)
	return n, err
}
