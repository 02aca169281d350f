package publish

// formats.go reads gzipped archives and detects unsupported formats.

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"errors"
	"io"
)

// paddingBytesMax limits the zeros after a gzip stream.
const paddingBytesMax = 4 << 20

var formatsByMagic = map[string]string{
	"PK\x03\x04": "zip", "\xfd7zXZ\x00": "xz", "BZh": "bzip2", "\x28\xb5\x2f\xfd": "zstd", "7z\xbc\xaf\x27\x1c": "7z",
}

// unsupportedFormat returns the name of the unsupported format that an upload starts with, or "".
func unsupportedFormat(start []byte) string {
	const ustarOffset = 257
	if bytes.HasPrefix(start[min(len(start), ustarOffset):], []byte("ustar")) {
		return "" // a tar archive, whose first bytes are a file name
	}
	for magic, format := range formatsByMagic {
		if bytes.HasPrefix(start, []byte(magic)) {
			return format
		}
	}
	return ""
}

// paddedGzip reads gzip members that may be followed by zeros, as bsdtar writes them to a pipe.
type paddedGzip struct {
	source *bufio.Reader
	member *gzip.Reader
}

func newPaddedGzip(source *bufio.Reader) (*paddedGzip, error) {
	member, err := gzip.NewReader(source)
	return &paddedGzip{source, member}, err
}

func (z *paddedGzip) Read(p []byte) (int, error) {
	z.member.Multistream(false)
	n, err := z.member.Read(p)
	if err != io.EOF {
		return n, err
	} else if n > 0 {
		return n, nil // a caller whose read was satisfied would ignore an error
	}
	if next, err := z.source.Peek(1); err != nil {
		return n, err
	} else if next[0] != 0 {
		return n, z.member.Reset(z.source)
	}
	var zeros trailingZeroCounter
	size, err := io.CopyN(&zeros, z.source, paddingBytesMax+1)
	if err == nil || size != int64(zeros) {
		err = errors.New("other data follows the gzip stream")
	}
	return n, err
}
