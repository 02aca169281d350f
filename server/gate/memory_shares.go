package gate

// memory_shares.go divides the memory among clients and origins. A request counts from its admission on, because a
// busy node measures its memory late, and cannot take a window back. The counts are estimates, so they only say
// who holds the memory. The measurement says how much is free.

import (
	"math"
	"sync"
	"time"

	"edgecdn/internal/machine"
	"edgecdn/internal/share"
	"edgecdn/request/relay"
)

const (
	// What a request counts for. Like the headroom, these figures include a quarter more for garbage.
	requestBytes   = 80 << 10 // also an event stream or a gRPC call
	webSocketBytes = 56 << 10
	downloadBytes  = 160 << 10 // a response with a large body, apart from its origin's window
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
	originWindow int // the most that one response of an HTTP/2 origin buffers

	mu       sync.Mutex
	requests share.Ledger[group]
	// uploads has the windows of request bodies, by client only. Most never fill, so they limit only further uploads.
	uploads share.Ledger[group]
	// windows has the windows that requests might fill. They count only while memory is tight, and do not
	// decide whether it is. Otherwise ordinary requests would keep it tight for ever.
	windows share.Ledger[group]
	// largest is the first holder that was beyond its share, for as long as it stays near that. It is otherwise zero.
	largest  holder
	measured machine.Headroom
	settled  recentMinimum // of requests.Used()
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
	s.originWindow = machine.OriginWindow(memory)
	s.requests.Stats = stats
	s.uploads.Stats = stats
	s.measured.Bytes = math.MaxInt / 16 // until memory is measured; the rule multiplies it
}

func (s *memoryShares) setMeasurement(measured machine.Headroom) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measured = measured
	s.settled.record(s.requests.Used(), measured.At)
	byLargest, free := s.weigh(amountsOf(&s.requests, s.largest))
	if byLargest == 0 || share.Allows(2*byLargest, free) {
		s.largest = holder{}
	}
}

// fitsUpload reports whether a client's uploads may buffer bytes more. The caller must hold s.mu.
func (s *memoryShares) fitsUpload(client uint64, bytes int) bool {
	return s.uploads.HeldBy(client)+bytes <= max(int(s.measured.Bytes), uploadWindowsMin*s.uploadWindow)
}

// freeBytes includes what the memory cache would give back. Otherwise a share would protect a full cache
// at the cost of requests. The caller must hold s.mu.
func (s *memoryShares) freeBytes() int { return int(s.measured.Bytes + s.measured.Reclaimable) }

// isPlentiful reports whether requests are known to hold less than a third of their memory. The caller must hold s.mu.
func (s *memoryShares) isPlentiful() bool { return 2*int(s.measured.Held) < s.freeBytes() }

// isTight reports whether someone holds a whole share, and not only by estimate. The caller must hold s.mu.
func (s *memoryShares) isTight() bool { return s.largest != (holder{}) && !s.isPlentiful() }

// amounts is what a client, its origin and everyone count for.
type amounts struct{ client, origin, all int }

func amountsOf(ledger *share.Ledger[group], h holder) amounts {
	return amounts{ledger.HeldBy(h.Client), ledger.HeldByGroup(h.Group), ledger.Used()}
}

func (a amounts) plus(b amounts) amounts {
	return amounts{a.client + b.client, a.origin + b.origin, a.all + b.all}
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
	if measured > counted.all { // requests hold more than they count for, such as windows that have filled
		return int(float64(held) * float64(measured) / float64(counted.all)), s.freeBytes()
	}
	// What the measurement does not show may still be taken. Estimates for others refuse nobody, so a holder answers
	// for no more of that than it holds.
	unmeasured := min(counted.all-measured, most)
	if s.isPlentiful() { // windows that have stayed empty refuse nobody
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
	if !needsReserve || x.enterReserve() {
		return share.Allowed
	}
	x.releaseMemory()
	if isLow {
		return share.Full
	}
	return share.OverShare
}

// takeMemory counts the request, unless its body does not fit beside its client's other uploads.
func (x *Exchange) takeMemory(limits *Limits) (inShare, ok bool) {
	s := &x.listener.memoryShares
	upload := x.firstUploadBytes()
	s.mu.Lock()
	defer s.mu.Unlock()
	if upload > 0 {
		if !s.fitsUpload(x.holder.Client, upload) {
			return false, false
		}
		s.uploads.Take(holder{Client: x.holder.Client}, upload)
		x.uploadBytes = upload
	}
	checked := limits.checkedAs(x.holder)
	counted := amountsOf(&s.requests, checked)
	inShare = s.allows(counted)
	if !inShare && s.largest == (holder{}) {
		s.largest = checked
	}
	if s.isTight() { // a burst would fill its windows before its responses are counted
		inShare = inShare && s.allows(counted.plus(amountsOf(&s.windows, checked)))
		x.windowBytes = downloadBytesWith(s.originWindow) - requestBytes
		s.windows.Take(x.holder, x.windowBytes)
	}
	x.memoryBytes = requestBytes
	s.requests.Take(x.holder, x.memoryBytes)
	return inShare, true
}

func downloadBytesWith(window int) int { return downloadBytes + window + window/4 }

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
	return int(min(x.ContentLength, int64(x.listener.memoryShares.uploadWindow)))
}

// growUpload records that n more bytes of the body were read. A body that outgrows what it counts for
// gets a whole window.
func (x *Exchange) growUpload(n int) {
	x.uploadBytesRead += int64(n)
	if x.uploadBytes == smallBodyBytes && x.uploadBytesRead > smallBodyBytes {
		x.setUploadBytes(x.listener.memoryShares.uploadWindow)
	}
}

// countResponse counts the buffers of a response that begins. Only a known length says that a window will fill.
func (x *Exchange) countResponse(framing Framing) {
	hasWindow := x.Request.RelaysHTTP2
	var bytes int
	switch {
	case x.longLived != nil && x.longLived.kind == relay.WebSocket:
		return
	case framing.Bodyless || (framing.Length >= 0 && framing.Length <= smallBodyBytes):
		bytes = requestBytes
	case hasWindow && framing.Length > 0:
		bytes = downloadBytesWith(int(min(framing.Length, int64(x.listener.memoryShares.originWindow))))
	case hasWindow && x.windowBytes != 0:
		return // it was admitted with a window, and may fill that at any time
	case x.longLived != nil:
		bytes = requestBytes
	default:
		bytes = downloadBytes
	}
	if bytes != x.memoryBytes || x.windowBytes != 0 {
		x.setMemoryBytes(bytes)
	}
}

func (x *Exchange) releaseMemory() {
	x.leaveReserve()
	x.uploadBytesRead = 0
	if x.uploadBytes != 0 {
		x.setUploadBytes(0)
	}
	if x.memoryBytes != 0 {
		x.setMemoryBytes(0)
	}
}

// setMemoryBytes replaces all that the request counts for, apart from its body.
func (x *Exchange) setMemoryBytes(bytes int) {
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests.Take(x.holder, bytes-x.memoryBytes)
	x.memoryBytes = bytes
	if x.windowBytes != 0 {
		s.windows.Release(x.holder, x.windowBytes)
		x.windowBytes = 0
	}
}

func (x *Exchange) setUploadBytes(bytes int) {
	s := &x.listener.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	s.uploads.Take(holder{Client: x.holder.Client}, bytes-x.uploadBytes)
	x.uploadBytes = bytes
}
