package gate

// socket_shares.go counts the kernel's buffers of HTTP/1.1 connections, to clients and to origins. HTTP/1.1 has no window
// of its own, so the data of a transfer that falls behind waits there. The rule is that of window_shares.go: only a
// transfer whose buffers grow is ended. socket_survey.go decides when the buffers are measured.

import (
	"sync"
	"syscall"

	"edgecdn/internal/share"
)

// A socket grows when its buffers exceed their earlier peak by socketStepBytes.
const socketStepBytes = 16 << 10

// SocketBuffers counts a connection's buffers toward the holder of its latest transfer. It implements share.Socket.
// The zero value counts nothing.
type SocketBuffers struct {
	gate   *Gate
	socket syscall.RawConn
	conn   share.Aborter

	mu        sync.Mutex // taken before socketSet.mu and memoryShares.mu
	holder    holder
	bytes     int // at the last measurement
	peakBytes int // since the buffers were last empty
	isInUse   bool
	isListed  bool // in the socketSet
	hasGrown  bool // at the last measurement
	wasEnded  bool // for its share
}

// Init prepares the count. If the buffers outgrow a share, conn is aborted. Its unsent data must be discarded.
func (b *SocketBuffers) Init(g *Gate, socket syscall.RawConn, conn share.Aborter) {
	b.gate, b.socket, b.conn = g, socket, conn
}

// NewSocket implements share.Sockets.
func (g *Gate) NewSocket(socket syscall.RawConn, conn share.Aborter) share.Socket {
	b := new(SocketBuffers)
	b.Init(g, socket, conn)
	return b
}

// Begin implements share.Socket.
func (b *SocketBuffers) Begin(h share.Holder[string]) {
	b.begin(holder{Client: h.Client, Group: group{origin: h.Group}})
}

func (b *SocketBuffers) begin(h holder) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if h != b.holder {
		b.setBytes(0)
		b.holder = h
	}
	b.isInUse = true
	b.setListed(true)
}

// Move implements share.Socket.
func (b *SocketBuffers) Move(bytes int) { b.gate.recordSocketTraffic(bytes) }

// End implements share.Socket.
func (b *SocketBuffers) End() (wasEnded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isInUse = false
	return b.wasEnded
}

// Close implements share.Socket.
func (b *SocketBuffers) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.setBytes(0)
	b.setListed(false)
}

// setListed is called with b.mu held.
func (b *SocketBuffers) setListed(isListed bool) {
	if b.isListed == isListed || b.socket == nil {
		return
	}
	b.isListed = isListed
	set := &b.gate.sockets
	set.mu.Lock()
	defer set.mu.Unlock()
	if isListed {
		set.sockets[b] = struct{}{}
	} else {
		delete(set.sockets, b)
	}
}

// setBytes replaces the count. The caller must hold b.mu.
func (b *SocketBuffers) setBytes(bytes int) {
	b.hasGrown = bytes > b.peakBytes+socketStepBytes
	if b.hasGrown || bytes == 0 {
		b.peakBytes = bytes
	}
	if bytes == b.bytes {
		return
	}
	s := &b.gate.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Take(b.holder, bytes-b.bytes)
	b.bytes = bytes
}

// count records a measurement that was taken for h.
func (b *SocketBuffers) count(h holder, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isListed && b.holder == h {
		b.setBytes(bytes)
		b.setListed(b.isInUse || bytes > 0)
	}
}

func (b *SocketBuffers) currentHolder() holder {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holder
}

// endIfOverShare aborts the connection if its buffers have grown beyond a share, and returns the bytes that this frees.
// free is the headroom. It is measured and not estimated, because the kernel's count includes no garbage.
func (b *SocketBuffers) endIfOverShare(free int) (freed int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.hasGrown || b.gate.decideSocketGrowth(b.holder, free) {
		return 0
	}
	freed = b.bytes
	b.wasEnded = true
	b.conn.Abort()
	b.setBytes(0)
	return freed
}

func (g *Gate) decideSocketGrowth(h holder, free int) bool {
	g.memoryShares.mu.Lock()
	defer g.memoryShares.mu.Unlock()
	return g.decideGrowth(h, func(amounts) int { return free })
}

// countSocket counts the client's socket toward the request, which has a handler or is a large hit.
func (x *Exchange) countSocket() {
	if x.SocketBuffers != nil {
		x.usesSocket = true
		x.SocketBuffers.begin(holderOf(&x.Request))
	}
}

// leaveSocket is called when the exchange ends. It reports whether the connection was aborted for its share.
func (x *Exchange) leaveSocket() bool {
	wasEnded := x.usesSocket && x.SocketBuffers.End()
	x.SocketBuffers, x.usesSocket = nil, false
	return wasEnded
}
