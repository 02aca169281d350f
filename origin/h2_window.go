package origin

// h2_window.go counts the bytes of each response that wait in net/http's buffers toward the shares of memory.
// net/http does not tell how many there are, so a connection follows the frames that pass through it.

import (
	"encoding/binary"
	"net"
	"sync"

	"edgecdn/internal/share"
)

// See RFC 9113 3.4, 4.1, 6.1 and 6.2.
const (
	h2PrefaceBytes     = 24
	h2FrameHeaderBytes = 9
	h2TypeData         = 0
	h2TypeHeaders      = 1
	h2FlagPadded       = 8
)

// frameScanner finds the frames in one direction of a connection. net/http checks whether they are valid.
type frameScanner struct {
	header       [h2FrameHeaderBytes + 1]byte // and the length of a DATA frame's padding
	headerBytes  int                          // of the next frame, so far
	payloadBytes int                          // left of the current frame
	paddingBytes int                          // to skip after its payload
}

// scan calls onPayload for each part of a frame's payload in b.
func (s *frameScanner) scan(b []byte, onPayload func(frameType byte, streamID uint32, bytes int)) {
	for len(b) > 0 {
		n := 1
		switch {
		case s.payloadBytes > 0:
			n = min(len(b), s.payloadBytes)
			s.payloadBytes -= n
			onPayload(s.header[3], binary.BigEndian.Uint32(s.header[5:])&(1<<31-1), n)
		case s.paddingBytes > 0:
			n = min(len(b), s.paddingBytes)
			s.paddingBytes -= n
		default:
			s.addHeaderByte(b[0])
		}
		b = b[n:]
	}
}

func (s *frameScanner) addHeaderByte(b byte) {
	s.header[s.headerBytes] = b
	s.headerBytes++
	isPadded := s.header[3] == h2TypeData && s.header[4]&h2FlagPadded != 0
	if s.headerBytes < h2FrameHeaderBytes || (isPadded && s.headerBytes == h2FrameHeaderBytes) {
		return
	}
	s.headerBytes = 0
	s.payloadBytes = int(binary.BigEndian.Uint32(s.header[:]) >> 8)
	if isPadded {
		s.paddingBytes = int(s.header[h2FrameHeaderBytes])
		s.payloadBytes -= 1 + s.paddingBytes
	}
}

// windowConn tells each stream how much of its response has arrived.
type windowConn struct {
	net.Conn
	received frameScanner

	// net/http holds its write lock while these are used.
	sent        frameScanner
	nextRequest *h2Stream // whose header is about to be written, or nil

	mu      sync.Mutex // taken after h2Stream.mu
	streams map[uint32]*h2Stream
}

func newWindowConn(conn net.Conn) *windowConn {
	return &windowConn{Conn: conn, sent: frameScanner{paddingBytes: h2PrefaceBytes}, streams: map[uint32]*h2Stream{}}
}

func (c *windowConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.scan(p[:n], c.countReceived)
	return n, err
}

func (c *windowConn) countReceived(frameType byte, streamID uint32, bytes int) {
	if frameType != h2TypeData {
		return
	}
	c.mu.Lock()
	x := c.streams[streamID]
	c.mu.Unlock()
	if x != nil {
		x.fillWindow(bytes)
	}
}

func (c *windowConn) Write(p []byte) (int, error) {
	c.sent.scan(p, func(frameType byte, streamID uint32, _ int) {
		if frameType == h2TypeHeaders && c.nextRequest != nil {
			c.nextRequest.followStream(c, streamID)
			c.nextRequest = nil
		}
	})
	return c.Conn.Write(p)
}

// setStream records the request that a stream carries. x is nil once it has ended.
func (c *windowConn) setStream(id uint32, x *h2Stream) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if x == nil {
		delete(c.streams, id)
	} else {
		c.streams[id] = x
	}
}

// responseWindow is the part of an h2Stream that counts its buffered response. h2Stream.mu guards it.
type responseWindow struct {
	share.Window
	conn     *windowConn // nil unless the request has a stream
	streamID uint32
}

func (w *responseWindow) leaveConn() {
	if w.conn != nil {
		w.conn.setStream(w.streamID, nil)
		w.conn = nil
	}
}

// claimNextStream is net/http's WroteHeaderField hook. net/http holds its write lock from this call until the header is
// written. The WroteHeaders hook would be too late, because the response can arrive before that hook runs.
func (x *h2Stream) claimNextStream(string, []string) { x.conn.frames.nextRequest = x }

// followStream makes the data that arrives on a stream count for x.
func (x *h2Stream) followStream(conn *windowConn, streamID uint32) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.window.leaveConn() // if the request was sent before
	if !x.ended {
		x.window.conn = conn
		x.window.streamID = streamID
		conn.setStream(streamID, x)
	}
}

// fillWindow counts bytes that have arrived. If a share has no room for them, it ends the response and drops its buffer.
// That cannot be left to the body's reader, who may be waiting for a client.
func (x *h2Stream) fillWindow(bytes int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.window.Add(bytes) {
		return
	}
	x.window.Close()
	x.cancel(&Error{Kind: KindConnectionLimit, Err: share.ErrOverMemoryShare})
	if x.body != nil {
		go x.closeResponseBody() // it waits for the connection's reader, which is this goroutine
	}
}

// drainWindow records that bytes of the body have been read.
func (x *h2Stream) drainWindow(bytes int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.window.Remove(bytes)
}
