package congestion

// streams.go reaches into quic-go's streams by reflection, where quic-go has no method.

import (
	"errors"
	"reflect"
	"sync"

	"github.com/quic-go/quic-go"
)

// AwaitsAck reports whether the peer has yet to acknowledge part of a request stream that was written to its
// end. quic-go has no method for that. If its fields have changed, the result is false.
func AwaitsAck(conn *quic.Conn) bool {
	const incoming = "streamsMap.incomingBidiStreams."
	lock, lockErr := typedField[sync.RWMutex](reflect.ValueOf(conn), incoming+"mutex")
	streams, err := field(reflect.ValueOf(conn), incoming+"streams")
	if lockErr != nil || err != nil || streams.Kind() != reflect.Map || streams.Type().Elem().Kind() != reflect.Struct {
		return false
	}
	lock.RLock()
	defer lock.RUnlock()
	for _, entry := range streams.Seq2() {
		if streamAwaitsAck(entry.FieldByName("stream")) {
			return true
		}
	}
	return false
}

func streamAwaitsAck(stream reflect.Value) bool {
	lock, lockErr := typedField[sync.Mutex](stream, "sendStr.mutex")
	closed, closedErr := typedField[bool](stream, "sendStr.finishedWriting")
	reset, resetErr := typedField[*quic.StreamError](stream, "sendStr.resetErr")
	acked, ackedErr := typedField[bool](stream, "sendStr.completed")
	if errors.Join(lockErr, closedErr, resetErr, ackedErr) != nil {
		return false
	}
	lock.Lock()
	defer lock.Unlock()
	return *closed && *reset == nil && !*acked
}

const (
	// quic-go gives each received frame of at least pooledFrameMin bytes a buffer of pooledFrameBytes.
	pooledFrameMin, pooledFrameBytes = 128, 1536
	// frameEntryBytes is the rest of what a waiting frame takes: its header, its callback and its entry in a map.
	frameEntryBytes = 160
	// A map does not shrink. Once it is empty, it is replaced if it has held more than keptMapFrames.
	keptMapFrames = 256
)

// ReceiveBuffer shows what quic-go has received for a stream, and still holds. It is not safe for concurrent use.
type ReceiveBuffer struct {
	lock                       *sync.Mutex // of the stream; guards quic-go's fields
	frames                     reflect.Value
	receivedOffset, readOffset reflect.Value
	mostFrames                 int // that the map has been seen to hold
}

// ReceiveBufferOf returns an error if quic-go's fields have changed.
func ReceiveBufferOf(stream *quic.Stream) (ReceiveBuffer, error) {
	v := reflect.ValueOf(stream)
	lock, lockErr := typedField[sync.Mutex](v, "receiveStr.mutex")
	frames, framesErr := fieldOfKind(v, "receiveStr.frameQueue.queue", reflect.Map)
	received, receivedErr := fieldOfKind(v, "receiveStr.flowController.highestReceived", reflect.Int64)
	read, readErr := fieldOfKind(v, "receiveStr.frameQueue.readPos", reflect.Int64)
	return ReceiveBuffer{lock: lock, frames: frames, receivedOffset: received, readOffset: read}, errors.Join(lockErr, framesErr, receivedErr, readErr)
}

// Memory returns the bytes of memory that the unread frames take. For short messages, that is many times their length.
// If frames on both sides of pooledFrameMin are mixed, the result can be up to five times too high or too low.
func (b *ReceiveBuffer) Memory() int {
	b.lock.Lock()
	defer b.lock.Unlock()
	frames, bytes := b.frames.Len(), int(b.receivedOffset.Int()-b.readOffset.Int())
	b.mostFrames = max(b.mostFrames, frames)
	if frames == 0 && b.mostFrames > keptMapFrames {
		b.replaceMap()
	}
	if bytes >= frames*pooledFrameMin {
		bytes = frames * pooledFrameBytes
	}
	return bytes + frames*frameEntryBytes
}

// MemoryOfFullPackets returns the most memory that this many unread bytes take if the client fills its packets.
func MemoryOfFullPackets(bytes int) int {
	const dataBytesMin = 1150 // of QUIC's smallest packet size, 1,200 bytes
	return (bytes/dataBytesMin + 1) * (pooledFrameBytes + frameEntryBytes)
}

// Discard frees the unread frames. The stream must have been read to its end, or CancelRead must have been called.
// quic-go would keep the frames until the client has confirmed the cancellation, and nothing refers to the stream.
func (b *ReceiveBuffer) Discard() {
	b.lock.Lock()
	defer b.lock.Unlock()
	if b.frames.Len() > 0 {
		b.replaceMap()
	}
}

func (b *ReceiveBuffer) replaceMap() {
	b.frames.Set(reflect.MakeMap(b.frames.Type()))
	b.mostFrames = 0
}

func fieldOfKind(v reflect.Value, path string, kind reflect.Kind) (reflect.Value, error) {
	v, err := field(v, path)
	if err == nil && v.Kind() != kind {
		err = changed(path)
	}
	return v, err
}
