package gate

// socket_shares.go counts the kernel's buffers of layer 4 sessions and of HTTP/1.1 connections to clients, origins and
// other nodes. They have no window of their own, so the data of a transfer that falls behind waits there. The rule is that
// of window_shares.go: only a transfer whose buffers grow is ended. Before that, the send buffers are kept from growing.
// socket_survey.go decides when the buffers count, and socket_closing.go continues the count after a close.

import (
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"edgecdn/internal/share"
)

const (
	// A socket grows when its buffers exceed their earlier peak by socketStepBytes.
	socketStepBytes = 16 << 10
	// While the buffers count, a socket takes no more data once unsentBytesMax wait to be sent.
	unsentBytesMax = 64 << 10
	// A socket under smallSocketBytes holds no more than a healthy transfer needs. It may grow until smallSocketFactor
	// times less is free, so that its site's hits are refused before they would be cut.
	smallSocketBytes, smallSocketFactor = 256 << 10, 4
)

// SocketBuffers counts a connection's buffers toward the holder of its latest transfer. It implements share.Socket.
// The zero value counts nothing.
type SocketBuffers struct {
	gate   *Gate
	socket syscall.RawConn
	conn   share.Aborter

	mu           sync.Mutex // taken before socketSet.mu and memoryShares.mu
	holder       holder
	bytes        int // at the last measurement
	peakBytes    int // since the buffers were last empty
	isInUse      bool
	limitsUnsent bool
	isListed     bool // in the socketSet
	hasGrown     bool // at the last measurement
	wasEnded     bool // for its share
	isClosed     bool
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
func (b *SocketBuffers) Begin(h share.Holder[string]) { b.begin(fromOutside(h)) }

func (b *SocketBuffers) begin(h holder) {
	b.gate.recordTCPTransfer()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.isClosed { // net/http can report a connection that it has just closed
		return
	}
	if h != b.holder {
		b.setBytes(0)
		b.holder = h
	}
	b.isInUse = true
	b.setListed(true)
	mustBeSmall := b.socket != nil && (b.gate.surveys.areCounted.Load() || b.gate.tcpShares.isScarce.Load())
	switch {
	case mustBeSmall && !b.limitsUnsent:
		b.limitUnsent(unsentBytesMax)
	case !mustBeSmall && b.limitsUnsent:
		b.limitUnsent(0)
	}
}

// limitUnsent restores the kernel's default if limit is 0. The caller must hold b.mu.
func (b *SocketBuffers) limitUnsent(limit int) {
	b.limitsUnsent = limit > 0
	_ = b.socket.Control(func(fd uintptr) { // a closed socket needs no limit
		_ = unix.SetsockoptInt(int(fd), unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, limit) // unix sockets lack it
	})
}

// Move implements share.Socket.
func (b *SocketBuffers) Move(bytes int) { b.gate.recordSocketTraffic(bytes) }

// End implements share.Socket.
func (b *SocketBuffers) End() { b.leave() }

// leave records the end of a transfer, and reports whether the connection has been aborted for its share.
func (b *SocketBuffers) leave() (wasEnded bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isInUse = false
	return b.wasEnded
}

// Close implements share.Socket.
func (b *SocketBuffers) Close() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.isClosed = true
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

// count records a measurement that was taken for h, and reports whether the buffers have grown. Unless areCounted is
// set, it only ends the earlier count.
func (b *SocketBuffers) count(h holder, bytes int, areCounted bool) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isListed || b.holder != h {
		return false
	}
	b.setListed(b.isInUse || bytes > 0)
	if !areCounted {
		bytes = 0
	}
	// The limit lasts until the next transfer, or all send buffers would refill at the same moment.
	if bytes > 0 && !b.limitsUnsent {
		// A write continues once half of the limit is left. A lower limit would lengthen that wait, up to a timeout.
		b.limitUnsent(max(unsentBytesMax, bytes*4/3))
	}
	b.setBytes(bytes)
	return b.hasGrown
}

func (b *SocketBuffers) currentHolder() holder {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.holder
}

// endIfOverShare aborts the connection if its buffers have grown beyond a share, and returns the bytes that this frees.
// A connection that is not in use may already carry the next request, which can be another holder's.
// free is the headroom. It is measured and not estimated, because the kernel's count includes no garbage.
func (b *SocketBuffers) endIfOverShare(free int) (freed int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.bytes < smallSocketBytes && free > 0 {
		free *= smallSocketFactor
	}
	if !b.hasGrown || !b.isInUse || b.gate.decideSocketGrowth(b.holder, free) {
		return 0
	}
	freed = b.bytes
	b.wasEnded = true
	b.conn.Abort()
	b.setBytes(0)
	b.setListed(false)
	return freed
}

// decideSocketGrowth is called during a survey.
func (g *Gate) decideSocketGrowth(h holder, free int) bool {
	g.memoryShares.mu.Lock()
	defer g.memoryShares.mu.Unlock()
	overrun := g.surveys.measured.Reserve * 7 / 4 // random connections are closed at two reserves
	return g.decideGrowth(h, func(amounts) int { return free }, overrun)
}

// fitsSocketOfHit reports whether a large hit may fill its socket. Hits may take half of what growing buffers keep free,
// so a site whose origin hangs still has its cached files.
func (x *Exchange) fitsSocketOfHit() bool {
	g := x.listener.Gate
	if x.SocketBuffers == nil || !g.surveys.areCounted.Load() {
		return true
	}
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	counted := amountsOf(&s.requests, g.Limits().checkedInMemoryAs(holderOf(&x.Request)))
	return s.holdsLittle(counted) || share.Allows((counted.client+counted.origin)/4, int(s.measured.Bytes))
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
	wasEnded := x.usesSocket && x.SocketBuffers.leave()
	x.SocketBuffers, x.usesSocket = nil, false
	return wasEnded
}
