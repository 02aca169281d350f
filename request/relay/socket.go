package relay

// socket.go copies both directions of a WebSocket or tunnel.

import (
	"context"
	"encoding/binary"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// socketLinger is how long a half-closed socket may be idle, and how long a client has to reply to the
// Close frame of a drain.
const socketLinger = 5 * time.Second

// goingAwayFrame is a Close frame with status 1001 (RFC 6455 7.4.1).
const goingAwayFrame = "\x88\x02\x03\xe9"

// CopySocket copies between client and origin until both directions or ctx have ended, and then closes
// both. When drain is canceled, it sends the client Close 1001 between two frames, and the client's
// reply notifies the origin. Close must unblock a pending Read or Write.
func CopySocket(ctx, drain context.Context, client, origin io.ReadWriteCloser) {
	copyBothWays(ctx, client, origin, func(toClient *socketWriter) error {
		frames := new(frameScanner)
		w := drainWriter{to: toClient, scanner: frames, onStop: func() {
			if !frames.sawCloseFrame {
				_, _ = io.WriteString(toClient, goingAwayFrame) // a failure ends the socket
			}
			time.AfterFunc(socketLinger, toClient.closeBoth)
		}}
		return w.copyFrom(drain, origin)
	})
}

// CopyTunnel is like CopySocket, but for an unknown protocol: when drain is canceled, it closes both
// sides.
func CopyTunnel(ctx, drain context.Context, client, origin io.ReadWriteCloser) {
	copyBothWays(ctx, client, origin, func(toClient *socketWriter) error {
		defer context.AfterFunc(drain, toClient.closeBoth)()
		return Copy(toClient, origin)
	})
}

// copyBothWays copies from the client to the origin, while downstream copies the other way.
func copyBothWays(ctx context.Context, client, origin io.ReadWriteCloser, downstream func(toClient *socketWriter) error) {
	closeBoth := sync.OnceFunc(func() { _, _ = client.Close(), origin.Close() })
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	toClient, toOrigin := &socketWriter{to: client, closeBoth: closeBoth}, &socketWriter{to: origin, closeBoth: closeBoth}
	var upstream sync.WaitGroup
	upstream.Go(func() {
		_ = Copy(toOrigin, client) // even after an error, the origin may send more
		toOrigin.closeWrite()
		toClient.closeWhenIdle()
	})
	if err := downstream(toClient); err != nil && toClient.failed {
		closeBoth()
	}
	toClient.closeWrite()
	toOrigin.closeWhenIdle()
	upstream.Wait()
}

// socketWriter is the writing end of one direction of a socket.
type socketWriter struct {
	to            io.Writer
	closeBoth     func() // closes both connections
	failed        bool
	writeSequence atomic.Uint64 // incremented before and after each write, so odd during one
	writeClosed   atomic.Bool
}

func (d *socketWriter) Write(p []byte) (int, error) {
	d.writeSequence.Add(1)
	defer d.writeSequence.Add(1)
	n, err := d.to.Write(p)
	d.failed = err != nil
	return n, err
}

func (d *socketWriter) closeWrite() {
	d.writeClosed.Store(true)
	if half, ok := d.to.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the other direction notices a broken connection
	}
}

// closeWhenIdle closes the socket once this direction has been idle for socketLinger.
func (d *socketWriter) closeWhenIdle() {
	if d.writeClosed.Load() {
		return
	}
	before := d.writeSequence.Load()
	time.AfterFunc(socketLinger, func() {
		if before%2 == 0 && d.writeSequence.Load() == before {
			d.closeBoth()
		} else {
			d.closeWhenIdle()
		}
	})
}

// frameScanner finds the ends of WebSocket frames (RFC 6455 5.2).
type frameScanner struct {
	header        [14]byte
	headerLen     int    // header bytes read so far
	remaining     uint64 // payload bytes left
	sawCloseFrame bool   // a Close frame has been seen
}

func (s *frameScanner) atBoundary() bool { return s.headerLen == 0 && s.remaining == 0 }

func (s *frameScanner) scan(p []byte) int {
	if s.remaining > 0 {
		n := min(s.remaining, uint64(len(p)))
		s.remaining -= n
		return int(n)
	}
	s.header[s.headerLen] = p[0]
	s.headerLen++
	need, length := 2, uint64(s.header[1]&0x7f)
	switch length {
	case 126:
		need, length = 4, uint64(binary.BigEndian.Uint16(s.header[2:]))
	case 127:
		need, length = 10, binary.BigEndian.Uint64(s.header[2:])
	}
	if s.header[1]&0x80 != 0 {
		need += 4 // masking key
	}
	if s.headerLen == need {
		*s = frameScanner{remaining: length, sawCloseFrame: s.sawCloseFrame || s.header[0]&0x0f == 8}
	}
	return 1
}
