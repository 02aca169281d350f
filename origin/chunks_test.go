package origin

import (
	"bytes"
	"testing"

	"edgecdn/internal/buffers"
)

func TestChunkListKeepsBytesInLittleSpace(t *testing.T) {
	body := make([]byte, 3*buffers.Size+17)
	for i := range body {
		body[i] = byte(i % 251)
	}
	for _, piece := range []int{1, 1000, buffers.Size/2 + 1, buffers.Size, len(body)} {
		var list chunkList
		for rest := body; len(rest) > 0; {
			n := min(piece, len(rest))
			list.append(rest[:n])
			rest = rest[n:]
			last := list.chunks[len(list.chunks)-1]
			if spare := cap(last) - len(last); spare > min(2*list.size, buffers.Size) {
				t.Fatalf("pieces of %d: %d bytes are spare beside %d", piece, spare, list.size)
			}
		}
		for _, offset := range []int{0, 1, 999, buffers.Size - 1, buffers.Size, len(body) - 1, len(body)} {
			got := make([]byte, 100_000)
			got = got[:list.copyAt(got, offset)]
			if !bytes.Equal(got, body[offset:min(offset+100_000, len(body))]) {
				t.Errorf("pieces of %d: the %d bytes at %d are wrong", piece, len(got), offset)
			}
		}
		list.release()
	}
}
