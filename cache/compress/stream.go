package compress

// stream.go compresses bodies while they are sent, within limits on CPU and memory.

import (
	"bytes"
	"sync"
	"sync/atomic"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
)

const (
	// encoderMemoryBytes is the approximate peak memory of one encoder. One origin's encoders may use
	// 1/streamMemoryShare of the machine's memory.
	encoderMemoryBytes = 4 << 20
	streamMemoryShare  = 8
	// If the encoder budget is used up, a body of a known length up to bufferedBodyMax is buffered and
	// compressed at its end. One origin's such bodies and their output may use 1/bufferMemoryShare of the machine's
	// memory.
	bufferedBodyMax   = 1 << 20
	bufferMemoryShare = 32
	// queuedStreamsPerCore limits the streams that queue for one core, once the cores have been busy
	// for burstTime. Until then any number may queue: one page requests a hundred files at once.
	queuedStreamsPerCore = 16
	burstTime            = time.Second
	// An origin with fewer than encodersMin encoders may queue regardless: it has not caused the load.
	encodersMin = 4
	// Concurrent streams of the same body are limited to sameBodyBytesPerCore of input per core, but at
	// least sameBodyStreamsMin streams are allowed. A body of unknown length counts as assumedLength.
	sameBodyBytesPerCore = 16 << 20
	sameBodyStreamsMin   = 4
	assumedLength        = 256 << 10
)

// Limiter admits Streams. A Stream occupies memory while it is open, but a core only while it compresses: not
// while it waits for the origin or the client.
type Limiter struct {
	coreSlots     chan struct{}
	activeStreams atomic.Int64 // streams that hold a core or wait for one
	createdAt     time.Time
	busySince     atomic.Int64 // when the last free core was taken, relative to start

	encoderBudget, bufferBudget budget

	mu            sync.Mutex
	streamsByBody map[string]int64 // number of open streams, by body
}

// budget divides memory among origins. Memory is reserved under Limiter.mu.
type budget struct {
	limit int64 // bytes for one origin
	share.Budget
}

func (b *budget) fits(origin string, n int64) bool { return b.Fits(origin, int(n), int(b.limit)) }

// NewLimiter returns a Limiter for a machine with these cores and bytes of memory. Streams use half the cores.
func NewLimiter(cores int, memory int64) *Limiter {
	return &Limiter{
		coreSlots: make(chan struct{}, max(1, cores/2)), createdAt: time.Now(), streamsByBody: map[string]int64{},
		encoderBudget: budget{limit: max(encoderMemoryBytes, memory/streamMemoryShare)},
		bufferBudget:  budget{limit: memory / bufferMemoryShare},
	}
}

// NewMachineLimiter returns a Limiter for this machine.
func NewMachineLimiter() *Limiter { return NewLimiter(machine.Cores(), machine.Memory()) }

// Refuses reports whether Open would refuse any of an origin's bodies of this length. It waits for no stream.
func (l *Limiter) Refuses(origin string, length int64) bool {
	from, _ := l.budgetFor(origin, length)
	return from == nil
}

// budgetFor returns the budget that a new stream would use and its cost, or nil if a limit is reached.
func (l *Limiter) budgetFor(origin string, length int64) (from *budget, cost int64) {
	switch {
	case l.isOverloaded() && l.encoderBudget.HeldBy(origin) >= encodersMin*encoderMemoryBytes:
	case l.encoderBudget.fits(origin, encoderMemoryBytes):
		return &l.encoderBudget, encoderMemoryBytes
	case length > 0 && length <= bufferedBodyMax && l.bufferBudget.fits(origin, 2*length):
		return &l.bufferBudget, 2 * length
	}
	return nil, 0
}

func (l *Limiter) isOverloaded() bool {
	return l.activeStreams.Load() >= int64(cap(l.coreSlots))*queuedStreamsPerCore &&
		time.Since(l.createdAt)-time.Duration(l.busySince.Load()) >= burstTime
}

// Open returns a Stream, which must be released, or nil if a limit is reached. body identifies a body that
// several clients may request, and is "" for any other. length is -1 if unknown.
func (l *Limiter) Open(origin string, coding int, body string, length int64) *Stream {
	l.mu.Lock()
	defer l.mu.Unlock()
	from, cost := l.budgetFor(origin, length)
	if length <= 0 {
		length = assumedLength
	}
	if from == nil || body != "" && l.streamsByBody[body] >= max(sameBodyStreamsMin, int64(cap(l.coreSlots))*sameBodyBytesPerCore/length) {
		return nil
	}
	from.Add(origin, int(cost))
	l.streamsByBody[body]++
	s := &Stream{limiter: l, budget: from, origin: origin, reservedBytes: cost, coding: coding, bodyID: body}
	if from == &l.bufferBudget {
		s.bufferedInput = make([]byte, 0, length)
	}
	return s
}

// Stream compresses one body in pieces. Its methods return the bytes to send, which may be none and are
// valid until the next call.
type Stream struct {
	limiter       *Limiter // nil after Release
	budget        *budget
	origin        string
	reservedBytes int64
	coding        int
	bodyID        string
	bufferedInput []byte  // the input so far; nil unless the body is buffered
	encoder       Encoder // acquired when the first piece is compressed
	out           bytes.Buffer
}

// Add compresses a piece. The result may lag behind the input.
func (s *Stream) Add(piece []byte) []byte { return s.process(piece, nil) }

// Flush compresses a piece, so that the client can decompress all input so far, unless the body is buffered.
func (s *Stream) Flush(piece []byte) []byte { return s.process(piece, codec.Flush) }

func (s *Stream) process(piece []byte, then func(codec) error) []byte {
	if s.bufferedInput != nil {
		s.bufferedInput = append(s.bufferedInput, piece...)
		return nil
	}
	return s.encode(piece, then)
}

// Finish compresses the last piece, ends the body and frees the encoder. The output of a buffered body
// may be large, so it counts against the budget until Release.
func (s *Stream) Finish(piece []byte) []byte {
	if s.bufferedInput == nil {
		defer s.Release()
	} else {
		piece, s.bufferedInput = append(s.bufferedInput, piece...), nil
		defer s.releaseEncoder()
	}
	return s.encode(piece, codec.Close)
}

func (s *Stream) encode(piece []byte, then func(codec) error) []byte {
	l := s.limiter
	if l.activeStreams.Add(1) == int64(cap(l.coreSlots)) {
		l.busySince.Store(int64(time.Since(l.createdAt)))
	}
	defer l.activeStreams.Add(-1)
	l.coreSlots <- struct{}{}
	defer func() { <-l.coreSlots }()
	s.out.Reset()
	if s.encoder.codec == nil {
		s.encoder = NewEncoder(&s.out, s.coding, Streaming)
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

func (s *Stream) releaseEncoder() {
	if s.encoder.codec != nil {
		s.encoder.Release()
		s.encoder = Encoder{}
	}
}

// Release frees the Stream without ending the body. Further calls do nothing.
func (s *Stream) Release() {
	l := s.limiter
	if l == nil {
		return
	}
	s.limiter = nil
	s.releaseEncoder()
	s.budget.Release(s.origin, int(s.reservedBytes))
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streamsByBody[s.bodyID]--; l.streamsByBody[s.bodyID] == 0 {
		delete(l.streamsByBody, s.bodyID)
	}
}
