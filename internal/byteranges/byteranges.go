// Package byteranges streams a multipart/byteranges body (RFC 9110 14.6), with one part open at a time.
package byteranges

import (
	"io"
	"strings"
)

type body struct {
	delimiters []string
	open       func(part int) (io.ReadCloser, error)
	index      int            // index of the current part
	delimiter  strings.Reader // unread bytes of the delimiter before that part
	part       io.ReadCloser  // nil after the last part
	err        error
}

// Open returns a body with one part between each pair of consecutive delimiters. It opens the first
// part immediately, so that a missing source is an error before the response begins.
func Open(delimiters []string, open func(part int) (io.ReadCloser, error)) (io.ReadCloser, error) {
	b := &body{delimiters: delimiters, open: open}
	if err := b.beginPart(); err != nil {
		return nil, err
	}
	return b, nil
}

func (b *body) beginPart() error {
	b.delimiter.Reset(b.delimiters[b.index])
	if b.index == len(b.delimiters)-1 {
		return nil
	}
	part, err := b.open(b.index)
	if err == io.EOF {
		return io.ErrUnexpectedEOF
	} else if err == nil {
		b.part = part
	}
	return err
}

// Read implements io.Reader.
func (b *body) Read(p []byte) (n int, err error) {
	for n == 0 && len(p) > 0 && b.err == nil {
		if b.delimiter.Len() > 0 || b.part == nil {
			return b.delimiter.Read(p)
		}
		if n, b.err = b.part.Read(p); b.err == io.EOF {
			_ = b.Close() // the part was only read, so the error does not matter
			b.index++
			b.err = b.beginPart()
		}
	}
	return n, b.err
}

// Close closes the current part.
func (b *body) Close() error {
	part := b.part
	if b.part = nil; part == nil {
		return nil
	}
	return part.Close()
}
