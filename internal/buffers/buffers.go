// Package buffers pools the buffers used to copy bodies.
package buffers

import (
	"sync"

	"edgecdn/internal/poison"
)

// Size is the size of a buffer.
const Size = 64 << 10

var pool = sync.Pool{New: func() any { return new([Size]byte) }}

// Get returns a buffer with arbitrary content.
func Get() *[Size]byte { return pool.Get().(*[Size]byte) }

// Put releases a buffer, which must not be used afterwards.
func Put(b *[Size]byte) {
	poison.Bytes(b[:])
	pool.Put(b)
}
