// Package textfile reads user-supplied text files as editors, spreadsheets and
// shells save them: with or without a byte order mark, in UTF-8 or UTF-16, with
// any line endings. All code that reads such files uses this package.
//
//	text, err := textfile.Read(path, 16<<20)
//	for number, line := range textfile.Lines(text) {
//		if ... {
//			return textfile.At(path, number, err) // places.map:12: ...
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

// secretMax bounds a file with a secret: a private key has a few kilobytes.
const secretMax = 64 * unit.KiB

// mark is a byte order mark. In UTF-8 it says nothing, and editors do not show it.
const bom = "\ufeff"

// Error is what is wrong with a file.
type Error struct {
	File string
	Line int // 0 where it is the whole file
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

// At says in which line of which file err was found; 0 is the whole file.
func At(file string, line int, err error) error { return &Error{file, line, err} }

// Read returns the text of a file of at most limit bytes, with "\n" as the end of
// each line and without byte order marks. Text in UTF-16 becomes UTF-8. Other
// bytes stay as they are: see CheckUTF8. Errors name the file.
func Read(path string, limit unit.Bytes) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	return ReadFrom(inplace.Reader(f), path, limit)
}

// ReadFrom is Read for what is open already; name stands for it in errors.
func ReadFrom(r io.Reader, name string, limit unit.Bytes) (string, error) {
	raw, err := readAll(r, name, limit)
	if err != nil {
		return "", err
	}
	text, err := decode(raw)
	if err != nil {
		return "", At(name, 0, err)
	}
	if i := strings.IndexByte(text, 0); i >= 0 {
		return "", At(name, lineAt(text, i), notTextError(text))
	}
	if strings.Contains(text, "\r") {
		text = strings.ReplaceAll(strings.ReplaceAll(text, "\r\n", "\n"), "\r", "\n")
	}
	// Files that were joined have marks inside, too.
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
		return "", At(name, 0, fmt.Errorf("is larger than %v", limit))
	}
	return b.String(), nil
}

// decode returns UTF-8 without the mark at its beginning.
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

// alternates reports whether raw looks like UTF-16 without a mark: of each pair of
// bytes at its beginning the one at zero is 0 and the other is not.
func looksLikeUTF16(raw string, zeroIndex int) bool {
	n := min(len(raw), 32) &^ 1
	for i := 0; i < n; i += 2 {
		if raw[i+zeroIndex] != 0 || raw[i+1-zeroIndex] == 0 {
			return false
		}
	}
	return n > 0
}

// notText says what a file with NUL bytes is, as far as its beginning tells.
func notTextError(text string) error {
	switch {
	case strings.HasPrefix(text, "\x1f\x8b"):
		return errors.New("is compressed with gzip: decompress it first")
	case strings.HasPrefix(text, "PK\x03\x04"):
		return errors.New("is a ZIP archive or a spreadsheet: unpack it, or save it as text")
	}
	return errors.New("is not a text file: it contains a NUL byte")
}

// CheckUTF8 returns an error with the first line of text that is not in UTF-8.
func CheckUTF8(file, text string) error {
	for i := 0; i < len(text); {
		r, size := utf8.DecodeRuneInString(text[i:])
		if r == utf8.RuneError && size == 1 {
			return At(file, lineAt(text, i), fmt.Errorf("the byte 0x%X is not UTF-8: the file is in another encoding, such as Latin-1 or Windows-1252; save it as UTF-8", text[i]))
		}
		i += size
	}
	return nil
}

func lineAt(text string, i int) int { return 1 + strings.Count(text[:i], "\n") }

// Lines yields the lines of text that say something, with their numbers from 1:
// without remarks, which are a "#" at the beginning or after a space and all that
// follows it, and without the spaces around.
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

// Trim drops what nobody sees at both ends of a value: spaces, line ends, byte
// order marks and characters without width.
func Trim(value string) string {
	return strings.TrimFunc(value, func(r rune) bool {
		return unicode.IsSpace(r) || r == '\ufeff' || r == '\u200b' || r == '\u2060'
	})
}

// OpenToOthers reports whether a file with a secret is open to users who are neither its owner nor
// in its group. The group is trusted: Kubernetes gives a pod's fsGroup access to every volume.
func OpenToOthers(mode os.FileMode) bool { return mode.Perm()&0o007 != 0 }

// ReadSecret returns the secret in a file, trimmed as by Trim. What is between its
// ends stays as it is, byte by byte. An empty file is the empty secret: whether
// that will do is the caller's affair. No error has anything of the content.
func ReadSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	raw, err := readAll(inplace.Reader(f), path, secretMax)
	if err != nil {
		return "", err
	}
	text, err := decode(raw)
	if err != nil {
		return "", At(path, 0, err)
	}
	return Trim(text), nil
}
