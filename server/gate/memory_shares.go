package gate

// memory_shares.go divides the memory among clients and origins. A request counts from its admission on, because a
// busy node measures its memory late. The counts are estimates, so they only say who holds the memory. The measurement
// says how much is free. window_shares.go adds what grows later.

import (
	"math"
	"sync"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/message"
)

const (
	// What a request counts for. Like the headroom, these figures include a quarter more for garbage.
	requestBytes   = 80 << 10 // also an event stream or a gRPC call
	webSocketBytes = 56 << 10
	downloadBytes  = 160 << 10 // a response with a large body, apart from its window
	// smallBodyBytes is the largest body that does not count.
	smallBodyBytes = 64 << 10
	// A client or an origin may hold shareBytesMin however little is free. That is enough for a browser's requests.
	shareBytesMin = 8 << 20
	// A client's uploads may hold uploadWindowsMin windows however small the headroom is. The reserve then decides.
	uploadWindowsMin = 16
	// settleTime is how long requests need to take what they count for. If they have not by then, the count is too high.
	settleTime = time.Second
)

// memoryShares records the memory that the requests of each client and origin hold.
type memoryShares struct {
	uploadWindow int // the most that one upload buffers

	mu       sync.Mutex
	requests share.Ledger[group]
	// uploads has the windows of request bodies. Most never fill, so they limit only their client's further uploads.
	uploads     share.Ledger[group]
	connections connectionLedgers
	floor       reserveFloor
	measured    machine.Headroom
	settled     recentMinimum // of requests.Used()
}

// recentMinimum is the least that an amount has been in this period of settleTime and in the previous one.
type recentMinimum struct {
	current, previous int
	periodEnd         time.Time
}

func (m *recentMinimum) record(amount int, now time.Time) {
	m.current = min(m.current, amount)
	if now.After(m.periodEnd) {
		m.previous, m.current = m.current, amount
		m.periodEnd = now.Add(settleTime)
	}
}

func (m *recentMinimum) value() int { return min(m.current, m.previous) }

func (s *memoryShares) init(memory int64, stats *share.Stats) {
	s.uploadWindow = UploadWindow(memory)
	s.requests.Stats = stats
	s.uploads.Stats = stats
	s.measured.Bytes = math.MaxInt / 16 // until memory is measured; the rule multiplies it
	s.floor.init(stats)
	s.connections.bytesMax = map[group]int{}
}

func (s *memoryShares) setMeasurement(measured machine.Headroom) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measured = measured
	s.settled.record(s.requests.Used(), measured.At)
}

// RequestBytes returns what the open requests count for, with their windows.
func (g *Gate) RequestBytes() int64 {
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.requests.Used())
}

// fitsUpload reports whether the uploads of h's client may buffer bytes more. The caller must hold s.mu.
func (s *memoryShares) fitsUpload(h holder, bytes int) bool {
	return s.uploads.HeldBy(h.Client)+bytes <= max(int(s.measured.Bytes), uploadWindowsMin*s.uploadWindow)
}

// freeBytes includes what the memory cache would give back. Otherwise a share would protect a full cache
// at the cost of requests. The caller must hold s.mu.
func (s *memoryShares) freeBytes() int { return int(s.measured.Bytes + s.measured.Reclaimable) }

// isPlentiful reports whether requests are known to hold less than a third of their memory. The caller must hold s.mu.
func (s *memoryShares) isPlentiful() bool { return 2*int(s.measured.Held) < s.freeBytes() }

// amounts is what a client, its origin and everyone count for.
type amounts struct{ client, origin, all int }

func amountsOf(ledger *share.Ledger[group], h holder) amounts {
	return amounts{ledger.HeldBy(h.Client), ledger.HeldByGroup(h.Group), ledger.Used()}
}

// countedFor returns the amounts that decide on h's next request. Idle connections are blamed on no request.
// The caller must hold s.mu.
func (s *memoryShares) countedFor(h holder) amounts {
	counted := amountsOf(&s.requests, h)
	counted.all += s.connectionBytes()
	return counted
}

// weigh returns what a client and its origin hold, and what is free for them. held is 0 if both hold little.
// The caller must hold s.mu.
func (s *memoryShares) weigh(counted amounts) (held, free int) {
	most := max(counted.client, counted.origin)
	if most < shareBytesMin {
		return 0, s.freeBytes()
	}
	held = counted.client + counted.origin
	measured := int(s.measured.Held)
	if measured > counted.all { // requests hold more than they count for, such as large headers
		return int(float64(held) * float64(measured) / float64(counted.all)), s.freeBytes()
	}
	// What the measurement does not show may still be taken. Estimates for others refuse nobody, so a holder answers
	// for no more of that than it holds.
	unmeasured := min(counted.all-measured, most)
	if s.isPlentiful() { // estimates that have proved too high refuse nobody
		recent := max(counted.all-s.settled.value(), 0)
		unmeasured = min(unmeasured, int(s.measured.Unchecked)+recent)
	}
	return held, s.freeBytes() - unmeasured
}

