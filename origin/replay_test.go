package origin

import (
	"io"
	"strings"
	"sync/atomic"
	"testing"

	"edgecdn/internal/buffers"
)

// overwritePooledBuffers does what other visitors' requests do with released buffers.
func overwritePooledBuffers() {
	for range 16 {
		clear(buffers.Get()[:])
	}
}

// readAheadBody returns a body of several pooled chunks that has been read ahead, and its text.
func readAheadBody(t *testing.T) (*replayBody, string) {
	text := strings.Repeat("own", buffers.Size)
	body := &replayBody{source: io.NopCloser(strings.NewReader(text)), replayBytesMax: smallBodyMax}
	if err := body.readAhead(t.Context(), int64(len(text)), new(atomic.Int64)); err != nil {
		t.Fatal(err)
	}
	return body, text
}

// The first attempt fails. The second gets an early response, and its transport sends the body afterwards.
func TestBodyKeepsItsChunksUntilTheLastReaderIsClosed(t *testing.T) {
	body, text := readAheadBody(t)
	failed := body.reader()
	failed.Close()
	overwritePooledBuffers()
	second := body.reader()
	body.finish()
	failed.Close() // net/http may close a body twice
	overwritePooledBuffers()
	if got, err := io.ReadAll(second); string(got) != text || err != nil {
		t.Errorf("the second attempt sends other bytes, or fails with %v", err)
	}
	second.Close()
	if body.buf.size != 0 {
		t.Errorf("the body still holds %d bytes, want 0", body.buf.size)
	}
}

func TestReleasedBodyCannotBeRead(t *testing.T) {
	body, _ := readAheadBody(t)
	closed := body.reader()
	body.finish()
	closed.Close()
	overwritePooledBuffers()
	for name, reader := range map[string]io.Reader{"closed": closed, "new": body.reader()} {
		if n, err := reader.Read(make([]byte, 100)); n != 0 || err == nil || err == io.EOF {
			t.Errorf("a %s reader gets %d bytes and %v, want an error", name, n, err)
		}
	}
}
