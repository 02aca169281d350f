package node

// overload.go reports origins at which requests pile up, for edge status and the dashboard.

import (
	"fmt"
	"time"

	"edgecdn/admin/view"
	"edgecdn/origin/pool"
)

const (
	// pileUpRequests is the number of slow requests at which an origin without a limit of its own is reported.
	pileUpRequests = 32
	queuesShownMax = 200
)

func overloadProblems(origin string, s pool.State) []view.Problem {
	p := originOverloaded.Problem("", time.Time{}, origin)
	load := fmt.Sprintf("%d of %d in flight, %d queued; ", s.Active, s.Concurrency, s.Waiting)
	unlimited := s.Concurrency == pool.DefaultConcurrency && !s.Tickets
	switch {
	case unlimited && (s.Overloaded || s.Slow >= pileUpRequests):
		p = requestsPileUp.Problem("", time.Time{}, origin)
		p.Detail = fmt.Sprintf("%d without a response after %v, %d queued; set origins.%s.concurrency to its number of workers, with tickets: true", s.Slow, pool.SlowAfter, s.Waiting, origin)
	case !s.Overloaded:
		return nil
	case s.Tickets:
		p.Detail = "in the last minute; now " + load + "visitors with tickets go first; if they are refused too, cache more or add capacity"
	default:
		p.Detail = load + "to serve visitors before crawlers, set origins." + origin + ".tickets: true"
	}
	p.Detail += ` (see the guide "Crawlers and floods")`
	return []view.Problem{p}
}

// viewQueues returns the queues that have tickets or have been needed.
func (n *node) viewQueues() (all []view.Queue) {
	for name, p := range n.origin.Pools() {
		s, stats := p.State(), p.Stats()
		if refused := stats.QueueFull.Load() + stats.QueueTimeout.Load(); s.Tickets {
			for rank, rankName := range pool.RankNames {
				all = append(all, view.Queue{Origin: name, Rank: rankName, Waiting: s.WaitingByRank[rank], Granted: stats.RankGranted[rank].Load(), Refused: stats.RankRefused[rank].Load()})
			}
		} else if refused+stats.Queued.Load() > 0 {
			all = append(all, view.Queue{Origin: name, Waiting: s.Waiting, Refused: refused})
		}
		if len(all) >= queuesShownMax {
			break
		}
	}
	return all
}