// allows reports whether a client and its origin are within their share. The caller must hold s.mu.
func (s *memoryShares) allows(counted amounts) bool {
	held, free := s.weigh(counted)
	return held == 0 || share.Allows(held, free)
}

// Admit implements share.Admitter. The caller counts a refusal.
func (g *Gate) Admit(h share.Holder[string], bytes int) bool {
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	if !g.fitsTCPMemory(fromOutside(h).Group) || !s.allows(s.countedFor(g.Limits().checkedInMemoryAs(fromOutside(h)))) {
		return false
	}
	s.requests.Take(fromOutside(h), bytes)
	return true
}

// Release implements share.Admitter.
func (g *Gate) Release(h share.Holder[string], bytes int) {
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Release(fromOutside(h), bytes)
}

// admitMemory counts the request until releaseMemory, if the verdict is share.Allowed. A request beyond its
// share is treated as if memory were low: it runs only in the reserve. A purge needs no reserve.
func (x *Exchange) admitMemory(limits *Limits) share.Verdict {
	g, req := x.listener.Gate, &x.Request
	inShare, ok := x.takeMemory(limits)
	if !ok {
		return share.OverShare
	}
	isLow := g.LacksMemory()
	x.overMemoryShare = !inShare && !isLow && g.Inflight() > minAdmittedCount
	needsReserve := (isLow || x.overMemoryShare) && !req.Route.IsPurge(req.Method)
	if !needsReserve || x.enterReserve() || (isLow && x.enterFloor(x.floorHandlerBytes())) {
		return share.Allowed
	}
	x.releaseMemory()
	if isLow {
		return share.Full
	}
	return share.OverShare
}

// takeMemory counts the request, unless its body does not fit.
func (x *Exchange) takeMemory(limits *Limits) (inShare, ok bool) {
	s := &x.listener.memoryShares
	upload := x.firstUploadBytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	counted := s.countedFor(limits.checkedInMemoryAs(x.holder))
	inShare = s.allows(counted)
	if upload > 0 {
		// The reserve would admit an upload beyond its share, only for it to be ended once its buffers fill.
		areBuffersCounted := x.Request.Proto != message.HTTP1 || s.measured.IncludesSockets
		wouldBeEnded := !inShare && areBuffersCounted && !s.holdsLittle(counted)
		if wouldBeEnded || !s.fitsUpload(x.holder, upload) {
			return false, false
		}
		s.uploads.Take(x.holder, upload)
		x.uploadBytes = upload
	}
	x.memoryBytes = requestBytes
	s.requests.Take(x.holder, x.memoryBytes)
	return inShare, true
}

// firstUploadBytes returns what the request's body counts for at first. Most bodies of unknown length are small,
// so they count with a window only from growUpload on.
func (x *Exchange) firstUploadBytes() int {
	isSmall := x.ContentLength >= 0 && x.ContentLength <= smallBodyBytes
	switch {
	case !x.Request.HasBody || isSmall || x.Request.IsGRPC():
		return 0
	case x.ContentLength < 0:
		return smallBodyBytes
	}
	return x.BufferedBytesMax()
}

// BufferedBytesMax returns the most that a window can hold of the request's body, or 0 if the body's length is unknown.
func (x *Exchange) BufferedBytesMax() int {
	return int(min(max(x.ContentLength, 0), int64(x.listener.memoryShares.uploadWindow)))
}

// growUpload records that n more bytes of the body were read. A body that outgrows what it counts for
// gets a whole window.
func (x *Exchange) growUpload(n int) {
	x.uploadBytesRead += int64(n)
	if x.uploadBytes == smallBodyBytes && x.uploadBytesRead > smallBodyBytes {
		x.setUploadBytes(x.listener.memoryShares.uploadWindow)
	}
}

// countResponse counts the buffers of a response that begins.
func (x *Exchange) countResponse(framing Framing) {
	isSmall := framing.Bodyless || (framing.Length >= 0 && framing.Length <= smallBodyBytes)
	if !isSmall && x.longLived == nil {
		x.setMemoryBytes(downloadBytes)
	}
}

func (x *Exchange) releaseMemory() {
	x.leaveReserve()
	x.leaveFloor()
	x.uploadBytesRead = 0
	if x.uploadBytes != 0 {
		x.setUploadBytes(0)
	}
	if x.memoryBytes != 0 {
		x.setMemoryBytes(0)
	}
}

// setMemoryBytes replaces all that the request counts for, apart from its windows.
func (x *Exchange) setMemoryBytes(bytes int) {
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Take(x.holder, bytes-x.memoryBytes)
	x.memoryBytes = bytes
}

func (x *Exchange) setUploadBytes(bytes int) {
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploads.Take(x.holder, bytes-x.uploadBytes)
	x.uploadBytes = bytes
}
