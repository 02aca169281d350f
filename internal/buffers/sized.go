package buffers

import (
	"math/bits"
	"sync"

	"edgecdn/internal/poison"
)

// Size classes double from SizedMin to SizedMax. Each holds a power of two plus HTTP/2 and TLS framing.
const (
	SizedMin    = 18 << 10
	SizedMax    = SizedMin << (sizeClasses - 1)
	sizeClasses = 5
)

var sizedPools = [sizeClasses]sync.Pool{}

// Sized is an output buffer. Buffers are pooled by size, so that a slow client does not
// hold on to the large buffer that a fast client has released.
type Sized struct{ B []byte }

func classOf(n int) int { return bits.Len(uint(max(n-1, 0) / SizedMin)) }

// GetSized returns an empty buffer of the smallest class that holds n bytes.
func GetSized(n int) *Sized {
	class := classOf(n)
	if class < sizeClasses {
		if s, ok := sizedPools[class].Get().(*Sized); ok {
			return s
		}
	}
	return &Sized{B: make([]byte, 0, SizedMin<<class)}
}

// Grow ensures capacity for n more bytes. It invalidates earlier values of s.B.
func (s *Sized) Grow(n int) {
	if len(s.B)+n > cap(s.B) {
		other := GetSized(len(s.B) + n)
		s.B, other.B = append(other.B, s.B...), s.B
		other.Release()
	}
}

// Release returns the buffer to its pool. It must not be used afterwards.
func (s *Sized) Release() {
	if class := classOf(cap(s.B)); class < sizeClasses && cap(s.B) == SizedMin<<class {
		s.B = s.B[:0]
		poison.Put(&sizedPools[class], s, s.B)
	}
}
