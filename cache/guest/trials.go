package guest

// trials.go owns the turns of the guest fetches that the origin may refuse. A private gallery loads its images
// at once, so counting only the refusals that have arrived would still get its member banned. Each success adds a
// turn, so that a public gallery is soon fetched at full speed.

import (
	"sync"
	"sync/atomic"

	"edgecdn/request/message"
)

const (
	// waitingTrialsMax limits the guest fetches that wait for a turn, and waitingTrialsPerVisitorMax those of one
	// visitor and top folder. The next request for a URL replaces a fetch that was dropped.
	waitingTrialsMax           = 4096
	waitingTrialsPerVisitorMax = 256
)

// A trial is a guest fetch that needs a turn.
type trial[Fetch any] struct {
	guest *message.Request
	fetch Fetch
}

// A trialQueue has the trials of one visitor and top folder. It exists while one of them is running.
type trialQueue[Fetch any] struct {
	running, successes int
	waiting            []trial[Fetch]
}

// hasTurn reports whether another trial may start, if the visitor can afford this many refusals.
func (q *trialQueue[Fetch]) hasTurn(refusalsLeft int) bool {
	return q.running == 0 || q.running < refusalsLeft+q.successes
}

// Trials has the turns of all visitors. A Fetch is what the caller needs to start a trial later.
type Trials[Fetch any] struct {
	Refused *atomic.Uint64 // counts the trials that were dropped

	mu struct {
		sync.Mutex
		queues  map[uint64]*trialQueue[Fetch] // by visitorFolderHash; the limit of fills limits their number
		waiting int
	}
}

// Begin takes a turn, which the caller returns with End. Otherwise it reports false, and keeps the trial for Next.
func (g *Trials[Fetch]) Begin(guest *message.Request, fetch Fetch, refusalsLeft int) bool {
	visitor := visitorFolderHash(guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.queues == nil {
		g.mu.queues = map[uint64]*trialQueue[Fetch]{}
	}
	queue := g.mu.queues[visitor]
	if queue == nil {
		queue = new(trialQueue[Fetch])
		g.mu.queues[visitor] = queue
	}
	switch {
	case queue.hasTurn(refusalsLeft):
		queue.running++
		return true
	case g.mu.waiting == waitingTrialsMax || len(queue.waiting) == waitingTrialsPerVisitorMax:
		g.Refused.Add(1)
	default:
		queue.waiting = append(queue.waiting, trial[Fetch]{guest, fetch})
		g.mu.waiting++
	}
	return false
}

// End returns the turn of guest's trial. The caller then calls Next until that has no more trials.
func (g *Trials[Fetch]) End(guest *message.Request, succeeded bool) {
	visitor := visitorFolderHash(guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	queue := g.mu.queues[visitor]
	queue.running--
	if succeeded {
		queue.successes++
	}
}

// Next removes a waiting trial of guest's visitor and top folder, if a turn is free.
func (g *Trials[Fetch]) Next(guest *message.Request, refusalsLeft int) (next *message.Request, fetch Fetch, ok bool) {
	visitor := visitorFolderHash(guest)
	g.mu.Lock()
	defer g.mu.Unlock()
	queue := g.mu.queues[visitor]
	switch {
	case queue == nil || !queue.hasTurn(refusalsLeft):
	case len(queue.waiting) > 0:
		t := queue.waiting[0]
		queue.waiting[0] = trial[Fetch]{}
		queue.waiting = queue.waiting[1:]
		g.mu.waiting--
		return t.guest, t.fetch, true
	case queue.running == 0:
		delete(g.mu.queues, visitor)
	}
	return nil, fetch, false
}

// Idle reports whether no trial is running or waiting.
func (g *Trials[Fetch]) Idle() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.mu.queues) == 0 && g.mu.waiting == 0
}
