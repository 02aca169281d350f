package cache

// guest_trials.go owns the turns of the guest fetches that the origin may refuse. A private gallery loads its images
// at once, so counting only the refusals that have arrived would still get its member banned. Each success adds a
// turn, so that a public gallery is soon fetched at full speed. The part does no I/O, and calls no other part.

import (
	"sync"

	"edgecdn/request/message"
)

const (
	// waitingTrialsMax limits the guest fetches that wait for a turn, and waitingTrialsPerVisitorMax those of one
	// visitor and top folder. The next request for a URL replaces a fetch that was dropped.
	waitingTrialsMax           = 4096
	waitingTrialsPerVisitorMax = 256
)

// A trial is a guest fetch that needs a turn.
type trial struct {
	guest *message.Request
	fetch guestFetch
}

// A trialQueue has the trials of one visitor and top folder. It exists while one of them is running.
type trialQueue struct {
	running, successes int
	waiting            []trial
}

// hasTurn reports whether another trial may start, if the visitor can afford this many refusals.
func (q *trialQueue) hasTurn(refusalsLeft int) bool {
	return q.running == 0 || q.running < refusalsLeft+q.successes
}

type guestTrials struct {
	stats *Stats

	mu struct {
		sync.Mutex
		queues  map[uint64]*trialQueue // by visitorFolderHash; the limit of fills limits their number
		waiting int
	}
}

// begin takes a turn for t, which the caller returns with end. Otherwise it reports false, and keeps t for next.
func (g *guestTrials) begin(t trial, refusalsLeft int) bool {
	visitor := visitorFolderHash(t.guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.queues == nil {
		g.mu.queues = map[uint64]*trialQueue{}
	}
	queue := g.mu.queues[visitor]
	if queue == nil {
		queue = new(trialQueue)
		g.mu.queues[visitor] = queue
	}
	switch {
	case queue.hasTurn(refusalsLeft):
		queue.running++
		return true
	case g.mu.waiting == waitingTrialsMax || len(queue.waiting) == waitingTrialsPerVisitorMax:
		g.stats.GuestsRefused.Add(1)
	default:
		queue.waiting = append(queue.waiting, t)
		g.mu.waiting++
	}
	return false
}

// end returns the turn of guest's trial. The caller then calls next until that has no more trials.
func (g *guestTrials) end(guest *message.Request, succeeded bool) {
	visitor := visitorFolderHash(guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	queue := g.mu.queues[visitor]
	queue.running--
	if succeeded {
		queue.successes++
	}
}

// next removes a waiting trial of guest's visitor and top folder, if a turn is free.
func (g *guestTrials) next(guest *message.Request, refusalsLeft int) (t trial, ok bool) {
	visitor := visitorFolderHash(guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	queue := g.mu.queues[visitor]
	switch {
	case queue == nil || !queue.hasTurn(refusalsLeft):
	case len(queue.waiting) > 0:
		t = queue.waiting[0]
		queue.waiting[0] = trial{}
		queue.waiting = queue.waiting[1:]
		g.mu.waiting--
		return t, true
	case queue.running == 0:
		delete(g.mu.queues, visitor)
	}
	return trial{}, false
}
