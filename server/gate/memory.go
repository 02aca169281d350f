package gate

// memory.go admits only as many connections and requests as the remaining memory can hold.

import (
	"math"
	"net/http"
	"sync/atomic"

	"edgecdn/message"
)

const (
	// A new connection or request is assumed to take this much until memory is measured again.
	connectionBytes = 64 << 10
	requestBytes    = 256 << 10
	// connectionGrace admits connections for a little longer than requests, so that their clients
	// get small hits or a 503 instead of a reset.
	connectionGrace = 16 << 20
	// alwaysAdmitted connections and requests keep a node serving if something else fills its memory.
	alwaysAdmitted = 32
	// smallHitBytes is the largest hit that is never refused: it costs little more than a refusal.
	smallHitBytes = 32 << 10
	// shedShare is the fraction of connections that Shed closes.
	shedDivisor = 8
)

// memoryLimits are the numbers of open connections and requests that fit in memory.
type memoryLimits struct{ connections, requests atomic.Int64 }

func (m *memoryLimits) init() {
	m.connections.Store(math.MaxInt64)
	m.requests.Store(math.MaxInt64)
}

// SetMemoryRoom sets the bytes left for new connections and requests; they may be negative.
// The room is turned into counts, so a burst cannot overrun it between two calls.
func (g *Gate) SetMemoryHeadroom(headroom int64) {
	fit := func(open, headroom, each int64) int64 {
		if headroom < 0 {
			return alwaysAdmitted
		}
		return max(open+headroom/each, alwaysAdmitted)
	}
	g.memory.connections.Store(fit(int64(g.Connections.Open()), headroom+connectionGrace, connectionBytes))
	g.memory.requests.Store(fit(g.Inflight(), headroom, requestBytes))
}

func (g *Gate) lacksMemory() bool { return g.Inflight() > g.memory.requests.Load() }

func (x *Exchange) refuseForMemory() Decision {
	x.listener.stats.MemoryRefused.Add(1)
	x.Reply.Fields = append(x.Reply.Fields, message.Field{Name: "retry-after", Value: "1"})
	return x.Refuse(http.StatusServiceUnavailable, "the server is low on memory")
}

// Shed closes some connections, chosen at random. It is the last resort when admitted requests
// keep growing.
func (r *Connections) Shed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := (len(r.conns) - alwaysAdmitted + shedDivisor - 1) / shedDivisor
	for s := range r.conns {
		if left--; left < 0 {
			return
		}
		s.Abort()
		r.gate.stats.ConnectionsShed.Add(1)
	}
}
