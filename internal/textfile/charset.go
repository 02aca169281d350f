package textfile

import (
	"bytes"
	"unicode/utf8"
)

// UTF8Detector is a writer that detects whether its input is UTF-8 text. The zero value is ready to
// use.
type UTF8Detector struct {
	partial                         []byte // an incomplete rune from the previous write
	invalid, hasEscape, hasNonASCII bool
}

// Write implements io.Writer. It never fails.
func (c *UTF8Detector) Write(b []byte) (int, error) {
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
	c.invalid = !utf8.Valid(b) || bytes.IndexByte(b, 0) >= 0 // ASCII text in UTF-16 is valid UTF-8, but has NULs
	c.hasEscape = c.hasEscape || bytes.IndexByte(b, 0x1b) >= 0
	c.hasNonASCII = c.hasNonASCII || bytes.ContainsFunc(b, func(r rune) bool { return r >= utf8.RuneSelf })
	return n, nil
}

// UTF8 reports whether the text is UTF-8. Pure ASCII counts unless it contains ESC, which may indicate
// a 7-bit encoding such as ISO-2022-JP.
func (c *UTF8Detector) UTF8() bool {
	return !c.invalid && len(c.partial) == 0 && (c.hasNonASCII || !c.hasEscape)
}

// IsUTF8 reports whether text is in UTF-8.
func IsUTF8(text []byte) bool {
	var c UTF8Detector
	_, _ = c.Write(text) // never fails
	return c.UTF8()
}
