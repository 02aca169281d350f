package origin

// chunks.go holds the buffered part of a request body.

import "edgecdn/internal/buffers"

// chunkList is a buffer that grows without copying. Its chunks double up to buffers.Size, and those of that size
// are pooled. The zero value is empty.
type chunkList struct {
	chunks [][]byte
	size   int
}

// space returns room for at least one byte at the end. expected is the number of bytes that will probably follow.
func (l *chunkList) space(expected int) []byte {
	if n := len(l.chunks); n > 0 && len(l.chunks[n-1]) < cap(l.chunks[n-1]) {
		last := l.chunks[n-1]
		return last[len(last):cap(last)]
	}
	var chunk []byte
	if size := max(expected, l.size); size > buffers.Size/2 {
		chunk = buffers.Get()[:]
	} else {
		chunk = make([]byte, size)
	}
	l.chunks = append(l.chunks, chunk[:0])
	return chunk
}

// commit keeps the first n bytes of what space has returned.
func (l *chunkList) commit(n int) {
	last := &l.chunks[len(l.chunks)-1]
	*last = (*last)[:len(*last)+n]
	l.size += n
}

func (l *chunkList) append(p []byte) {
	for len(p) > 0 {
		n := copy(l.space(len(p)), p)
		l.commit(n)
		p = p[n:]
	}
}

// copyAt copies the bytes from offset on to p, and returns their number.
func (l *chunkList) copyAt(p []byte, offset int) (n int) {
	for _, chunk := range l.chunks {
		if offset < len(chunk) {
			n += copy(p[n:], chunk[offset:])
		}
		offset = max(offset-len(chunk), 0)
		if n == len(p) {
			break
		}
	}
	return n
}

// release empties the list.
func (l *chunkList) release() {
	for _, chunk := range l.chunks {
		if cap(chunk) == buffers.Size {
			buffers.Put((*[buffers.Size]byte)(chunk[:buffers.Size]))
		}
	}
	*l = chunkList{}
}
