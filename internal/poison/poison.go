// Package poison overwrites memory when it is released for reuse, so that code that still
// reads it fails in tests every time. It does nothing without the build tag "poison".
package poison

import "sync"

// Mark is the text that released memory is filled with.
const Mark = "poisoned"

// Bytes overwrites b up to its capacity.
func Bytes(b []byte) {
	if enabled {
		b = b[:cap(b)]
		for n := copy(b, Mark); n < len(b); n *= 2 {
			copy(b[n:], b[:n])
		}
	}
}

// Put overwrites the memory of an item and returns the item to its pool.
func Put(pool *sync.Pool, item any, memory []byte) {
	Bytes(memory)
	pool.Put(item)
}

// Fields overwrites a header list up to its capacity.
func Fields(fields []struct{ Name, Value string }) {
	if enabled {
		fields = fields[:cap(fields)]
		for i := range fields {
			fields[i].Name, fields[i].Value = Mark, Mark
		}
	}
}
