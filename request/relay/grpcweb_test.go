package relay

import (
	"bytes"
	"encoding/base64"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func FuzzTextReader(f *testing.F) {
	f.Add([]byte("a"), []byte("bcdef"))
	f.Add([]byte{}, bytes.Repeat([]byte{0xff, 0}, 5000))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		text := base64.StdEncoding.EncodeToString(first) + base64.StdEncoding.EncodeToString(second)
		for _, body := range []io.Reader{strings.NewReader(text + "\n"), iotest.OneByteReader(strings.NewReader(text))} {
			if err := iotest.TestReader(NewTextReader(body), bytes.Join([][]byte{first, second}, nil)); err != nil {
				t.Error(err)
			}
		}
	})
}

func TestTextReaderRefuses(t *testing.T) {
	for _, text := range []string{"YWJ", "YWJj!!!!", "====", "\n\n\n\nYWJj"} {
		_, err := io.ReadAll(NewTextReader(strings.NewReader(text)))
		if _, ok := errors.AsType[*Status](err); !ok {
			t.Errorf("%q: %v", text, err)
		}
	}
}
