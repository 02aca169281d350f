package gate

// tcp_memory.go divides net.ipv4.tcp_mem, the kernel's limit on the socket buffers of the whole machine. The kernel stops
// buffers at that limit by itself, so no transfer is ended. But it then slows all connections, so buffers are kept small
// well before, and a group that holds its share gets no new transfers.

import (
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// A group that holds under 1/tcpHolderDivisor of the limit has not caused a shortage. Another program may have.
	tcpHolderDivisor = 4
	// Besides the guard's measurements, one is due after tcpTransfersMax new transfers, but none within tcpPause of the last.
	tcpTransfersMax = 32
	tcpPause        = 20 * time.Millisecond
)

// tcpShares has the result of the latest measurement.
type tcpShares struct {
	isScarce   atomic.Bool
	fullGroups atomic.Pointer[[]group] // those that hold their share; nil if none does
	transfers  atomic.Uint64           // that have begun

	mu       sync.Mutex // held during a measurement; taken before SocketBuffers.mu
	memoryOf func(syscall.RawConn) int
	nextAt   time.Time
}

// recordTCPTransfer measures during a burst of new transfers, because the guard of a large node does so only once a second.
func (g *Gate) recordTCPTransfer() {
	if g.hooks.TCPMemory != nil && g.tcpShares.transfers.Add(1)%tcpTransfersMax == 0 {
		g.measureTCPMemory()
	}
}

// measureTCPMemory finds the groups that hold their share, unless the last measurement is recent.
func (g *Gate) measureTCPMemory() {
	s, now := &g.tcpShares, time.Now()
	if g.hooks.TCPMemory == nil || !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if now.Before(s.nextAt) {
		return
	}
	s.nextAt = now.Add(tcpPause)
	tcp := g.hooks.TCPMemory()
	free := int(tcp.Max - tcp.Used)
	s.isScarce.Store(tcp.IsScarce())
	if !tcp.IsScarce() || !g.Limits().dividesNode() || share.Allows(int(tcp.Used), free) {
		s.fullGroups.Store(nil)
		return
	}
	sockets := g.sockets.list()
	s.nextAt = s.nextAt.Add(time.Duration(len(sockets)) * pausePerSocket)
	held := map[group]int{}
	for _, b := range sockets {
		held[b.currentHolder().Group] += s.memoryOf(b.socket)
	}
	var full []group
	for owner, bytes := range held {
		if owner != (group{}) && bytes >= int(tcp.Max/tcpHolderDivisor) && !share.Allows(bytes, free) {
			full = append(full, owner)
		}
	}
	s.fullGroups.Store(&full)
}

// fitsTCPMemory reports whether a group may begin a transfer, and counts a refusal if not.
func (g *Gate) fitsTCPMemory(owner group) bool {
	full := g.tcpShares.fullGroups.Load()
	if full == nil || !slices.Contains(*full, owner) {
		return true
	}
	g.stats.TCPMemoryShares.CountRefusal(share.GroupOverShare, owner.origin)
	return false
}

// hitFitsTCPMemory is fitsTCPMemory for a large hit. Only HTTP/1.1 leaves such a hit in its socket.
func (x *Exchange) hitFitsTCPMemory() bool {
	return x.SocketBuffers == nil || x.listener.fitsTCPMemory(groupOf(x.Request.Route))
}

func (x *Exchange) refuseForTCPMemory() Decision {
	if x.Request.Speculative {
		return x.refusePrefetch()
	}
	x.listener.stats.TCPMemoryRefused.Add(1)
	x.Reply.Fields = append(x.Reply.Fields, message.Field{Name: "retry-after", Value: "1"})
	return x.Refuse(http.StatusServiceUnavailable, "too many concurrent transfers")
}
