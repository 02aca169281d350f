package gate

// memory_shares.go divides the memory among clients and origins. A request counts from its admission on, because a
// busy node measures its memory late, and cannot take a window back. The counts are estimates, so they only say
// who holds the memory. The measurement says how much is free.

import (
	"math"
	"sync"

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
)

// memoryShares records the memory that the requests of each client and origin hold.
type memoryShares struct {
	uploadWindow int // the most that one upload buffers
	originWindow int // the most that one response of an HTTP/2 origin buffers

	mu       sync.Mutex
	requests share.Ledger[group]
	// uploads has the windows of request bodies, by client only. Most never fill, so they limit only further uploads.
	uploads share.Ledger[group]
	// The last measurement: what is free, and what all requests and connections hold.
	headroom, measuredBytes int
	// largest is the first holder that was beyond its share, for as long as it stays near that. It is otherwise zero.
	largest holder
}

func (s *memoryShares) init(memory int64, stats *share.Stats) {
	s.uploadWindow = UploadWindow(memory)
	s.originWindow = machine.OriginWindow(memory)
	s.requests.Stats = stats
	s.uploads.Stats = stats
	s.headroom = math.MaxInt / 16 // until memory is measured; the rule multiplies it
}

func (s *memoryShares) setMeasurement(headroom, held int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.headroom = int(headroom)
	s.measuredBytes = int(held)
	byLargest, free := s.weigh(s.largest)
	if byLargest == 0 || share.Allows(2*byLargest, free) {
		s.largest = holder{}
	}
}

// fitsUpload reports whether a client's uploads may buffer bytes more. The caller must hold s.mu.
func (s *memoryShares) fitsUpload(client uint64, bytes int) bool {
	return s.uploads.HeldBy(client)+bytes <= max(s.headroom, uploadWindowsMin*s.uploadWindow)
}

// weigh returns what h's client and origin hold, and what is free for them. held is 0 if both hold little.
// The caller must hold s.mu.
func (s *memoryShares) weigh(h holder) (held, free int) {
	byClient := s.requests.HeldBy(h.Client)
	byOrigin := s.requests.HeldByGroup(h.Group)
	most := max(byClient, byOrigin)
	if most < shareBytesMin {
		return 0, s.headroom
	}
	held = byClient + byOrigin
	counted := s.requests.Used()
	if s.measuredBytes > counted { // requests hold more than they count for, such as windows that have filled
		return int(float64(held) * float64(s.measuredBytes) / float64(counted)), s.headroom
	}
	// What the measurement does not show may still be taken. Estimates for others refuse nobody, so h answers
	// for no more of that than it holds.
	unmeasured := min(counted-s.measuredBytes, most)
	return held, s.headroom - unmeasured
}

// admitMemory counts the request until releaseMemory, and reports whether memory allows it. A request beyond its
// share is treated as if memory were low: it runs only in the reserve. A purge needs no reserve.
func (x *Exchange) admitMemory(limits *Limits) bool {
	g, req := x.listener.Gate, &x.Request
	inShare, ok := x.takeMemory(limits)
	if !ok {
		g.stats.MemoryShares.CountRefusal(share.OverShare, "")
		return false
	}
	isLow := g.LacksMemory()
	x.overMemoryShare = !inShare && !isLow && g.Inflight() > minAdmittedCount
	needsReserve := (isLow || x.overMemoryShare) && !req.Route.IsPurge(req.Method)
	if !needsReserve || x.enterReserve() {
		return true
	}
	if x.overMemoryShare {
		g.stats.MemoryShares.CountRefusal(share.OverShare, "")
	}
	x.releaseMemory()
	return false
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
	held, free := s.weigh(checked)
	inShare = held == 0 || share.Allows(held, free)
	if !inShare && s.largest == (holder{}) {
		s.largest = checked
	}
	x.memoryBytes = requestBytes
	if s.largest != (holder{}) { // little is left, and a burst would fill its windows before its responses are counted
		x.memoryBytes = downloadBytesWith(s.originWindow)
	}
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
	case hasWindow && x.memoryBytes > requestBytes:
		return // it was admitted with a window, and may fill that at any time
	case x.longLived != nil:
		bytes = requestBytes
	default:
		bytes = downloadBytes
	}
	if bytes != x.memoryBytes {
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
	s.uploads.Take(holder{Client: x.holder.Client}, bytes-x.uploadBytes)
	x.uploadBytes = bytes
}
