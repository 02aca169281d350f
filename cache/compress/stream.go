package compress

// stream.go compresses bodies while they are sent, within limits on CPU and memory.

import (
	"bytes"
	"sync"
	"sync/atomic"

	"edgecdn/internal/machine"
)

const (
	// streamBytes is about the most memory that one Stream needs. All together get 1/streamMemoryShare of the machine's.
	streamBytes       = 4 << 20
	streamMemoryShare = 8
	// waitingPerCore limits the streams that queue for one core. Each takes a few milliseconds.
	waitingPerCore = 16
	// A burst of clients for one new body gets repeatBytes of work per core, but at least repeatsMin streams.
	// A body of unknown length counts as assumedLength.
	repeatBytes   = 16 << 20
	repeatsMin    = 4
	assumedLength = 256 << 10
)

// Limiter admits Streams. A Stream occupies memory while it is open, but a core only while it compresses: not
// while it waits for the origin or the client.
type Limiter struct {
	cores   chan struct{}
	openMax int64
	open    atomic.Int64
	working atomic.Int64 // streams that hold a core or wait for one

	mu     sync.Mutex
	bodies map[string]int64 // open streams by body
}

// NewLimiter returns a Limiter for a machine with these cores and bytes of memory. Streams use half the cores.
func NewLimiter(cores int, memory int64) *Limiter {
	return &Limiter{
		cores: make(chan struct{}, max(1, cores/2)), openMax: max(1, memory/streamMemoryShare/streamBytes),
		bodies: map[string]int64{},
	}
}

// NewMachineLimiter returns a Limiter for this machine.
func NewMachineLimiter() *Limiter { return NewLimiter(machine.Cores(), machine.Memory()) }

// Full reports whether Open would refuse any body. It never blocks.
func (l *Limiter) Full() bool {
	return l.open.Load() >= l.openMax || l.working.Load() >= int64(cap(l.cores))*waitingPerCore
}

// Open returns a Stream, which must be released, or nil if a limit is reached. body identifies a body that
// several clients may request, and is "" for any other. length is -1 if unknown.
func (l *Limiter) Open(coding int, body string, length int64) *Stream {
	if length <= 0 {
		length = assumedLength
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.Full() || body != "" && l.bodies[body] >= max(repeatsMin, int64(cap(l.cores))*repeatBytes/length) {
		return nil
	}
	l.open.Add(1)
	l.bodies[body]++
	return &Stream{limiter: l, coding: coding, body: body}
}

// Stream compresses one body in pieces. Its methods return the bytes to send, which may be none and are
// valid until the next call.
type Stream struct {
	limiter *Limiter // nil after Release
	coding  int
	body    string
	encoder Encoder // taken with the first piece
	out     bytes.Buffer
}

// Add compresses a piece. The result may lag behind the input.
func (s *Stream) Add(piece []byte) []byte { return s.encode(piece, nil) }

// Flush compresses a piece, so that the client can decompress all input so far.
func (s *Stream) Flush(piece []byte) []byte { return s.encode(piece, codec.Flush) }

// Finish compresses the last piece, ends the body and releases the Stream.
func (s *Stream) Finish(piece []byte) []byte {
	defer s.Release()
	return s.encode(piece, codec.Close)
}

func (s *Stream) encode(piece []byte, then func(codec) error) []byte {
	l := s.limiter
	l.working.Add(1)
	defer l.working.Add(-1)
	l.cores <- struct{}{}
	defer func() { <-l.cores }()
	s.out.Reset()
	if s.encoder.codec == nil {
		s.encoder = NewEncoder(&s.out, s.coding, Passing)
	}
	_, err := s.encoder.Write(piece)
	if err == nil && then != nil {
		err = then(s.encoder.codec)
	}
	if err != nil {
		panic(err) // writing to a bytes.Buffer cannot fail
	}
	return s.out.Bytes()
}

// Release frees the Stream without ending the body. Further calls do nothing.
func (s *Stream) Release() {
	l := s.limiter
	if l == nil {
		return
	}
	if s.limiter = nil; s.encoder.codec != nil {
		s.encoder.Release()
		s.encoder = Encoder{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open.Add(-1)
	if l.bodies[s.body]--; l.bodies[s.body] == 0 {
		delete(l.bodies, s.body)
	}
}
