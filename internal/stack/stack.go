// Package stack grows the stack of a new goroutine in one step. Go doubles a stack each time
// it runs out and adjusts every frame on it, which is cheap only while there are few frames.
// The collector shrinks these stacks like any other.
package stack

// Grow8K makes the stack at least 8 KiB.
func Grow8K() { reserveFrame[[5 << 10]byte](false) }

// Grow16K makes the stack at least 16 KiB.
func Grow16K() { reserveFrame[[10 << 10]byte](false) }

// reserveFrame reserves stack space for a T on entry. It touches that memory only if use is true.
//
//go:noinline
func reserveFrame[T any](use bool) {
	if use {
		var buf T
		keep(&buf)
	}
}

//go:noinline
func keep[T any](*T) {}
