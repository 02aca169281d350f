package byteranges

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

type part struct {
	io.Reader
	openCount *int
}

func (p part) Close() error { *p.openCount--; return nil }

func TestBody(t *testing.T) {
	for _, c := range []struct {
		second  io.Reader
		openErr error
		want    string
		wantErr error
	}{
		{iotest.DataErrReader(strings.NewReader("cd")), nil, "<ab|cd>", nil},
		{iotest.ErrReader(io.ErrClosedPipe), nil, "<ab|", io.ErrClosedPipe},
		{nil, io.EOF, "<ab", io.ErrUnexpectedEOF},
	} {
		open := 0
		body, err := Open([]string{"<", "|", ">"}, func(i int) (io.ReadCloser, error) {
			if i == 1 && c.openErr != nil {
				return nil, c.openErr
			}
			if open++; open > 1 {
				t.Error("two parts are open")
			}
			return part{[]io.Reader{strings.NewReader("ab"), c.second}[i], &open}, nil
		})
		if err != nil {
			t.Fatal(err)
		}
		got, err := io.ReadAll(iotest.OneByteReader(body))
		if body.Close(); string(got) != c.want || err != c.wantErr || open != 0 {
			t.Errorf("%q, %v, %d open; want %q, %v", got, err, open, c.want, c.wantErr)
		}
	}
}
