package textfile

import (
	"bytes"
	"unicode/utf8"
)

// Charset finds out whether what is written to it is text in UTF-8. The zero value is
// at the start of a text.
type Charset struct {
	partial                         []byte // of a letter that is not whole yet
	invalid, hasEscape, hasNonASCII bool
}

// Write implements io.Writer. It never fails.
func (c *Charset) Write(b []byte) (int, error) {
	n := len(b)
	if c.invalid {
		return n, nil
	}
	if len(c.partial) > 0 {
		b = append(c.partial, b...)
	}
	complete := len(b)
	for i := 1; i < utf8.UTFMax && i <= len(b); i++ {
		if utf8.RuneStart(b[len(b)-i]) {
			if !utf8.FullRune(b[len(b)-i:]) {
				complete -= i
			}
			break
		}
	}
	c.partial = bytes.Clone(b[complete:])
	b = b[:complete]
	c.invalid = !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0 // UTF-16 in Latin letters is valid, too
	c.hasEscape = c.hasEscape || bytes.IndexByte(b, 0x1b) >= 0
	c.hasNonASCII = c.hasNonASCII || bytes.ContainsFunc(b, func(r rune) bool { return r >= utf8.RuneSelf })
	return n, nil
}

// UTF8 reports whether the text was in UTF-8. One of ASCII alone is, unless it has escapes:
// it may be in an encoding such as ISO-2022-JP, which writes its letters so.
func (c *Charset) UTF8() bool {
	return !c.invalid && len(c.partial) == 0 && (c.hasNonASCII || !c.hasEscape)
}

// IsUTF8 reports whether text is in UTF-8.
func IsUTF8(text []byte) bool {
	var c Charset
	_, _ = c.Write(text) // never fails
	return c.UTF8()
}
