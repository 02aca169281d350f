package gate

// saturation.go refuses new TLS connections while the open ones keep the processors saturated.
//
// A page passes through the scheduler's queue dozens of times: once for each write, or each flight of
// packets. So a wait that is harmless for one handshake (overload.go) makes every visit outlast its
// visitor's patience. A connection is refused only if all of these hold:
//
//  1. Passes have been long for a while. A burst or a CPU quota prolongs only a few.
//  2. Responses are slow. A load test of small files saturates the processors too, but needs few passes.
//  3. The current pass is long.

import (
	"math"
	"sync"
	"syscall"
	"time"
)

const (
	// Saturation begins once at least saturatedPasses in a row, over saturatedAfter, have each taken longPass.
	longPass        = 10 * time.Millisecond
	saturatedPasses = 6
	saturatedAfter  = time.Second
	// saturatedFor is the longest gap in such a series, and how long saturation outlasts the last one.
	saturatedFor = 2 * time.Second
	// slowResponse is the mean time from which responses count as slow.
	slowResponse = 500 * time.Millisecond
	// A saturated node refuses while a pass takes longer than these. QUIC goes first, because TCP costs less.
	quicPassMax = longPass
	tcpPassMax  = 4 * longPass
	// quicPause is how long QUIC stays refused after TCP was. Otherwise it would saturate the node again at once.
	quicPause = 10 * time.Second
	// Other work, such as streams or busy connections, must not keep new visitors out. So one TCP
	// connection is admitted anyway for each cpuPerAdmission that the process has used.
	cpuPerAdmission    = 25 * time.Millisecond
	savedAdmissionsMax = 8
)

// workload is what saturation knows of the process. Tests simulate it.
type workload interface {
	// responses counts the responses in progress, except long-lived ones, and all that have ended.
	responses() (inProgress int64, ended uint64)
	cpuTime() time.Duration
	// timePass starts a pass (pass.go), and calls done after it. It does not block.
	timePass(done func(took time.Duration))
}

// saturation decides which new connections to refuse. It measures passes only while connections arrive,
// one at a time.
type saturation struct {
	workload workload

	mu             sync.Mutex
	passes         passHistory
	pace           pace
	spentCPU       time.Duration // the part of the CPU time that has paid for admissions
	lastTCPRefusal time.Time
}

// refusesTCP reports whether to refuse a TCP connection that arrived at the given time.
func (s *saturation) refusesTCP(now, arrival time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.check(now, arrival) {
		return false
	}
	paid := s.payForAdmission() // also after a short pass, so that the allowance is a minimum and no addition
	if paid || s.passes.current(now) <= tcpPassMax {
		return false
	}
	s.lastTCPRefusal = now
	return true
}

// refusesQUIC reports whether to refuse a QUIC connection because the node is saturated, and whether
// because it has recently refused TCP.
func (s *saturation) refusesQUIC(now time.Time) (saturated, paused bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	saturated = s.check(now, now) && s.passes.current(now) > quicPassMax
	return saturated, now.Sub(s.lastTCPRefusal) < quicPause
}

// check keeps the measurements going. It reports whether the node was saturated before the arrival, and
// responses are slow. The caller holds mu.
func (s *saturation) check(now, arrival time.Time) bool {
	if s.passes.begin(now) {
		s.workload.timePass(s.endPass)
	}
	inProgress, ended := s.workload.responses()
	s.pace.update(now, ended)
	return s.passes.saturatedBefore(arrival) && s.pace.isSlow(inProgress)
}

func (s *saturation) endPass(took time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.passes.end(time.Now(), took)
}

// payForAdmission reports whether the CPU time since earlier admissions pays for another, and spends it.
func (s *saturation) payForAdmission() bool {
	total := s.workload.cpuTime()
	saved := min(total-s.spentCPU, savedAdmissionsMax*cpuPerAdmission)
	if saved < cpuPerAdmission {
		return false
	}
	s.spentCPU = total - saved + cpuPerAdmission
	return true
}

// passHistory finds series of long passes through the scheduler's queue.
type passHistory struct {
	began          time.Time     // of the pass that is being measured; zero without one
	last           time.Duration // the time of the previous pass
	series         int           // long passes in a row
	seriesBegan    time.Time
	confirmed      time.Time // when a pass last continued the series or the saturation
	saturatedSince time.Time // zero unless saturated
}

// begin reports whether the caller must measure a pass, because none is being measured.
func (h *passHistory) begin(now time.Time) bool {
	if !h.began.IsZero() {
		return false
	}
	h.began = now
	if now.Sub(h.confirmed) > saturatedFor {
		h.series = 0
		h.saturatedSince = time.Time{}
	}
	return true
}

func (h *passHistory) end(now time.Time, took time.Duration) {
	h.began = time.Time{}
	h.last = took
	if took < longPass {
		h.series = 0
		return
	}
	if h.series == 0 {
		h.seriesBegan = now
	}
	h.series++
	saturated := !h.saturatedSince.IsZero()
	sustained := h.series >= saturatedPasses
	if sustained || !saturated { // single long passes occur at any load, so they prolong no saturation
		h.confirmed = now
	}
	if sustained && !saturated && now.Sub(h.seriesBegan) >= saturatedAfter {
		h.saturatedSince = now
	}
}

// saturatedBefore reports whether the node is saturated, and became so before t.
func (h *passHistory) saturatedBefore(t time.Time) bool {
	return !h.saturatedSince.IsZero() && h.saturatedSince.Before(t)
}

// current returns how long a pass takes now, while one is being measured.
func (h *passHistory) current(now time.Time) time.Duration { return max(h.last, now.Sub(h.began)) }

// pace is the rate at which responses end.
type pace struct {
	sampled   time.Time
	ended     uint64
	perSecond float64
}

func (p *pace) update(now time.Time, ended uint64) {
	elapsed := now.Sub(p.sampled)
	if elapsed < slowResponse {
		return
	}
	p.perSecond = float64(ended-p.ended) / elapsed.Seconds()
	if elapsed > saturatedFor { // the previous sample says nothing about the present
		p.perSecond = math.Inf(1)
	}
	p.sampled = now
	p.ended = ended
}

// isSlow reports whether the mean time of a response exceeds slowResponse, by Little's law.
func (p *pace) isSlow(inProgress int64) bool {
	return float64(inProgress) > p.perSecond*slowResponse.Seconds()
}

// processWorkload is the workload of the running process.
type processWorkload struct{ gate *Gate }

func (w processWorkload) responses() (inProgress int64, ended uint64) {
	stats := &w.gate.stats
	inProgress = w.gate.Inflight()
	for kind := range stats.LastingOpen {
		inProgress -= stats.LastingOpen[kind].Load()
	}
	for protocol := range stats.Status {
		for class := range stats.Status[protocol] {
			ended += stats.Status[protocol][class].Load()
		}
	}
	return inProgress, ended
}

func (processWorkload) cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

func (processWorkload) timePass(done func(took time.Duration)) {
	go func() { done(awaitPass()) }()
}
