package gate

// reserve_floor.go lends the memory of ended transfers to those who have not caused a shortage. A garbage collection
// also counts the buffers of transfers that ended while it ran, so a burst can seem to have overrun the reserve.
// Without such transfers the floor is empty: in a real shortage, more requests would get other connections closed.
// Only bystanders use the floor, and only the others fill it, so nobody can keep it open with the requests that it admits.

import (
	"math"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// Each ended transfer adds assumedRequestBytes to the floor, until floorCollections collections have ended.
	floorCollections = 3
	// The floor grows to 1/floorDivisor of the reserve, or to smallFloorBytes if that is more.
	floorDivisor    = 4
	smallFloorBytes = minAdmittedCount * assumedRequestBytes
	// floorHitBytes is what a hit without a handler counts for in the floor. Its body belongs to the store.
	floorHitBytes = 64 << 10
)

// reserveFloor is the room that ended transfers have left. memoryShares.mu guards it.
type reserveFloor struct {
	bytes  int
	ledger *share.Ledger[group]

	ended             int                   // transfers so far, apart from those of bystanders
	endedBefore       [floorCollections]int // each of the last collections, oldest first
	lastEnded         int                   // at the last measurement
	lastCollections   int64                 // likewise
	fewestConnections int                   // since the last measurement at which memory was not low
}

// floorPlace is what one request holds of the floor.
type floorPlace struct {
	ledger *share.Ledger[group] // nil unless the request holds a place
	bytes  int
}

func (f *reserveFloor) init(stats *share.Stats) {
	f.ledger = &share.Ledger[group]{Stats: stats}
	f.fewestConnections = math.MaxInt
}

// resize sets the floor's size after a measurement.
func (f *reserveFloor) resize(measured machine.Headroom) {
	for range min(measured.Collections-f.lastCollections, floorCollections) {
		copy(f.endedBefore[:], f.endedBefore[1:])
		f.endedBefore[floorCollections-1] = f.lastEnded
	}
	f.lastEnded = f.ended
	f.lastCollections = measured.Collections
	bytesMax := max(int(measured.Reserve/floorDivisor), smallFloorBytes)
	f.bytes = min((f.ended-f.endedBefore[0])*assumedRequestBytes, bytesMax)
	// Once memory has recovered, the measurement includes the floor's requests. WebSockets would keep their places for hours.
	if f.ledger.Used() > 0 && int(measured.Bytes) > bytesMax {
		f.ledger = &share.Ledger[group]{Stats: f.ledger.Stats}
	}
}

// connectionLimit returns how many connections the floor allows, or 0 if it is empty. They are counted from the lowest
// number during a shortage, so a flood of connections cannot raise the limit.
func (f *reserveFloor) connectionLimit(measured machine.Headroom, open int) int64 {
	if measured.Bytes >= 0 || open < f.fewestConnections {
		f.fewestConnections = open
	}
	if f.bytes == 0 {
		return 0
	}
	return int64(f.fewestConnections + f.bytes/assumedConnectionBytes)
}

// updateFloor is called for each measurement.
func (g *Gate) updateFloor(measured machine.Headroom) {
	open := g.Connections.OpenCount()
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.floor.resize(measured)
	g.memoryLimits.connectionsInFloor.Store(s.floor.connectionLimit(measured, open))
}

// isBystander reports whether a client and its origin each hold less than half of what all requests hold.
// The caller must hold s.mu.
func (s *memoryShares) isBystander(h holder) bool {
	counted := amountsOf(&s.requests, h)
	return 2*max(counted.client, counted.origin) < max(counted.all, s.heldByRequests())
}

// enterFloor counts bytes for the request until leaveFloor, and reports whether they fit.
func (x *Exchange) enterFloor(bytes int) bool {
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.isBystander(x.holder) || s.floor.ledger.Check(x.holder, bytes, s.floor.bytes) != share.Allowed {
		return false
	}
	s.floor.ledger.Take(x.holder, bytes)
	x.floor = floorPlace{s.floor.ledger, bytes}
	return true
}

func (x *Exchange) leaveFloor() {
	if x.floor.ledger == nil {
		return
	}
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	x.floor.ledger.Release(x.holder, x.floor.bytes)
	x.floor = floorPlace{}
}

// floorHandlerBytes returns what a request with a handler counts for in the floor. It includes the window of an upload,
// because no share ends the transfers of a small holder.
func (x *Exchange) floorHandlerBytes() int {
	if x.Request.Proto == message.HTTP1 || !x.Request.HasBody {
		return assumedRequestBytes
	}
	window := int64(x.listener.memoryShares.uploadWindow)
	if x.ContentLength >= 0 {
		window = min(window, x.ContentLength)
	}
	return assumedRequestBytes + int(window)
}
