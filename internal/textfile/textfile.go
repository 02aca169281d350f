// Package textfile reads user-supplied text files as editors, spreadsheets and shells save them: with
// or without a byte order mark, in UTF-8 or UTF-16, with any line endings. All code that reads such
// files uses this package.
//
//	text, err := textfile.Read(path, 16<<20)
//	for number, line := range textfile.Lines(text) {
//		if ... {
//			return textfile.ErrorAt(path, number, err) // places.map:12: ...
//		}
//	}
package textfile

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"strings"
	"unicode"
	"unicode/utf16"
	"unicode/utf8"

	"edgecdn/internal/inplace"
	"edgecdn/internal/unit"
)

// secretBytesMax limits the size of a secret file. A private key has a few kilobytes.
const secretBytesMax = 64 * unit.KiB

// bom is the byte order mark. In UTF-8 it has no meaning, and editors hide it.
const bom = "\ufeff"

// Error is an error in a file's content, with its position.
type Error struct {
	File string
	Line int // 0 if the error concerns the whole file
	Err  error
}

// Error returns `file:line: cause`.
func (e *Error) Error() string {
	if e.Line == 0 {
		return fmt.Sprintf("%s: %v", e.File, e.Err)
	}
	return fmt.Sprintf("%s:%d: %v", e.File, e.Line, e.Err)
}

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// ErrorAt wraps err with a file name and line number. Line 0 means the whole file.
func ErrorAt(file string, line int, err error) error { return &Error{file, line, err} }

// Read returns the text of a file of at most limit bytes. It converts line endings to "\n", removes
// byte order marks and converts UTF-16 to UTF-8. Other bytes are unchanged; see CheckUTF8. Errors
// include the file name.
func Read(path string, limit unit.Bytes) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return ReadFrom(inplace.Reader(f), path, limit)
}

// ReadFrom is like Read, but reads from r. name is used in errors.
func ReadFrom(r io.Reader, name string, limit unit.Bytes) (string, error) {
	raw, err := readAll(r, name, limit)
	if err != nil {
		return "", err
	}
	text, err := decode(raw)
	if err != nil {
		return "", ErrorAt(name, 0, err)
	}
	if i := strings.IndexByte(text, 0); i >= 0 {
		return "", ErrorAt(name, lineAt(text, i), notTextError(text))
	}
	if strings.Contains(text, "\r") {
		text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
	}
	// Concatenated files also have byte order marks at the start of later lines.
	return strings.ReplaceAll(text, "\n"+bom, "\n"), nil
}

func readAll(r io.Reader, name string, limit unit.Bytes) (string, error) {
	var b strings.Builder
	if f, ok := r.(interface{ Stat() (os.FileInfo, error) }); ok {
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			b.Grow(int(min(info.Size(), int64(limit)) + 1))
		}
	}
	// Most files are small, and a reload may read tens of thousands.
	n, err := io.CopyBuffer(&b, io.LimitReader(r, int64(limit)+1), make([]byte, min(max(b.Cap(), 2<<10), 32<<10)))
	if err != nil {
		return "", err
	}
	if n > int64(limit) {
		return "", ErrorAt(name, 0, fmt.Errorf("is larger than %v", limit))
	}
	return b.String(), nil
}

// decode converts UTF-16 to UTF-8 and removes a leading byte order mark.
func decode(raw string) (string, error) {
	var order binary.ByteOrder
	switch {
	case strings.HasPrefix(raw, "\xff\xfe\x00\x00"), strings.HasPrefix(raw, "\x00\x00\xfe\xff"):
		return "", errors.New("is in UTF-32: save it as UTF-8")
	case strings.HasPrefix(raw, "\xff\xfe"), looksLikeUTF16(raw, 1):
		order = binary.LittleEndian
	case strings.HasPrefix(raw, "\xfe\xff"), looksLikeUTF16(raw, 0):
		order = binary.BigEndian
	default:
		return strings.TrimPrefix(raw, bom), nil
	}
	if len(raw)%2 != 0 {
		return "", errors.New("is in UTF-16 and ends in the middle of a character: save it as UTF-8")
	}
	units := make([]uint16, len(raw)/2)
	for i := range units {
		units[i] = order.Uint16([]byte(raw[2*i : 2*i+2]))
	}
	return strings.TrimPrefix(string(utf16.Decode(units)), bom), nil
}

// looksLikeUTF16 detects UTF-16 without a byte order mark. It reports whether, in each of the first 16
// byte pairs, only the byte at zeroIndex is 0.
func looksLikeUTF16(raw string, zeroIndex int) bool {
	n := min(len(raw), 32) &^ 1
	for i := 0; i < n; i += 2 {
		if raw[i+zeroIndex] != 0 || raw[i+1-zeroIndex] == 0 {
			return false
		}
	}
	return n > 0
}

// notTextError returns the error for a file with NUL bytes, naming its format if the magic number is
// known.
func notTextError(text string) error {
	switch {
	case strings.HasPrefix(text, "\x1f\x8b"):
		return errors.New("is compressed with gzip: decompress it first")
	case strings.HasPrefix(text, "PK\x03\x04"):
		return errors.New("is a ZIP archive or a spreadsheet: unpack it, or save it as text")
	}
	return errors.New("is not a text file: it contains a NUL byte")
}

// CheckUTF8 returns an error with the line number of the first invalid UTF-8 byte in text, if any.
func CheckUTF8(file, text string) error {
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		if r == utf8.RuneError && size == 1 {
			return ErrorAt(file, lineAt(text, i), fmt.Errorf("the byte 0x%X is not UTF-8: the file is in another encoding, such as Latin-1 or Windows-1252; save it as UTF-8", text[i]))
		}
		i += size
	}
	return nil
}

func lineAt(text string, i int) int { return 1 + strings.Count(text[:i], "\n") }

// Lines yields the non-empty lines of text with their 1-based numbers, after removing comments and
// surrounding whitespace. A comment starts with a "#" at the start of a line or after a space or tab.
func Lines(text string) iter.Seq2[int, string] {
	return func(yield func(int, string) bool) {
		number := 0
		for line := range strings.Lines(text) {
			number++
			if line = Trim(stripComment(line)); line != "" && !yield(number, line) {
				return
			}
		}
	}
}

func stripComment(line string) string {
	for i := 0; ; i++ {
		at := strings.IndexByte(line[i:], '#')
		if at < 0 {
			return line
		}
		if i += at; i == 0 || line[i-1] == ' ' || line[i-1] == '\t' {
			return line[:i]
		}
	}
}

// Trim removes invisible characters from both ends of a value: whitespace, byte order marks and
// zero-width characters.
func Trim(value string) string {
	return strings.TrimFunc(value, func(r rune) bool {
		return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == '\u2060'
	})
}

// OpenToOthers reports whether a file with a secret is open to users who are neither its owner nor
// in its group. The group is trusted: Kubernetes gives a pod's fsGroup access to every volume.
func OpenToOthers(mode os.FileMode) bool { return mode.Perm()&0o007 != 0 }

// ReadSecret returns the secret in a file, trimmed as by Trim. Unlike Read, it preserves line endings
// and NUL bytes within the secret. An empty file yields an empty secret, which the caller may reject.
// Errors never include the content.
func ReadSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	raw, err := readAll(inplace.Reader(f), path, secretBytesMax)
	if err != nil {
		return "", err
	}
	text, err := decode(raw)
	if err != nil {
		return "", ErrorAt(path, 0, err)
	}
	return Trim(text), nil
}
