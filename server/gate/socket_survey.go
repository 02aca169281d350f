package gate

// socket_survey.go measures the buffers of all sockets in socket_shares.go, where they count against the node's memory.
// The guard asks for a survey while sockets take a notable part of the headroom. A burst can keep the guard from
// running for a second, so the goroutines that move data also start one, well before the headroom is used up.

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"edgecdn/internal/machine"
)

const (
	// Sockets count while they hold shareBytesMin, and 1/notableDivisor of the headroom.
	notableDivisor = 8
	// A survey is due when 1/surveyTrafficDivisor of the headroom has been moved, but at least surveyTrafficMin bytes.
	// Each byte that is moved can let several more into a receive buffer.
	surveyTrafficDivisor = 8
	surveyTrafficMin     = 1 << 20
	// pausePerSocket spaces the surveys of many sockets. One measurement takes about a microsecond.
	pausePerSocket = 10 * time.Microsecond
)

// socketSet has the sockets that are in use, or may still hold data of their last transfer.
type socketSet struct {
	mu      sync.Mutex
	sockets map[*SocketBuffers]struct{}
}

func (s *socketSet) list() []*SocketBuffers {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.sockets))
}

// socketSurveys schedules the surveys.
type socketSurveys struct {
	trafficLeft       atomic.Int64 // in bytes, until a survey is due
	areCounted        atomic.Bool  // the last survey has left counts
	countAgainstLimit atomic.Bool  // measured.IncludesSockets

	mu       sync.Mutex // held during a survey, so that those who move data wait; taken before SocketBuffers.mu
	memoryOf func(syscall.RawConn) int
	measured machine.Headroom // the guard's latest measurement
	nextAt   time.Time
}

func (g *Gate) initSockets() {
	g.sockets.sockets = map[*SocketBuffers]struct{}{}
	g.surveys.memoryOf = NewSendQueue(nil).memoryOf
	g.tcpShares.memoryOf = NewSendQueue(nil).memoryOf
	g.surveys.trafficLeft.Store(math.MaxInt64)
}

func areNotable(socketBytes, headroom int64) bool {
	return socketBytes >= max(shareBytesMin, headroom/notableDivisor)
}

func (s *socketSurveys) allowTraffic(headroom int64) {
	if s.measured.IncludesSockets {
		s.trafficLeft.Store(max(headroom/surveyTrafficDivisor, surveyTrafficMin))
	} else {
		s.trafficLeft.Store(math.MaxInt64)
	}
}

// CountSockets ends the transfers whose sockets have outgrown a share. It returns by how much this has raised the headroom.
func (g *Gate) CountSockets(measured machine.Headroom) (freed int64) {
	g.measureTCPMemory()
	s := &g.surveys
	s.mu.Lock()
	defer s.mu.Unlock()
	s.measured = measured
	s.countAgainstLimit.Store(measured.IncludesSockets)
	s.allowTraffic(measured.Bytes)
	if !s.areCounted.Load() && !areNotable(measured.Sockets, measured.Bytes) {
		return 0
	}
	if measured.Bytes < -measured.Reserve { // the guard may be about to close random connections
		s.nextAt = time.Time{}
	}
	return g.surveySockets()
}

// recordSocketTraffic starts a survey if one is due.
func (g *Gate) recordSocketTraffic(bytes int) {
	s := &g.surveys
	if s.trafficLeft.Add(-int64(bytes)) >= 0 {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.trafficLeft.Load() < 0 {
		s.trafficLeft.Store(surveyTrafficMin) // in case the last survey is too recent
		g.surveySockets()
	}
}

// surveySockets returns the bytes that it has freed of those in the guard's measurement. The caller must hold g.surveys.mu.
func (g *Gate) surveySockets() (freed int64) {
	s, now := &g.surveys, time.Now()
	if now.Before(s.nextAt) {
		return 0
	}
	sockets := g.sockets.list()
	s.nextAt = now.Add(time.Duration(len(sockets)) * pausePerSocket)
	holders, sizes := make([]holder, len(sockets)), make([]int, len(sockets))
	var total int64
	for i, b := range sockets {
		holders[i], sizes[i] = b.currentHolder(), s.memoryOf(b.socket)
		total += int64(sizes[i])
	}
	free := s.measured.Bytes - max(total-s.measured.Sockets, 0) // the buffers may have grown since the guard's measurement
	s.areCounted.Store(areNotable(total, free))
	grown := map[group][]*SocketBuffers{}
	for i, b := range sockets {
		if h := holders[i]; b.count(h, sizes[i], s.areCounted.Load()) {
			grown[h.Group] = append(grown[h.Group], b)
		}
	}
	for _, b := range g.largestOriginFirst(grown) {
		free += int64(b.endIfOverShare(int(free)))
	}
	s.allowTraffic(free)
	freed = max(free-s.measured.Bytes, 0)
	s.measured.Bytes += freed
	s.measured.Sockets -= freed
	return freed
}

// largestOriginFirst orders sockets so that an origin loses transfers only if ending those of larger origins was not enough.
func (g *Gate) largestOriginFirst(byOrigin map[group][]*SocketBuffers) (ordered []*SocketBuffers) {
	s := &g.memoryShares
	s.mu.Lock()
	defer s.mu.Unlock()
	larger := func(a, b group) int { return cmp.Compare(s.requests.HeldByGroup(b), s.requests.HeldByGroup(a)) }
	for _, origin := range slices.SortedFunc(maps.Keys(byOrigin), larger) {
		ordered = append(ordered, byOrigin[origin]...)
	}
	return ordered
}
